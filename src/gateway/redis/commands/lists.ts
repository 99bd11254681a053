/**
 * The list commands. Each element is a separately versioned part of the record, named by a sortable
 * position (see `core/model/crdt/list-positions.ts`).
 */
import { randomUUID } from "node:crypto";
import { toFullKey } from "../../../client/request/user-key.ts";
import { bytesEqual, EMPTY_BYTES } from "../../../core/base/bytes.ts";
import type { MutationStep } from "../../../core/model/crdt/mutation.ts";
import { type CommandResult, COUNTED_KEYS, TWO_KEYS } from "../session/command-spec.ts";
import { type RedisCommand, readCommand, type CommandRunner, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import {
  COORDINATOR_NOTE,
  readModifyWrite,
  withBothKeysLocked,
  POP_OVERRIDES,
} from "./support/read-modify-write.ts";
import { claimed, positionBetween } from "../../../core/model/crdt/list-positions.ts";
import { CollectionOps, type PartMap, popFirst } from "./support/collection-ops.ts";
import { RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import { NullArray, OK, type RespReply } from "../resp/reply.ts";
import { mutationRequest, queryRequest, KeySnapshot } from "../session/key-snapshot.ts";
import type { RedisSession } from "../session/session.ts";
import { parseChoice, parseCount, parseInteger, resolveRange } from "../resp/arguments.ts";

interface Element {
  readonly position: string;
  readonly value: Uint8Array;
}

type List = readonly Element[];

const ENDS = ["LEFT", "RIGHT"] as const;
type End = (typeof ENDS)[number];

const elements = new CollectionOps("list");
const PUSHED = {
  concurrencyNote:
    "All elements are kept, in the same order on every node. Two pushes may return the " +
    "same length.",
};
const CLAIM_MS = 60_000;
const CLAIMED = {
  keys: TWO_KEYS,
  concurrencyNote:
    "One client gets the element. If its node dies mid-move, the element reappears " +
    "after a minute and may be duplicated.",
};
const DECIDED = { concurrencyNote: COORDINATOR_NOTE };

export const LIST_COMMANDS: readonly RedisCommand[] = [
  writeCommand("lpush", -3, "Prepends elements.", push("LEFT", 0), PUSHED),
  writeCommand("rpush", -3, "Appends elements.", push("RIGHT", 0), PUSHED),
  writeCommand("lpushx", -3, "Prepends elements if the list exists.", push("LEFT", 1), PUSHED),
  writeCommand("rpushx", -3, "Appends elements if the list exists.", push("RIGHT", 1), PUSHED),
  writeCommand("linsert", 5, "Inserts an element before or after another.", insert, PUSHED),
  writeCommand("lpop", -2, "Removes and returns the first elements.", pop("LEFT"), POP_OVERRIDES),
  writeCommand("rpop", -2, "Removes and returns the last elements.", pop("RIGHT"), POP_OVERRIDES),
  writeCommand("lmpop", -4, "Pops elements from the first non-empty list.", popMany, {
    ...POP_OVERRIDES,
    keys: COUNTED_KEYS,
  }),
  writeCommand(
    "lmove",
    5,
    "Pops an element from one list and pushes it to another.",
    move,
    CLAIMED,
  ),
  writeCommand("rpoplpush", 3, "Same as LMOVE with RIGHT LEFT.", move, CLAIMED),
  writeCommand("lset", 4, "Sets the element at an index.", set, DECIDED),
  writeCommand("lrem", 4, "Removes elements that equal a value.", remove, DECIDED),
  writeCommand("ltrim", 4, "Trims the list to a range.", trim, DECIDED),
  readCommand("llen", 2, "Returns the number of elements.", (session, args) => {
    return elements.query(session, args, (parts) => parts.size);
  }),
  readCommand("lindex", 3, "Returns the element at an index.", (session, args) => {
    const index = parseInteger(args[2]);
    return elements.query(session, args, (parts) => listOf(parts).at(index)?.value ?? null);
  }),
  readCommand("lrange", 4, "Returns a range of elements.", (session, args) => {
    const [start, end] = [parseInteger(args[2]), parseInteger(args[3])];
    return elements.query(session, args, (parts) => {
      return valuesOf(listOf(parts).slice(...resolveRange(parts.size, start, end)));
    });
  }),
  readCommand(
    "lpos",
    -3,
    "Returns the index of an element. Supports RANK, COUNT and MAXLEN.",
    find,
  ),
];

/** Returns the elements in order, starting at the given end. */
function listOf(parts: PartMap, from: End = "LEFT"): List {
  const positions = [...parts.keys()].sort();
  if (from === "RIGHT") positions.reverse();
  return positions.map((position) => ({ position, value: parts.get(position)! }));
}

function valuesOf(list: List): readonly Uint8Array[] {
  return list.map(({ value }) => value);
}

function putSteps(list: List): readonly MutationStep[] {
  return list.map(({ position, value }) => elements.put(position, value));
}

function removeSteps(list: List): readonly MutationStep[] {
  return list.map(({ position }) => elements.remove(position));
}

/** Returns no-op steps that make a read-modify-write retry if these elements have changed. */
function guardSteps(list: List): readonly MutationStep[] {
  return list.map(({ position }) => elements.put(position, EMPTY_BYTES, "if-absent"));
}

/** Assigns positions to the values, as if they were pushed one at a time to the given end. */
function positionValues(snapshot: KeySnapshot, end: End, values: CommandArgs): List {
  let position = listOf(snapshot.allElements, end)[0]?.position;
  return values.map((value) => {
    position =
      end === "LEFT"
        ? positionBetween(undefined, position, randomUUID())
        : positionBetween(position, undefined, randomUUID());
    return { position, value };
  });
}

function push(end: End, lengthMin: number): CommandRunner {
  return ({ keyspace, bucket }, [, key, ...values]) =>
    readModifyWrite(keyspace, toFullKey(bucket, key!), "list", (snapshot) => {
      const parts = snapshot.parts("list");
      if (parts.size < lengthMin) return { steps: [], reply: 0 };
      const needed = lengthMin === 0 ? [] : guardSteps(listOf(parts, end).slice(0, 1));
      return {
        steps: [...needed, ...putSteps(positionValues(snapshot, end, values))],
        reply: parts.size + values.length,
      };
    });
}

function insert(session: RedisSession, [, key, side, pivot, value]: CommandArgs): CommandResult {
  const offset = parseChoice(side, ["BEFORE", "AFTER"]) === "AFTER" ? 1 : 0;
  return elements.readModifyWrite(session, key!, (parts) => {
    const list = listOf(parts);
    const found = list.findIndex((element) => bytesEqual(element.value, pivot!));
    if (found < 0) return { steps: [], reply: list.length === 0 ? 0 : -1 };
    const position = positionBetween(
      list[found + offset - 1]?.position,
      list[found + offset]?.position,
      randomUUID(),
    );
    return {
      steps: [...guardSteps([list[found]!]), elements.put(position, value!)],
      reply: list.length + 1,
    };
  });
}

function pop(end: End): CommandRunner {
  return async (session, args) => {
    if (args.length > 3) throw new RedisError(SYNTAX_ERROR);
    const count = args[2] && parseCount(args[2]);
    const values = await popped(session, args[1]!, end, count ?? 1);
    return count === undefined ? (values?.[0] ?? null) : (values ?? new NullArray());
  };
}

function popMany(session: RedisSession, args: CommandArgs): CommandResult {
  return popFirst(args, ENDS, (key, end, count) => popped(session, key, end, count));
}

/** Pops up to `count` elements. Resolves to undefined if the list does not exist. */
function popped(
  session: RedisSession,
  key: Uint8Array,
  end: End,
  count: number,
): Promise<CommandArgs | undefined> {
  return elements.readModifyWrite(session, key, (parts) => {
    const taken = listOf(parts, end).slice(0, count);
    return { steps: removeSteps(taken), reply: parts.size === 0 ? undefined : valuesOf(taken) };
  });
}

/**
 * Implements `LMOVE` and `RPOPLPUSH` in three writes: claim the element (hide it in the source list
 * for `CLAIM_MS`), copy it to the destination, and remove the claimed element. Only one client gets
 * the element, and it is not lost if the node dies between the writes.
 */
function move(session: RedisSession, args: CommandArgs): CommandResult {
  const [out = "RIGHT", into = "LEFT"] = args.slice(3).map((arg) => parseChoice(arg, ENDS));
  return withBothKeysLocked(session, args, async (locked, from, to) => {
    const taken = await readModifyWrite(locked, from, "list", (snapshot) => {
      const [before] = listOf(snapshot.parts("list"), out);
      if (before === undefined) return { steps: [], reply: undefined };
      const claim = { ...before, position: claimed(before.position, Date.now() + CLAIM_MS) };
      const after = from === to ? positionValues(snapshot, into, [before.value]) : [claim];
      return { steps: [...removeSteps([before]), ...putSteps(after)], reply: { before, after } };
    });
    if (taken === undefined) return null;
    const { before, after } = taken;
    if (from === to) return before.value;
    try {
      const copy = positionValues(
        new KeySnapshot(await locked.send(queryRequest(to, "list"))),
        into,
        [before.value],
      );
      await locked.send(mutationRequest(to, "list", putSteps(copy)));
    } catch (error) {
      const back = [...removeSteps(after), ...putSteps([before])];
      await readModifyWrite(locked, from, "list", ({ allElements }) => {
        return { steps: allElements.has(after[0]!.position) ? back : [], reply: null };
      });
      throw error;
    }
    await locked.send(mutationRequest(from, "list", removeSteps(after)));
    return before.value;
  });
}

function set(session: RedisSession, args: CommandArgs): CommandResult {
  const index = parseInteger(args[2]);
  return elements.readModifyWrite(session, args[1]!, (parts) => {
    const position = listOf(parts).at(index)?.position;
    if (position !== undefined) return { steps: [elements.put(position, args[3]!)], reply: OK };
    throw new RedisError(parts.size === 0 ? "ERR no such key" : "ERR index out of range");
  });
}

function remove(session: RedisSession, args: CommandArgs): CommandResult {
  const count = parseInteger(args[2]);
  return elements.readModifyWrite(session, args[1]!, (parts) => {
    const list = listOf(parts, count < 0 ? "RIGHT" : "LEFT");
    const equal = list.filter(({ value }) => bytesEqual(value, args[3]!));
    const steps = removeSteps(equal.slice(0, Math.abs(count) || undefined));
    return { steps, reply: steps.length };
  });
}

function trim(session: RedisSession, args: CommandArgs): CommandResult {
  const [start, end] = [parseInteger(args[2]), parseInteger(args[3])];
  return elements.readModifyWrite(session, args[1]!, (parts) => {
    const [from, to] = resolveRange(parts.size, start, end);
    return {
      steps: removeSteps(listOf(parts).filter((_, at) => at < from || at >= to)),
      reply: OK,
    };
  });
}

function find(session: RedisSession, args: CommandArgs): CommandResult {
  const provided: Partial<Record<"RANK" | "COUNT" | "MAXLEN", number>> = {};
  for (let at = 3; at < args.length; at += 2) {
    const option = parseChoice(args[at], ["RANK", "COUNT", "MAXLEN"]);
    provided[option] = option === "RANK" ? parseInteger(args[at + 1]) : parseCount(args[at + 1]);
  }
  const { RANK: rank = 1, COUNT: count, MAXLEN: maxLength = 0 } = provided;
  if (rank === 0) throw new RedisError("ERR RANK can't be zero");
  return elements.query(session, args, (parts): RespReply => {
    const found = listOf(parts, rank < 0 ? "RIGHT" : "LEFT")
      .slice(0, maxLength || undefined)
      .flatMap(({ value }, at) => (bytesEqual(value, args[2]!) ? [at] : []))
      .map((at) => (rank < 0 ? parts.size - 1 - at : at))
      .slice(Math.abs(rank) - 1);
    return count === undefined ? (found[0] ?? null) : found.slice(0, count || undefined);
  });
}
