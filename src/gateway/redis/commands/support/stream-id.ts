/** Stream IDs. The ID `ms-seq` is one 128-bit integer, with the milliseconds in its upper half. */
import { bytesToBinary } from "../../../../core/base/utf8.ts";
import { RedisError } from "../../resp/redis-error.ts";

export const SEQUENCES: bigint = 2n ** 64n;
export const ID_MAX: bigint = SEQUENCES * SEQUENCES - 1n;
const ID_BYTES = 16;
const ID_TEXT_MAX = 127;
const ID_TEXT = /^\s*\+?(\d+)(?:-\s*\+?(\d+))?$/;

export function formatId(id: bigint): string {
  return `${id / SEQUENCES}-${id % SEQUENCES}`;
}

/** Returns a binary string that sorts like the ID. */
export function encodeId(id: bigint): string {
  return Buffer.from(id.toString(16).padStart(2 * ID_BYTES, "0"), "hex").toString("latin1");
}

/** Reads the ID at the start of a binary string. */
export function decodeId(name: string): bigint {
  return BigInt(`0x${Buffer.from(name, "latin1").toString("hex", 0, ID_BYTES)}`);
}

/** Returns undefined unless the text is `ms` or `ms-seq`. */
export function matchId(text: string, missingSequence = 0n): bigint | undefined {
  const match = text.length > ID_TEXT_MAX ? null : ID_TEXT.exec(text);
  if (match === null) return undefined;
  const [ms, sequence] = [BigInt(match[1]!), BigInt(match[2] ?? missingSequence)];
  return ms < SEQUENCES && sequence < SEQUENCES ? ms * SEQUENCES + sequence : undefined;
}

export function parseId(arg: Uint8Array | string, missingSequence = 0n): bigint {
  const id = matchId(typeof arg === "string" ? arg : bytesToBinary(arg), missingSequence);
  if (id !== undefined) return id;
  throw new RedisError("ERR Invalid stream ID specified as stream command argument");
}

/** Like `parseId`, but also accepts `-` and `+`. */
export function parseIdOrEdge(arg: Uint8Array, missingSequence = 0n): bigint {
  const text = bytesToBinary(arg);
  return text === "-" ? 0n : text === "+" ? ID_MAX : parseId(text, missingSequence);
}

/** Returns the inclusive bounds of an interval. A bound that starts with `(` is exclusive. */
export function parseInterval(start: Uint8Array, end?: Uint8Array): [from: bigint, to: bigint] {
  const from = parseBound(start, 0n, 1n);
  if (from > ID_MAX) throw new RedisError("ERR invalid start ID for the interval");
  const to = end === undefined ? ID_MAX : parseBound(end, SEQUENCES - 1n, -1n);
  if (to < 0n) throw new RedisError("ERR invalid end ID for the interval");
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
