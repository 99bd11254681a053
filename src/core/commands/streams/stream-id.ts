/** Parses the stream IDs and intervals in command arguments. */
import { ID_MAX, matchId, SEQUENCES } from "../../model/crdt/stream-entries.ts";
import { bytesToBinary } from "../../base/utf8.ts";
import { CommandFailure } from "../command-failure.ts";

export function parseId(arg: Uint8Array | string, missingSequence = 0n): bigint {
  const id = matchId(typeof arg === "string" ? arg : bytesToBinary(arg), missingSequence);
  if (id !== undefined) return id;
  throw new CommandFailure("ERR Invalid stream ID specified as stream command argument");
}

/**
 * Returns the key of an ID in a `Map` or `Set`. V8 hashes only the low 64 bits of a bigint. They
 * hold the sequence number, which is 0 in most IDs, so a set of bigints takes quadratic time.
 */
export function idKey(id: bigint): string {
  return String(id);
}

/** Parses IDs, and drops those that repeat an earlier one. */
export function parseDistinctIds(args: readonly Uint8Array[]): Iterable<bigint> {
  const ids = args.map((arg) => parseId(arg));
  return new Map(ids.map((id) => [idKey(id), id])).values();
}

/** Like `parseId`, but also accepts `-` and `+`. */
export function parseIdOrEdge(arg: Uint8Array, missingSequence = 0n): bigint {
  const text = bytesToBinary(arg);
  return text === "-" ? 0n : text === "+" ? ID_MAX : parseId(text, missingSequence);
}

/** Returns the inclusive bounds of an interval. A bound that starts with `(` is exclusive. */
export function parseInterval(start: Uint8Array, end?: Uint8Array): [from: bigint, to: bigint] {
  const from = parseBound(start, 0n, 1n);
  if (from > ID_MAX) throw new CommandFailure("ERR invalid start ID for the interval");
  const to = end === undefined ? ID_MAX : parseBound(end, SEQUENCES - 1n, -1n);
  if (to < 0n) throw new CommandFailure("ERR invalid end ID for the interval");
  return [from, to];
}

function parseBound(arg: Uint8Array, missingSequence: bigint, step: bigint): bigint {
  return arg[0] === 0x28
    ? parseId(arg.subarray(1), missingSequence) + step
    : parseIdOrEdge(arg, missingSequence);
}

export function greater(left: bigint, right: bigint): bigint {
  return left > right ? left : right;
}

export function lesser(left: bigint, right: bigint): bigint {
  return left < right ? left : right;
}
