/**
 * The two digests that show whether a whole key has changed.
 *
 *     version   covers the live dots. Checks compare it, so tombstone GC does not count as a change
 *     history   covers the context too. `WATCH` compares it, because it must notice a member that
 *               was added and removed again
 *
 * A renewal adds members that exist already, and keeps the history. It must create dots,
 * because they let the add win over a concurrent removal. One of those dots therefore carries the
 * previous history, together with 32 bits of the new digest. The carried history is valid until the
 * digest changes.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { hash32OfWords } from "../../base/hashes/hash.ts";
import type { Actor } from "../causality/actor.ts";
import { contextOf } from "../causality/context.ts";
import { TIME_ZERO } from "../causality/hybrid-time.ts";
import { digestOf, encodeRecord, type RecordDigest } from "../causality/record-codec.ts";
import { CausalRecord, compareResets, COUNT, MARKER } from "../causality/record.ts";
import { distinctPayload, originOf, registerPayload, siblingsOf } from "../causality/register.ts";
import { liveRecord } from "./stored-parts.ts";

const DIGEST_BYTES = 8;
const HEX_BYTES = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));
const SEEDS = { high: 0x4b657956, low: 0x65727369 };

/**
 * The sum of the hashes of a key's live dots, in two unsigned halves. It is the same on all
 * replicas that have the same values, and tombstone GC does not change it. No dot is ever assigned
 * twice, so a key that is deleted and created again has a new version. The version of a range is
 * the sum of the versions of its keys.
 */
export interface KeyVersion {
  readonly high: number;
  readonly low: number;
}

/** The version of a key that does not exist, and of an empty range. */
export const ABSENT_VERSION: KeyVersion = { high: 0, low: 0 };

/** Returns the version of a key that holds a value or a counter, or nothing. */
export function valueVersionOf(record: CausalRecord, wallMs: number): KeyVersion {
  // A reset can hide a count whose dot is still live.
  if (record.resets.length > 0 && siblingsOf(record, wallMs).length === 0) return ABSENT_VERSION;
  return versionOfDots(liveRecord(record, wallMs));
}

/** Returns the version of all dots of a row, whether or not they have expired. */
export function versionOfDots({ dots, resets }: Pick<CausalRecord, "dots" | "resets">): KeyVersion {
  let [high, low] = [0, 0];
  for (const dot of dots) {
    const words = wordsOf(dot);
    // A concurrent reset lowers a count without replacing its dot.
    const reset = dot.kind === COUNT && resets.find((each) => compareResets(each, dot) === 0);
    if (reset) words.push(reset.since, reset.n);
    high = (high + hash32OfWords(words, SEEDS.high)) >>> 0;
    low = (low + hash32OfWords(words, SEEDS.low)) >>> 0;
  }
  return { high, low };
}

/** Returns the version of a key whose only value has this dot. */
export function versionOfDot(dot: Actor & { readonly n: number }): KeyVersion {
  const words = wordsOf(dot);
  return { high: hash32OfWords(words, SEEDS.high), low: hash32OfWords(words, SEEDS.low) };
}

function wordsOf({ high, low, epoch, n }: Actor & { readonly n: number }): number[] {
  return [high, low, epoch, epoch / 2 ** 32, n, n / 2 ** 32];
}

/** With a `sign` of -1, it removes a version from a sum. */
export function addVersions(sum: KeyVersion, added: KeyVersion, sign: 1 | -1 = 1): KeyVersion {
  return { high: (sum.high + sign * added.high) >>> 0, low: (sum.low + sign * added.low) >>> 0 };
}

export function isSameVersion(one: KeyVersion, other: KeyVersion): boolean {
  return one.high === other.high && one.low === other.low;
}

export function writeVersion(writer: ByteWriter, { high, low }: KeyVersion): void {
  writer.u32(high);
  writer.u32(low);
}

export function readVersion(reader: ByteReader): KeyVersion {
  return { high: reader.u32(), low: reader.u32() };
}

export function writeOptionalVersion(writer: ByteWriter, version: KeyVersion | undefined): void {
  writer.u8(version === undefined ? 0 : 1);
  if (version !== undefined) writeVersion(writer, version);
}

export function readOptionalVersion(reader: ByteReader): KeyVersion | undefined {
  const flag = reader.u8();
  if (flag > 1) reader.fail();
  return flag === 1 ? readVersion(reader) : undefined;
}

/** Returns the 16 hexadecimal digits in which clients see a version. */
export function formatVersion({ high, low }: KeyVersion): string {
  return hexOf(high) + hexOf(low);
}

/** Every put and get formats a version, and `toString(16)` is several times slower than this. */
function hexOf(word: number): string {
  const hex = HEX_BYTES;
  return (
    hex[word >>> 24]! + hex[(word >>> 16) & 0xff]! + hex[(word >>> 8) & 0xff]! + hex[word & 0xff]!
  );
}

/**
 * Returns the history of a key with this header, after changes that the header does not have yet.
 */
export function historyOf(header: CausalRecord, wallMs: number, changeCount = 0): Uint8Array {
  const { high, low } = historyDigestOf(liveRecord(header, wallMs));
  const writer = new ByteWriter(DIGEST_BYTES);
  writer.u32(high);
  writer.u32(low + changeCount);
  return writer.finishExact();
}

function historyDigestOf(record: CausalRecord): RecordDigest {
  const digest = keyDigestOf(record);
  for (const dot of record.dots) {
    const origin = dot.path === "" ? undefined : originOf(dot);
    if (origin === undefined) continue;
    const reader = new ByteReader(origin);
    const carried = { high: reader.i32(), low: reader.i32() };
    if (reader.i32() === (digest.low | 0)) return carried;
  }
  return { high: digest.high | 0, low: digest.low | 0 };
}

/** Changes the delta of a renewal so that the header keeps its history. */
export function keepingVersion(header: CausalRecord, delta: CausalRecord): CausalRecord {
  const [dot, ...others] = delta.dots;
  if (dot === undefined) return delta;
  const origin = { ...historyDigestOf(header), n: keyDigestOf(header.join(delta)).low >>> 0 };
  const plain = dot.kind === MARKER ? registerPayload(TIME_ZERO, dot.payload) : dot.payload;
  const dots = [{ ...dot, payload: distinctPayload(plain, origin) }, ...others];
  return new CausalRecord(delta.context, dots, delta.resets);
}

/** Every write to a key with chunks renews its marker, so the markers stand for all its rows. */
function keyDigestOf(record: CausalRecord): RecordDigest {
  const markers = record.dots.filter(({ kind }) => kind === MARKER);
  const basis = markers.length === 0 ? record : new CausalRecord(contextOf(markers), markers);
  return digestOf(encodeRecord(basis));
}
