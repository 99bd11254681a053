/**
 * The list commands. Each element is a separately versioned part of the key, named by a sortable
 * position (see `core/model/crdt/list-positions.ts`).
 */
import { randomUUID } from "node:crypto";
import { redisKey } from "../session/redis-key.ts";
import { bytesEqual, EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { positionBetween } from "../../../core/model/crdt/list-positions.ts";
import type { MutationStep } from "../../../core/model/crdt/mutation.ts";
import type { PartRange, Selection } from "../../../core/model/crdt/selection.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { type CommandResult, COUNTED_KEYS, TWO_KEYS } from "../session/command-spec.ts";
import { type DataCommand, readCommand, type DataRunner, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import {
  CONFLICT,
  COORDINATOR_NOTE,
  readModifyWrite,
  retryConflicts,
  withBothKeysLocked,
  POP_OVERRIDES,
  type WritePlan,
} from "./support/read-modify-write.ts";
import { ClaimedElements } from "./support/claimed-elements.ts";
import { CollectionOps, popFirst } from "./support/collection-ops.ts";
import { pagedReply } from "./support/paged-reply.ts";
import { firstOf, type Pages, PartPages } from "./support/part-pages.ts";
import { arityError, RedisError } from "../resp/redis-error.ts";
import { type EncodedList, ErrorReply, NullArray, OK, type RespReply } from "../resp/reply.ts";
import { mutationRequest, KeySnapshot, type Part } from "../session/key-snapshot.ts";
import type { Keyspace } from "../session/keyspace.ts";
import type { DataSession } from "../session/data-session.ts";
import {
  optionValue,
  parseBetween,
  parseChoice,
  parseCount,
  parseInteger,
} from "../resp/arguments.ts";

const SIDES = ["LEFT", "RIGHT"] as const;
const ENDS = { LEFT: "first", RIGHT: "last" } as const;
type End = "first" | "last";

const elements = new CollectionOps("list");
const PUSHED = {
  concurrencyNote:
    "All elements are kept, in the same order on every node. Two pushes may return the " +
    "same length.",
};
const CLAIMED = {
  keys: TWO_KEYS,
  concurrencyNote:
    "One client gets the element. If its node dies mid-move, the element reappears " +
    "after 10 s and may be duplicated.",
};
const NO_SUCH_KEY = new ErrorReply("ERR no such key");
const DECIDED = { concurrencyNote: COORDINATOR_NOTE };

export const LIST_COMMANDS: readonly DataCommand[] = [
  writeCommand("lpush", -3, "Prepends elements.", push("first", "always"), PUSHED),
  writeCommand("rpush", -3, "Appends elements.", push("last", "always"), PUSHED),
  writeCommand(
    "lpushx",
    -3,
    "Prepends elements if the list exists.",
    push("first", "if-present"),
    PUSHED,
  ),
  writeCommand(
    "rpushx",
    -3,
    "Appends elements if the list exists.",
    push("last", "if-present"),
    PUSHED,
  ),
  writeCommand("linsert", 5, "Inserts an element before or after another.", insert, PUSHED),
  writeCommand("lpop", -2, "Removes and returns the first elements.", pop("first"), POP_OVERRIDES),
  writeCommand("rpop", -2, "Removes and returns the last elements.", pop("last"), POP_OVERRIDES),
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
    return elements.size(session, args);
  }),
  readCommand("lindex", 3, "Returns the element at an index.", (session, args) => {
    return elements.lookupFirst(session, args, null, () => {
      const selection = elementAt(parseInteger(args[2]));
      return elements.select(session, args, selection, (found) => onlyElement(found)?.[1] ?? null);
    });
  }),
  readCommand("lrange", 4, "Returns a range of elements.", (session, args) => {
    const range = indexes(parseInteger(args[2]), parseInteger(args[3]));
    return valuesReply(session, elements.pages(session, args[1]!).range(range));
  }),
  readCommand(
    "lpos",
    -3,
    "Returns the index of an element. Supports RANK, COUNT and MAXLEN.",
    find,
  ),
];

function indexes(start: number, stop: number): PartRange {
  return { by: "rank", start, stop };
}

function elementAt(index: number): Selection {
  return { kind: "range", range: indexes(index, index) };
}

function onlyElement(snapshot: KeySnapshot): Part | undefined {
  const [element] = snapshot.parts("list");
  return element;
}

function valuesReply(session: DataSession, pages: Pages): Promise<EncodedList> {
  return pagedReply(session, "array", pages, ([, value]) => [value]);
}

function push(end: End, when: "always" | "if-present"): DataRunner {
  return (session, [, key, ...values]) => {
    const pushes = values.map((value): MutationStep => ({ kind: "push", end, value }));
    const steps: MutationStep[] =
      when === "always" ? pushes : [{ kind: "require", when }, ...pushes];
    return elements.mutate(session, key!, steps, (_, { dataType, size }) => {
      return when === "always" || dataType !== undefined ? size + values.length : 0;
    });
  };
}

/** Locks the list while a command searches it and then changes it. */
function withList(
  { keyspace, bucket }: DataSession,
  arg: Uint8Array,
  run: (pages: PartPages, locked: Keyspace, key: Key) => Promise<RespReply>,
): Promise<RespReply> {
  const key = redisKey(bucket, arg);
  return keyspace.withLocks(key, (locked) => run(new PartPages(locked, key, "list"), locked, key));
}

function insert(session: DataSession, [, arg, side, pivot, value]: CommandArgs): CommandResult {
  const isAfter = parseChoice(side, ["BEFORE", "AFTER"]) === "AFTER";
  return withList(session, arg!, (pages, locked, key) =>
    retryConflicts<RespReply>(async () => {
      const name = await positionOf(pages, pivot!);
      if (name === undefined) {
        return (await pages.select({ kind: "summary" })).summary.size === 0 ? 0 : -1;
      }
      const bound = { name, isOpen: true };
      const beyond = isAfter ? { min: bound } : { max: bound, reverse: true };
      const neighbor = (await firstOf(pages.range({ by: "name", ...beyond, limit: 1 })))?.[0];
      const [before, after] = isAfter ? [name, neighbor] : [neighbor, name];
      const compute = (snapshot: KeySnapshot): WritePlan<number | typeof CONFLICT> => {
        if (!holds(snapshot, name, pivot!)) return { steps: [], reply: CONFLICT };
        // The first step has no effect, but makes the write depend on the pivot.
        const steps = [
          elements.put(name, EMPTY_BYTES, "if-absent"),
          elements.put(positionBetween(before, after, randomUUID()), value!),
        ];
        return { steps, reply: snapshot.summary.size + 1 };
      };
      return readModifyWrite(locked, key, "list", compute, [name]);
    }),
  );
}

async function positionOf(pages: PartPages, value: Uint8Array): Promise<string | undefined> {
  for await (const page of pages.range({ by: "name" })) {
    const found = page.find((element) => bytesEqual(element[1], value));
    if (found !== undefined) return found[0];
  }
  return undefined;
}

function holds(snapshot: KeySnapshot, position: string, value: Uint8Array): boolean {
  const stored = snapshot.parts("list").get(position);
  return stored !== undefined && bytesEqual(stored, value);
}

function pop(end: End): DataRunner {
  return async (session, args) => {
    if (args.length > 3) throw arityError(end === "first" ? "lpop" : "rpop");
    const count = args[2] && parseCount(args[2]);
    const pages = elements.pages(session, args[1]!).pop(end, count ?? 1);
    if (count === undefined) return (await firstOf(pages))?.[1] ?? null;
    const popped = await valuesReply(session, pages);
    return popped.pages.length === 0 ? new NullArray() : popped;
  };
}

function popMany(session: DataSession, args: CommandArgs): CommandResult {
  return popFirst(args, SIDES, (key, side, count) => {
    return valuesReply(session, elements.pages(session, key).pop(ENDS[side], count));
  });
}

/**
 * Implements `LMOVE` and `RPOPLPUSH` in three writes: claim the element (hide it in the source list
 * for `CLAIM_MS`), copy it to the destination, and remove the claimed element. Only one client gets
 * the element, and it is not lost if the node dies between the writes.
 *
 * `onPush` is called before the write to the destination, which is not safe to repeat.
 */
export function move(session: DataSession, args: CommandArgs, onPush?: () => void): CommandResult {
  const [out = "RIGHT", into = "LEFT"] = args.slice(3).map((arg) => parseChoice(arg, SIDES));
  return withBothKeysLocked(session, args, async (locked, from, to) => {
    const select = elementAt(out === "LEFT" ? 0 : -1);
    if (from === to) {
      onPush?.();
      return rotate(locked, from, select, ENDS[into]);
    }
    const claim = await new ClaimedElements(locked, from).claim(ENDS[out], 1);
    const value = claim.parts[0]?.[1];
    if (value === undefined) return null;
    onPush?.();
    try {
      await locked.send(mutationRequest(to, "list", [{ kind: "push", end: ENDS[into], value }]));
    } catch (error) {
      await claim.settle(false);
      throw error;
    }
    await claim.settle(true);
    return value;
  });
}

/** Moves the selected element to an end of the same list, in one write. */
function rotate(locked: Keyspace, key: Key, select: Selection, end: End): Promise<RespReply> {
  return retryConflicts<RespReply>(async () => {
    const element = onlyElement(await new PartPages(locked, key, "list").select(select));
    if (element === undefined) return null;
    const [position, value] = element;
    const compute = (snapshot: KeySnapshot): WritePlan<Uint8Array | typeof CONFLICT> => {
      if (!holds(snapshot, position, value)) return { steps: [], reply: CONFLICT };
      return { steps: [elements.remove(position), { kind: "push", end, value }], reply: value };
    };
    return readModifyWrite(locked, key, "list", compute, [position]);
  });
}

function set(session: DataSession, args: CommandArgs): CommandResult {
  return elements.lookupFirst(session, args, NO_SUCH_KEY, () =>
    setAt(session, args, parseInteger(args[2])),
  );
}

function setAt(session: DataSession, args: CommandArgs, index: number): CommandResult {
  return withList(session, args[1]!, (pages, locked, key) =>
    retryConflicts<RespReply>(async () => {
      const found = await pages.select(elementAt(index));
      const position = onlyElement(found)?.[0];
      if (position === undefined) {
        const isEmpty = found.summary.size === 0;
        throw new RedisError(isEmpty ? NO_SUCH_KEY.text : "ERR index out of range");
      }
      const step = elements.put(position, args[3]!, "if-present");
      const before = new KeySnapshot(await locked.send(mutationRequest(key, "list", [step])));
      return before.parts("list").has(position) ? OK : CONFLICT;
    }),
  );
}

function remove(session: DataSession, [, arg, countArg, value]: CommandArgs): CommandResult {
  const count = parseInteger(countArg);
  const wanted = Math.abs(count) || Infinity;
  const matching = (parts: Iterable<Part>): string[] =>
    [...parts].filter((element) => bytesEqual(element[1], value!)).map(([position]) => position);
  const compute = (snapshot: KeySnapshot): WritePlan<number> => {
    const steps = matching(snapshot.parts("list")).map((position) => elements.remove(position));
    return { steps, reply: steps.length };
  };
  return withList(session, arg!, async (pages, locked, key) => {
    let removed = 0;
    for await (const page of pages.range({ by: "name", reverse: count < 0 })) {
      // If another client takes a match first, the next one takes its place.
      for (const found = matching(page); found.length > 0 && removed < wanted;) {
        const positions = found.splice(0, wanted - removed);
        removed += await readModifyWrite(locked, key, "list", compute, positions);
      }
      if (removed === wanted) break;
    }
    return removed;
  });
}

function trim(session: DataSession, args: CommandArgs): CommandResult {
  const [start, stop] = [parseInteger(args[2]), parseInteger(args[3])];
  const steps: MutationStep[] = [];
  if (start !== 0) steps.push({ kind: "remove-range", range: indexes(0, start - 1) });
  if (stop !== -1) steps.push({ kind: "remove-range", range: indexes(stop + 1, -1) });
  return elements.mutate(session, args[1]!, steps, () => OK);
}

async function find(session: DataSession, args: CommandArgs): Promise<RespReply> {
  const provided: Partial<Record<"RANK" | "COUNT" | "MAXLEN", number>> = {};
  for (let at = 3; at < args.length; at += 2) {
    const option = parseChoice(args[at], ["RANK", "COUNT", "MAXLEN"]);
    const value = optionValue(args, at + 1);
    provided[option] =
      option === "RANK"
        ? parseBetween(value)
        : parseCount(value, `ERR ${option} can't be negative`);
    if (provided.RANK === 0) {
      throw new RedisError(
        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or " +
          "use negative to start from the end of the list",
      );
    }
  }
  const { RANK: rank = 1, COUNT: count, MAXLEN: maxLength = 0 } = provided;
  async function* matches(): Pages<number> {
    const range = { by: "name", reverse: rank < 0, limit: maxLength || Infinity } as const;
    let [skipped, wanted, compared] = [Math.abs(rank) - 1, (count ?? 1) || Infinity, 0];
    for await (const page of elements.pages(session, args[1]!).rangeWithSummary(range)) {
      const found: number[] = [];
      for (const [, value] of page.parts) {
        const index = rank < 0 ? page.summary.size - ++compared : compared++;
        if (bytesEqual(value, args[2]!) && skipped-- <= 0 && wanted-- > 0) found.push(index);
      }
      yield found;
      if (wanted <= 0) return;
    }
  }
  if (count === undefined) return (await firstOf(matches())) ?? null;
  return pagedReply(session, "array", matches(), (index) => [index]);
}
