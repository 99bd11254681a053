/**
 * The messages of an exchange as bytes, inside one kind of frame.
 *
 *     roots-ask        │ 1 │ id u64 │ epoch │ partition u16 │ root u64 │
 *     roots-same       │ 2 │ id u64 │
 *     branches-told    │ 3 │ id u64 │ 64 × sum u64 │
 *     leaves-ask       │ 4 │ id u64 │ round u8 │ branches u64 │
 *     leaves-told      │ 5 │ id u64 │ round u8 │ branches u64 │ 64 × sum u64 for each of them │
 *     keys-ask         │ 6 │ id u64 │ from │ leaf u16 … │
 *     keys-told        │ 7 │ id u64 │ from │ covered │ isLast u8 │ (key │ state) … │
 *     trade            │ 8 │ id u64 │ step │ (key │ record bytes) … │
 *     traded           │ 9 │ id u64 │ step │ (changed u8 │ record bytes) … │
 *     exchange-refused │ 10 │ id u64 │ reason u8 │ epoch │
 *     exchange-done    │ 11 │ id u64 │
 *
 *     roots-ask and trade of an era that is not the first are 12 and 13, and have it behind the id
 *
 * The first byte says which it is. Branches are a set of 64 bits, branch 0 the lowest. A state is 0
 * and a digest u64, or 1 for recent, or 2 for damaged. Lists go on to the end of the frame, up to
 * their bound.
 *
 * Two replicas that are the same cost a roots-ask of 20 bytes and a roots-same of 9. The largest
 * answer of sums has 32 KiB. What is read is complete and within its bounds, or nothing; bytes are
 * views of the frame.
 */
import { assert, unreachable } from "../base/assert.ts";
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import type {
  AntiEntropyMessage,
  LeafKeysRequest,
  LeafKeysResponse,
  KeyState,
  LeavesResponse,
  ListedKey,
  SyncOffer,
  RootRequest,
  SyncOfferResult,
  SyncRequest,
  SyncResponse,
} from "../replication/anti-entropy/messages.ts";
import {
  BRANCHES,
  ROUND_LEAVES_MAX,
  ROUND_REJECT_REASONS,
  PAGE_KEYS_MAX,
  LEAVES,
  LEAVES_PER_BRANCH,
  SYNC_KEYS_MAX,
} from "../replication/anti-entropy/messages.ts";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import { readBytes } from "../protocol/field-codec.ts";
import { readKey, writeKey } from "../protocol/key-codec.ts";

const KINDS = [
  "root-request",
  "root-match",
  "branches-response",
  "leaves-request",
  "leaves-response",
  "leaf-keys-request",
  "leaf-keys-response",
  "sync-request",
  "sync-response",
  "round-rejected",
  "round-done",
] as const satisfies readonly AntiEntropyMessage["kind"][];

/** Those that bear an era; appended to, like the others. */
const IN_GC_EPOCH = [
  "root-request",
  "sync-request",
] as const satisfies readonly AntiEntropyMessage["kind"][];

const SUM_BYTES = 8;
const STATE_DIGEST = 0;
const STATE_RECENT = 1;
const STATE_DAMAGED = 2;
const WORD_BITS = 32;

export function writeAntiEntropy(writer: ByteWriter, message: AntiEntropyMessage): void {
  writer.u8(codeOf(message));
  writer.u64(message.id);
  if ("gcEpoch" in message && message.gcEpoch !== 0) writer.varint(message.gcEpoch);
  switch (message.kind) {
    case "root-request":
      writer.varint(message.epoch);
      writer.u16(message.partition);
      writer.u32(message.rootHigh);
      return writer.u32(message.rootLow);
    case "root-match":
    case "round-done":
      return;
    case "branches-response":
      return writeSums(writer, message.hashes, BRANCHES);
    case "leaves-request":
      writer.u8(message.pass);
      return writeBranches(writer, message.branches);
    case "leaves-response":
      writer.u8(message.pass);
      writeBranches(writer, message.branches);
      return writeSums(writer, message.hashes, message.branches.length * LEAVES_PER_BRANCH);
    case "leaf-keys-request":
      writer.varint(message.from);
      for (const leaf of message.leaves) writer.u16(leaf);
      return;
    case "leaf-keys-response":
      return writeKeysResponse(writer, message);
    case "sync-request":
      return writeTrade(writer, message);
    case "sync-response":
      return writeTraded(writer, message);
    case "round-rejected":
      writer.u8(ROUND_REJECT_REASONS.indexOf(message.reason));
      return writer.varint(message.epoch);
    default:
      return unreachable(message);
  }
}

function codeOf(message: AntiEntropyMessage): number {
  const isInGcEpoch = "gcEpoch" in message && message.gcEpoch !== 0;
  if (!isInGcEpoch) return KINDS.indexOf(message.kind) + 1;
  return KINDS.length + IN_GC_EPOCH.indexOf(message.kind) + 1;
}

/** Takes the reader to its end. Nothing for malformed bytes. */
export function readAntiEntropy(reader: ByteReader): AntiEntropyMessage | undefined {
  const code = reader.u8();
  const isInGcEpoch = code > KINDS.length && code <= KINDS.length + IN_GC_EPOCH.length;
  const kind = isInGcEpoch ? IN_GC_EPOCH[code - KINDS.length - 1] : KINDS[code - 1];
  const id = reader.u64();
  const gcEpoch = isInGcEpoch ? reader.varint() : 0;
  if (isInGcEpoch && gcEpoch === 0) return undefined;
  const message = kind === undefined ? undefined : readBody(reader, kind, id, gcEpoch);
  return message !== undefined && reader.finished ? message : undefined;
}

function readBody(
  reader: ByteReader,
  kind: AntiEntropyMessage["kind"],
  id: number,
  gcEpoch: number,
): AntiEntropyMessage | undefined {
  switch (kind) {
    case "root-request":
      return readRootsRequest(reader, id, gcEpoch);
    case "root-match":
    case "round-done":
      return { kind, id };
    case "branches-response": {
      const sums = readSums(reader, BRANCHES);
      return sums === undefined ? undefined : { kind, id, hashes: sums };
    }
    case "leaves-request": {
      const round = reader.u8();
      const branches = readBranches(reader);
      return isRound(round, branches) ? { kind, id, pass: round, branches } : undefined;
    }
    case "leaves-response":
      return readLeavesResponse(reader, id);
    case "leaf-keys-request":
      return readKeysRequest(reader, id);
    case "leaf-keys-response":
      return readKeysResponse(reader, id);
    case "sync-request":
      return readTrade(reader, id, gcEpoch);
    case "sync-response":
      return readTraded(reader, id);
    case "round-rejected": {
      const reason = ROUND_REJECT_REASONS[reader.u8()];
      const epoch = reader.varint();
      return reason === undefined ? undefined : { kind, id, reason, epoch };
    }
    default:
      return unreachable(kind);
  }
}

function readRootsRequest(
  reader: ByteReader,
  id: number,
  gcEpoch: number,
): RootRequest | undefined {
  const epoch = reader.varint();
  const partition = reader.u16();
  const rootHigh = reader.u32();
  const rootLow = reader.u32();
  if (partition >= PARTITION_COUNT_MAX) return undefined;
  return { kind: "root-request", id, epoch, gcEpoch, partition, rootHigh, rootLow };
}

function readLeavesResponse(reader: ByteReader, id: number): LeavesResponse | undefined {
  const round = reader.u8();
  const branches = readBranches(reader);
  if (!isRound(round, branches)) return undefined;
  const sums = readSums(reader, branches.length * LEAVES_PER_BRANCH);
  return sums === undefined
    ? undefined
    : { kind: "leaves-response", id, pass: round, branches, hashes: sums };
}

function readKeysRequest(reader: ByteReader, id: number): LeafKeysRequest | undefined {
  const from = reader.varint();
  const count = reader.remaining / 2;
  if (reader.failed || count < 1 || count > ROUND_LEAVES_MAX) return undefined;
  const leaves: number[] = [];
  while (reader.remaining > 0) {
    const leaf = reader.u16();
    if (leaf >= LEAVES) return undefined;
    leaves.push(leaf);
  }
  return { kind: "leaf-keys-request", id, from, leaves };
}

function writeKeysResponse(writer: ByteWriter, response: LeafKeysResponse): void {
  writer.varint(response.from);
  writer.varint(response.covered);
  writer.u8(response.isLast ? 1 : 0);
  for (const { key, state } of response.keys) {
    writeKey(writer, key);
    writeState(writer, state);
  }
}

function readKeysResponse(reader: ByteReader, id: number): LeafKeysResponse | undefined {
  const from = reader.varint();
  const covered = reader.varint();
  const isLast = reader.u8();
  if (reader.failed || covered > ROUND_LEAVES_MAX || isLast > 1) return undefined;
  const keys: ListedKey[] = [];
  while (reader.remaining > 0) {
    const key = readKey(reader);
    const state = readState(reader);
    if (state === undefined || keys.length === PAGE_KEYS_MAX) return undefined;
    keys.push({ key, state });
  }
  return { kind: "leaf-keys-response", id, from, covered, isLast: isLast === 1, keys };
}

function writeState(writer: ByteWriter, state: KeyState): void {
  if (state === "recent") return writer.u8(STATE_RECENT);
  if (state === "damaged") return writer.u8(STATE_DAMAGED);
  writer.u8(STATE_DIGEST);
  writer.u32(state.high);
  writer.u32(state.low);
}

function readState(reader: ByteReader): KeyState | undefined {
  const tag = reader.u8();
  if (reader.failed || tag > STATE_DAMAGED) return undefined;
  if (tag !== STATE_DIGEST) return tag === STATE_RECENT ? "recent" : "damaged";
  const high = reader.u32();
  const low = reader.u32();
  return { high, low };
}

function writeTrade(writer: ByteWriter, trade: SyncRequest): void {
  writer.varint(trade.step);
  for (const { key, record } of trade.offers) {
    writeKey(writer, key);
    writer.blob(record);
  }
}

function readTrade(reader: ByteReader, id: number, gcEpoch: number): SyncRequest | undefined {
  const step = reader.varint();
  const offers: SyncOffer[] = [];
  while (reader.remaining > 0) {
    const key = readKey(reader);
    const record = readBytes(reader);
    if (reader.failed || offers.length === SYNC_KEYS_MAX) return undefined;
    offers.push({ key, record });
  }
  return offers.length === 0 ? undefined : { kind: "sync-request", id, gcEpoch, step, offers };
}

function writeTraded(writer: ByteWriter, traded: SyncResponse): void {
  writer.varint(traded.step);
  for (const { changed, record } of traded.results) {
    writer.u8(changed ? 1 : 0);
    writer.blob(record);
  }
}

function readTraded(reader: ByteReader, id: number): SyncResponse | undefined {
  const step = reader.varint();
  const results: SyncOfferResult[] = [];
  while (reader.remaining > 0) {
    const changed = reader.u8();
    const record = readBytes(reader);
    if (reader.failed || changed > 1 || results.length === SYNC_KEYS_MAX) return undefined;
    results.push({ changed: changed === 1, record });
  }
  return results.length === 0 ? undefined : { kind: "sync-response", id, step, results };
}

function writeBranches(writer: ByteWriter, branches: readonly number[]): void {
  let high = 0;
  let low = 0;
  for (const branch of branches) {
    if (branch < WORD_BITS) low |= 1 << branch;
    else high |= 1 << (branch - WORD_BITS);
  }
  writer.u32(high);
  writer.u32(low);
}

function readBranches(reader: ByteReader): readonly number[] {
  const high = reader.i32();
  const low = reader.i32();
  const branches: number[] = [];
  for (let branch = 0; branch < BRANCHES; branch++) {
    const word = branch < WORD_BITS ? low : high;
    if (((word >>> (branch % WORD_BITS)) & 1) === 1) branches.push(branch);
  }
  return branches;
}

function isRound(round: number, branches: readonly number[]): boolean {
  return (round === 1 || round === 2) && branches.length > 0;
}

function writeSums(writer: ByteWriter, sums: Uint32Array, count: number): void {
  assert(sums.length === count * 2, "{} sums, not {}", sums.length / 2, count);
  for (const half of sums) writer.u32(half);
}

/** Exactly so many, up to the end; memory is spent when they are there. */
function readSums(reader: ByteReader, count: number): Uint32Array | undefined {
  if (reader.failed || reader.remaining !== count * SUM_BYTES) return undefined;
  const sums = new Uint32Array(count * 2);
  for (let at = 0; at < sums.length; at++) sums[at] = reader.u32();
  return sums;
}
