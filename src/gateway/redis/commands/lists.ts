/**
 * The list commands. Each element is a separately versioned part of the key, named by a sortable
 * position (see `core/model/crdt/list-positions.ts`).
 */
import { randomUUID } from "node:crypto";
import type { Part } from "../../../core/model/crdt/answer.ts";
import { redisKey } from "../session/redis-key.ts";
import { bytesEqual } from "../../../core/base/bytes.ts";
import { positionBetween } from "../../../core/model/crdt/list-positions.ts";
import type { MutationStep } from "../../../core/model/crdt/mutation.ts";
import type { PartRange, Selection } from "../../../core/model/crdt/selection.ts";
import { type CommandResult, COUNTED_KEYS, TWO_KEYS } from "../session/command-spec.ts";
import {
  type DataCommand,
  readCommand,
  type DataRunner,
  writeCommand,
  type InternalCommand,
  internalCommand,
  isolatedCommand,
} from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { ClaimedElements } from "./support/claimed-elements.ts";
import { CollectionOps, popFirst } from "./support/collection-ops.ts";
import { pagedReply, isEmptyList } from "./support/paged-reply.ts";
import { firstOf, type Pages, loaded } from "./support/part-pages.ts";
import { arityError, RedisError } from "../resp/redis-error.ts";
import { NullArray, OK, type RespReply } from "../resp/reply.ts";
import {
  selectionRequest,
  KeySnapshot,
  mutationRequest,
  queryRequest,
} from "../session/key-snapshot.ts";
import type { DataSession, TransactionSession } from "../session/data-session.ts";
import {
  optionValue,
  parseBetween,
  parseChoice,
  parseCount,
  parseInteger,
} from "../resp/arguments.ts";
import { binaryToBytes, bytesToBinary } from "../../../core/base/utf8.ts";
import { type Task, waitFor } from "../session/task.ts";
import { DECIDED, POP_OVERRIDES } from "./support/concurrency-notes.ts";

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
    "One client gets the element. If its node dies during a move across slots, the element " +
    "reappears after 10 s and may be duplicated.",
};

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
  isolatedCommand("write", "lset", 4, "Sets the element at an index.", set, DECIDED),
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

function valuesReply(session: DataSession, pages: Pages): Task<RespReply> {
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

function insert(session: DataSession, args: CommandArgs): Task<RespReply> {
  const [, arg, side, pivot, value] = args;
  const isAfter = parseChoice(side, ["BEFORE", "AFTER"]) === "AFTER";
  const key = redisKey(session.bucket, arg!);
  const pages = elements.pages(session, arg!);
  return session.tryIsolate(args, [key], function* () {
    const name = yield* firstOf(
      pages.mapRange({ by: "name" }, (page) => positionsOf(page, pivot!)),
    );
    if (name === undefined) {
      return (yield* pages.select({ kind: "summary" })).summary.size === 0 ? 0 : -1;
    }
    const bound = { name, isOpen: true };
    const beyond = isAfter ? { min: bound } : { max: bound, reverse: true };
    const neighbor = (yield* firstOf(pages.range({ by: "name", ...beyond, limit: 1 })))?.[0];
    const [before, after] = isAfter ? [name, neighbor] : [neighbor, name];
    const put = elements.put(positionBetween(before, after, randomUUID()), value!);
    const request = mutationRequest(key, "list", [{ kind: "require", when: "if-present" }, put]);
    const { dataType, size } = new KeySnapshot(yield* session.keyspace.send(request)).summary;
    return dataType === undefined ? 0 : size + 1;
  });
}

function positionsOf(parts: Iterable<Part>, value: Uint8Array): string[] {
  return [...parts].filter((part) => bytesEqual(part[1], value)).map(([position]) => position);
}

function pop(end: End): DataRunner {
  return function* (session, args) {
    if (args.length > 3) throw arityError(end === "first" ? "lpop" : "rpop");
    const count = args[2] && parseCount(args[2]);
    const list = elements.pages(session, args[1]!);
    if (count === 0) {
      return (yield* list.select({ kind: "summary" })).summary.size === 0 ? new NullArray() : [];
    }
    const pages = list.pop(end, count ?? 1);
    if (count === undefined) return (yield* firstOf(pages))?.[1] ?? null;
    const popped = yield* valuesReply(session, pages);
    return isEmptyList(popped) ? new NullArray() : popped;
  };
}

function popMany(session: DataSession, args: CommandArgs): Task<RespReply> {
  return popFirst(args, SIDES, (key, side, count) => {
    return valuesReply(session, elements.pages(session, key).pop(ENDS[side], count));
  });
}

/**
 * Implements `LMOVE`, `RPOPLPUSH` and their blocking forms. Across slots it takes three writes:
 * claim the element (hide it in the source list for `CLAIM_MS`), copy it to the destination, and
 * remove the claimed element. Only one client gets the element, and it is not lost if the node dies
 * between the writes.
 *
 * `onPush` is called before the write to the destination, which is not safe to repeat.
 */
export function* move(
  session: DataSession,
  args: CommandArgs,
  onPush?: () => void,
): Task<RespReply> {
  const sides = args.length < 5 ? [] : args.slice(3, 5);
  const [out = "RIGHT", into = "LEFT"] = sides.map((arg) => parseChoice(arg, SIDES));
  const [from, to] = [redisKey(session.bucket, args[1]!), redisKey(session.bucket, args[2]!)];
  const pushOf = (value: Uint8Array): MutationStep => ({ kind: "push", end: ENDS[into], value });
  if (session.areTogether(from, to)) {
    onPush?.();
    const select = elementAt(out === "LEFT" ? 0 : -1);
    return yield* waitFor(
      session.isolate(args, (transaction) => {
        const found = transaction.step(selectionRequest(from, "list", select));
        const value = onlyElement(new KeySnapshot(found))?.[1];
        if (value === undefined) return null;
        // The push comes first, because it fails if the destination has another type.
        if (from !== to) transaction.step(mutationRequest(to, "list", [pushOf(value)]));
        const rotation = from === to ? [pushOf(value)] : [];
        transaction.step(mutationRequest(from, "list", [{ kind: "pop", select }, ...rotation]));
        return value;
      }),
    );
  }
  const claim = yield* new ClaimedElements(session, from).claim(ENDS[out], 1);
  const value = claim.parts[0]?.[1];
  if (value === undefined) return null;
  onPush?.();
  try {
    yield* session.keyspace.send(mutationRequest(to, "list", [pushOf(value)]));
  } catch (error) {
    yield* claim.settle(false);
    throw error;
  }
  yield* claim.settle(true);
  return value;
}

function set(transaction: TransactionSession, [, arg, index, value]: CommandArgs): RespReply {
  const key = redisKey(transaction.bucket, arg!);
  const select = (selection: Selection): KeySnapshot => {
    return new KeySnapshot(transaction.step(selectionRequest(key, "list", selection)));
  };
  // Redis looks up the key before it checks the index.
  if (select({ kind: "summary" }).summary.size === 0) throw new RedisError("ERR no such key");
  const position = onlyElement(select(elementAt(parseInteger(index))))?.[0];
  if (position === undefined) throw new RedisError("ERR index out of range");
  transaction.step(mutationRequest(key, "list", [elements.put(position, value!)]));
  return OK;
}

function remove(session: DataSession, args: CommandArgs): Task<RespReply> {
  const [, arg, countArg, value] = args;
  const count = parseInteger(countArg);
  const wanted = Math.abs(count) || Infinity;
  const key = redisKey(session.bucket, arg!);
  const pages = elements.pages(session, arg!);
  return session.tryIsolate(args, [key], function* () {
    let removed = 0;
    for (const next of pages.range({ by: "name", reverse: count < 0 })) {
      const found = positionsOf(yield* loaded(next), value!).map(binaryToBytes);
      // If another client takes a match first, the next one takes its place.
      while (found.length > 0 && removed < wanted) {
        const positions = found.splice(0, wanted - removed);
        removed += Number(yield* REMOVE_AT.call(session, key, [value!, ...positions]));
      }
      if (removed === wanted) break;
    }
    return removed;
  });
}

/** Removes the elements at the given positions that still have the value, and counts them. */
export const REMOVE_AT: InternalCommand = internalCommand(
  "lrem",
  (transaction, key, [value, ...positions]) => {
    const found = transaction.step(
      queryRequest(
        key,
        "list",
        positions.map((arg) => bytesToBinary(arg)),
      ),
    );
    const steps = positionsOf(new KeySnapshot(found).parts("list"), value!).map((position) =>
      elements.remove(position),
    );
    if (steps.length > 0) transaction.step(mutationRequest(key, "list", steps));
    return steps.length;
  },
);

function trim(session: DataSession, args: CommandArgs): CommandResult {
  const [start, stop] = [parseInteger(args[2]), parseInteger(args[3])];
  const steps: MutationStep[] = [];
  if (start !== 0) steps.push({ kind: "remove-range", range: indexes(0, start - 1) });
  if (stop !== -1) steps.push({ kind: "remove-range", range: indexes(stop + 1, -1) });
  return elements.mutate(session, args[1]!, steps, () => OK);
}

function* find(session: DataSession, args: CommandArgs): Task<RespReply> {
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
  const range = { by: "name", reverse: rank < 0, limit: maxLength || Infinity } as const;
  let [skipped, wanted, compared] = [Math.abs(rank) - 1, (count ?? 1) || Infinity, 0];
  const indexesIn = (page: readonly Part[], size: number): readonly number[] => {
    return page.flatMap(([, value]) => {
      const index = rank < 0 ? size - ++compared : compared++;
      return bytesEqual(value, args[2]!) && skipped-- <= 0 && wanted-- > 0 ? [index] : [];
    });
  };
  function* matches(): Pages<number> {
    for (const page of elements.pages(session, args[1]!).mapRange(range, indexesIn)) {
      yield page;
      if (wanted <= 0) return;
    }
  }
  if (count === undefined) return (yield* firstOf(matches())) ?? null;
  return yield* pagedReply(session, "array", matches(), (index) => [index]);
}
