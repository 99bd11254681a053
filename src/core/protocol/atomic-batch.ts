/**
 * The request and the response of an atomic batch: checks, and writes that take effect together if
 * all checks hold. Transactions, `update` and conditional writes are sent as such batches.
 *
 *     result          per item: existed u8 · context blob · hasVersion u8 · version u64 if set ·
 *                     token, or 0
 *       of a preview    version u64 · the reply of its query
 *     conflict        per failed check: index · version u64 · value count + 1, or 0 · value blobs
 *
 * The request's key is one of `batchKeysOf` (see `homeKeyOf`). A conflict is the context of a
 * CONFLICT. It is empty if the batch is still waiting for its turn.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import { bool } from "../codec/schema.ts";
import type { CommandCall } from "../commands/command.ts";
import {
  type KeyVersion,
  readOptionalVersion,
  readVersion,
  writeOptionalVersion,
  writeVersion,
} from "../model/crdt/key-version.ts";
import type { IndexSpan } from "../model/buckets/index-entry.ts";
import type { Key, KeyBounds } from "../model/keys/key.ts";
import { readBytes } from "../codec/field-codec.ts";
import type { CommitStep } from "./cross-partition.ts";

/** The limit on the items of a batch, and separately on its checks. */
export const ATOMIC_ITEMS_MAX = 1_000;

/** The longest time for which one run of a transaction can delay other transactions. */
export const TURN_MS_MAX = 1_000;
/** How long a batch waits for its turn. More would leave many batches of a dead client queued. */
export const TURN_WAIT_MS_MAX = 100;

export interface AtomicBatch {
  readonly checks: readonly AtomicCheck[];
  /** They run in order. Only mutations may share a key. */
  readonly items: readonly AtomicItem[];
  /** If set, nothing is written. The result answers this query as if the items had been. */
  readonly preview?: { readonly key: Key; readonly query: CommandCall } | undefined;
  /** If set, a conflict earns the batch's transaction a turn. A preview has none. */
  readonly turn?: TurnRequest | undefined;
  /**
   * If set, the batch has no items, and only takes the `turn` of a transaction across partitions in
   * one scope. Its conflict lists all checks. These are the keys that the transaction writes in
   * that scope, or else one that it writes in another. They decide whether the turn is shared.
   */
  readonly claim?: readonly Key[] | undefined;
  /** Set if the batch is a step of a transaction across partitions. Only nodes send those. */
  readonly step?: CommitStep | undefined;
  /** Set if the batch has a `turn`, and its success ends its transaction. */
  readonly progress?: TransactionProgress | undefined;
}

export interface TurnRequest {
  /** A random number that all batches of one transaction share. */
  readonly id: number;
  /** Whether an earlier batch has had a conflict. For a claim, whether one has had a turn. */
  readonly isRerun: boolean;
  /** The time since the client first sent this batch, which decides its place in the queues. */
  readonly waitedMs: number;
  /** How long other writes should wait for the transaction's next batch, if a check fails. */
  readonly turnMs: number;
}

/** See `transaction-progress.ts`. */
export interface TransactionProgress {
  /** How often the callback has run again after a conflict. */
  readonly reruns: number;
  /** Whether the transaction has no retry left. */
  readonly isLastRun: boolean;
  /** The time of the latest run of the callback, including its reads. */
  readonly callbackMs: number;
  /** The rest of the time from the call until the client has sent this batch. */
  readonly contentionMs: number;
}

/** Requires a key, a range of tuple keys, or the matches of an index to have a version. */
export interface AtomicCheck {
  /** The key, the prefix of the range, or any key of the index's bucket and partition. */
  readonly key: Key;
  /** The bounds of a range, as suffixes of `key`. */
  readonly bounds?: KeyBounds | undefined;
  readonly index?: IndexSpan | undefined;
  readonly version: KeyVersion;
}

/** The fields have the same meaning as in a request with this operation. */
export type AtomicItem =
  | (ItemFields & { readonly operation: "put" | "delete" })
  | (ItemFields & { readonly operation: "mutate"; readonly body: CommandCall });

interface ItemFields {
  readonly key: Key;
  /** A sealed causal context, or an empty array for none. */
  readonly context: Uint8Array;
  /** 0 selects the `ttlMs` of the request. */
  readonly ttlMs: number;
  readonly value: Uint8Array;
}

export interface AtomicItemResult {
  /** For a delete, whether the key had a value. */
  readonly existed: boolean;
  /** The sealed context, as a put or delete of the key returns it. */
  readonly context: Uint8Array;
  /** The version that the batch has written. Undefined if the key is a collection. */
  readonly version: KeyVersion | undefined;
  /** The fencing token of the key, if it is not that of the batch's receipt. */
  readonly token?: number | undefined;
}

export interface PreviewResult<Reply = unknown> {
  /** The version of the key without the items of the batch. */
  readonly version: KeyVersion;
  readonly reply: Reply;
}

export interface FailedCheck {
  /** The position of the check in its batch. */
  readonly index: number;
  /** The version that the coordinator has found instead. */
  readonly version: KeyVersion;
  /** The siblings, newest first. Undefined for a range, a collection, or values that do not fit. */
  readonly values: readonly Uint8Array[] | undefined;
}

export function commandItem(key: Key, body: CommandCall): AtomicItem {
  return { operation: "mutate", key, context: EMPTY_BYTES, ttlMs: 0, value: EMPTY_BYTES, body };
}

/** Returns all keys and range prefixes that the batch names, with repetitions. */
export function batchKeysOf({ checks, items, preview, claim }: AtomicBatch): Key[] {
  const keys: Key[] = [];
  for (const { key } of items) keys.push(key);
  if (preview !== undefined) keys.push(preview.key);
  for (const { key } of checks) keys.push(key);
  return claim === undefined ? keys : keys.concat(claim);
}

/** Returns the items that take effect if the batch succeeds. */
export function writtenItemsOf(batch: AtomicBatch): readonly AtomicItem[] {
  return batch.preview !== undefined ? [] : batch.items;
}

export function encodeAtomicResults(results: readonly AtomicItemResult[]): Uint8Array {
  const writer = new ByteWriter();
  for (const { existed, context, version, token = 0 } of results) {
    writer.u8(existed ? 1 : 0);
    writer.blob(context);
    writeOptionalVersion(writer, version);
    writer.varint(token);
  }
  return writer.finish();
}

/** Returns undefined if the bytes are malformed. The contexts are views. */
export function decodeAtomicResults(bytes: Uint8Array): readonly AtomicItemResult[] | undefined {
  const reader = new ByteReader(bytes);
  const results: AtomicItemResult[] = [];
  while (reader.remaining > 0 && !reader.failed) {
    const [existed, context] = [bool.read(reader), readBytes(reader)];
    const [version, token] = [readOptionalVersion(reader), reader.varint()];
    results.push({ existed, context, version, ...(token > 0 && { token }) });
  }
  return reader.finished ? results : undefined;
}

export function encodePreviewResult(
  { command }: CommandCall,
  { version, reply }: PreviewResult,
): Uint8Array {
  const writer = new ByteWriter();
  writeVersion(writer, version);
  command.reply.write(writer, reply);
  return writer.finish();
}

/** Returns undefined if the bytes are malformed. The values are views. */
export function decodePreviewResult<Reply>(
  { command }: CommandCall<Reply>,
  bytes: Uint8Array,
): PreviewResult<Reply> | undefined {
  const reader = new ByteReader(bytes);
  const result = { version: readVersion(reader), reply: command.reply.read(reader) };
  return reader.finished ? result : undefined;
}

export function encodeConflict(failedChecks: readonly FailedCheck[]): Uint8Array {
  const writer = new ByteWriter();
  for (const { index, version, values } of failedChecks) {
    writer.varint(index);
    writeVersion(writer, version);
    writer.varint(values === undefined ? 0 : values.length + 1);
    for (const value of values ?? []) writer.blob(value);
  }
  return writer.finish();
}

/** Returns undefined if the bytes are malformed. The values are views. */
export function decodeConflict(bytes: Uint8Array): readonly FailedCheck[] | undefined {
  const reader = new ByteReader(bytes);
  const failedChecks: FailedCheck[] = [];
  while (reader.remaining > 0 && !reader.failed) {
    const [index, version, count] = [reader.varint(), readVersion(reader), reader.varint() - 1];
    const values: Uint8Array[] = [];
    while (values.length < count && !reader.failed) values.push(reader.blob());
    failedChecks.push({ index, version, values: count < 0 ? undefined : values });
  }
  return reader.finished ? failedChecks : undefined;
}
