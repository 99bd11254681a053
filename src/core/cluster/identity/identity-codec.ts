/**
 * The on-disk format of one copy of a node identity. Each copy is a separate file.
 *
 *     0      4    5       6      14      22           30         38          46     62
 *     ┌──────┬────┬───────┬──────┬───────┬────────────┬──────────┬───────────┬──────┬─ ─ ─┬─────┐
 *     │ GrId │ 01 │ flags │ copy │ actor │ generation │ leaseEnd │ bootFloor │ rows │texts│ crc │
 *     └──────┴────┴───────┴──────┴───────┴────────────┴──────────┴───────────┴──────┴─ ─ ─┴─────┘
 *       magic version      number  hi lo                                               CRC-32C
 *
 * Integers are big-endian. The texts are `clusterId`, `nodeId`, `dirFingerprint` and `layout`, each
 * a varint length followed by UTF-8. The flags are 1 (`isClean`), 2 (`rows` is present),
 * 4 (`isVerified`) and 8 (`hasLaterGcEpoch`). `rows` is the 8-byte store ID and the write count as
 * u64, both zero without flag 2. The checksum covers all preceding bytes and ends the file:
 *
 *     47 72 49 64  01  01  00 00 00 00 00 00 00 02 ...  02 63 31  02 6e 31  00  00  xx xx xx xx
 *     magic        v1  clean                 copy 2     "c1"      "n1"      ""  ""
 *
 * The magic, version and checksum keep their positions in all future versions. A copy of a later
 * version can therefore be distinguished from a damaged one, and is never overwritten by a release
 * that cannot read it.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { crc32c } from "../../base/hashes/crc32c.ts";
import { utf8Decode, utf8Encode } from "../../base/utf8.ts";
import { EPOCH_MAX } from "../../model/causality/actor.ts";
import { STORE_ID_BYTES, type StoreMark } from "../../storage/store-mark.ts";
import type { NodeIdentity } from "./identity.ts";

const IDENTITY_VERSION = 1;
/** An upper bound on the size of a copy. A longer file is invalid. */
export const IDENTITY_BYTES_MAX: number = 4096;

const MAGIC = 0x47724964;
const FLAG_CLEAN = 1;
const FLAG_ROWS = 2;
const FLAG_VERIFIED = 4;
const FLAG_LATER_GC_EPOCH = 8;
const KNOWN_FLAGS = FLAG_CLEAN | FLAG_ROWS | FLAG_VERIFIED | FLAG_LATER_GC_EPOCH;
const NO_STORE = new Uint8Array(STORE_ID_BYTES);
const HEADER_BYTES = 6;
const CRC_BYTES = 4;
const TEXT_BYTES_MAX = 1024;

/** Copies are numbered in write order, so the higher number is the more recent copy. */
export interface IdentityCopy {
  readonly copy: number;
  readonly identity: NodeIdentity;
}

export function encodeIdentity({ copy, identity }: IdentityCopy): Uint8Array {
  const writer = new ByteWriter();
  writer.u32(MAGIC);
  const { rows, isClean, isVerified, hasLaterGcEpoch } = identity;
  writer.u8(IDENTITY_VERSION);
  writer.u8(
    (isClean ? FLAG_CLEAN : 0) |
      (rows === undefined ? 0 : FLAG_ROWS) |
      (isVerified ? FLAG_VERIFIED : 0) |
      (hasLaterGcEpoch ? FLAG_LATER_GC_EPOCH : 0),
  );
  writer.u64(copy);
  writer.u32(identity.actor.high);
  writer.u32(identity.actor.low);
  writer.u64(identity.generation);
  writer.u64(identity.leaseEnd);
  writer.u64(identity.bootFloor);
  writer.raw(rows?.store ?? NO_STORE);
  writer.u64(rows?.writes ?? 0);
  for (const text of [
    identity.clusterId,
    identity.nodeId,
    identity.dirFingerprint,
    identity.layout,
  ]) {
    const bytes = utf8Encode(text);
    assert(bytes.length <= TEXT_BYTES_MAX, "an identity field has {} bytes of text", bytes.length);
    writer.blob(bytes);
  }
  writer.u32(crc32c(writer.bytes, 0, writer.length, 0));
  return writer.finish();
}

/** Returns undefined for invalid bytes, and the version number for a later format version. */
export function decodeIdentity(bytes: Uint8Array): IdentityCopy | number | undefined {
  if (bytes.length < HEADER_BYTES + CRC_BYTES || bytes.length > IDENTITY_BYTES_MAX) {
    return undefined;
  }
  const end = bytes.length - CRC_BYTES;
  if (new ByteReader(bytes, end).u32() !== crc32c(bytes, 0, end, 0)) return undefined;
  const reader = new ByteReader(bytes, 0, end);
  if (reader.u32() !== MAGIC) return undefined;
  const version = reader.u8();
  if (version > IDENTITY_VERSION) return version;
  return version === IDENTITY_VERSION ? decodeFields(reader) : undefined;
}

function decodeFields(reader: ByteReader): IdentityCopy | undefined {
  const flags = reader.u8();
  const copy = reader.u64();
  const actor = { high: reader.i32(), low: reader.i32() };
  const generation = reader.u64();
  const leaseEnd = reader.u64();
  const bootFloor = reader.u64();
  const rows = readStoreMark(reader, (flags & FLAG_ROWS) !== 0);
  const clusterId = readText(reader);
  const nodeId = readText(reader);
  const dirFingerprint = readText(reader);
  const layout = readText(reader);
  if (!reader.finished || (flags & ~KNOWN_FLAGS) !== 0 || copy === 0) return undefined;
  if (leaseEnd > EPOCH_MAX || bootFloor >= leaseEnd) return undefined;
  if (clusterId === undefined || nodeId === undefined) return undefined;
  if (dirFingerprint === undefined || layout === undefined) return undefined;
  const isClean = (flags & FLAG_CLEAN) !== 0;
  const isVerified = (flags & FLAG_VERIFIED) !== 0;
  const hasLaterGcEpoch = (flags & FLAG_LATER_GC_EPOCH) !== 0;
  const numbers = { actor, generation, leaseEnd, bootFloor };
  const state = { isClean, isVerified, hasLaterGcEpoch, dirFingerprint, rows, layout };
  return { copy, identity: { clusterId, nodeId, ...numbers, ...state } };
}

function readStoreMark(reader: ByteReader, areKnown: boolean): StoreMark | undefined {
  const store = reader.raw(STORE_ID_BYTES).slice();
  const writes = reader.u64();
  return areKnown ? { store, writes } : undefined;
}

function readText(reader: ByteReader): string | undefined {
  const bytes = reader.blob();
  return bytes.length > TEXT_BYTES_MAX ? undefined : utf8Decode(bytes);
}
