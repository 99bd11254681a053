/**
 * The writes of an enqueue. A client sends them, and a node recognizes them for the grant
 * `enqueue`. See docs/internals/queues.md.
 */
import { ByteWriter, bytesEqual } from "../base/bytes.ts";
import { hash32OfString } from "../base/hashes/hash.ts";
import { binaryToBytes, bytesToBinary, utf8Encode } from "../base/utf8.ts";
import { callOf, type CommandCall } from "../commands/command.ts";
import {
  inState,
  isInternalKey,
  type JobRecord,
  RESERVED,
  tenantOf,
} from "../commands/job-record.ts";
import {
  ENQUEUE_SIGNATURE,
  type NewJob,
  REPLACE_SIGNATURE,
  RPUSH_SIGNATURE,
} from "../commands/signatures.ts";
import { bucketOf, type Key, kindOf, userKeyOf } from "../model/keys/key.ts";
import { encodePart } from "../model/keys/tuple.ts";
import { type AtomicItem, commandItem } from "./atomic-batch.ts";

type InternalName = "order" | "trigger" | "schedule";

/** The length of the ID of a job, of a claim, and of an entry in a tenant's list. */
export const ID_LENGTH = 20;
/** This leaves room for the dead letter of a job, and for the internal keys of its tenant. */
export const JOB_KEY_BYTES_MAX = 1_000;

export function internalKey(key: Key, name: InternalName): Key {
  return (tenantOf(key) + RESERVED + encodePart(name)) as Key;
}

export function putItem(key: Key, record: JobRecord, ttlMs: number = Infinity): AtomicItem {
  const value = utf8Encode(JSON.stringify(record));
  return commandItem(key, callOf(REPLACE_SIGNATURE, { value, ttlMs }));
}

/**
 * Returns the writes of an enqueue. If the job is merged into another one, its entry in the list
 * may match no job, and a worker removes it.
 */
export function addItems(key: Key, job: Omit<NewJob, "tenant">): AtomicItem[] {
  const add = commandItem(key, callOf(ENQUEUE_SIGNATURE, { ...job, tenant: tenantHashOf(key) }));
  return job.entryId === undefined ? [add] : [add, ...entryItems(key, job.entryId)];
}

/** Returns the writes that append a job to the list of its tenant. */
export function entryItems(key: Key, entryId: string): AtomicItem[] {
  const entry = binaryToBytes(entryId + key.slice(tenantOf(key).length));
  const append = commandItem(internalKey(key, "order"), callOf(RPUSH_SIGNATURE, [entry]));
  return [append, triggerItem(key)];
}

/** Decodes an entry of the list that has this key. */
export function orderEntryOf(list: Key, entry: Uint8Array): { entryId: string; key: Key } {
  const text = bytesToBinary(entry);
  return {
    entryId: text.slice(0, ID_LENGTH),
    key: (tenantOf(list) + text.slice(ID_LENGTH)) as Key,
  };
}

/** Rule Q8: This write must go with every new entry of a tenant's list, and every freed place. */
export function triggerItem(key: Key): AtomicItem {
  return putItem(internalKey(key, "trigger"), inState({ tenant: tenantHashOf(key) }, "ready", 0));
}

export function tenantHashOf(key: Key): number | undefined {
  if (kindOf(key) !== "tuple") return undefined;
  return hash32OfString(tenantOf(key).slice(bucketOf(key).length), 0) >>> 0;
}

/**
 * Returns how many items, from this position, are exactly the writes of one enqueue, or 0. A part
 * of them could leave a job that never runs, into which the later enqueues of its key would merge.
 */
export function enqueueLengthAt(items: readonly AtomicItem[], at: number): number {
  const first = items[at]!;
  if (first.operation !== "mutate" || first.body.command.name !== ENQUEUE_SIGNATURE.name) return 0;
  const job = first.body.input as NewJob;
  if (isInternalKey(first.key) || (job.entryId?.length ?? ID_LENGTH) !== ID_LENGTH) return 0;
  if (userKeyOf(first.key).length > JOB_KEY_BYTES_MAX) return 0;
  const expected = addItems(first.key, job);
  const isExact = expected.every((item, offset) => isSameCommand(item, items[at + offset]));
  return isExact ? expected.length : 0;
}

function isSameCommand(expected: AtomicItem, item: AtomicItem | undefined): boolean {
  if (expected.operation !== "mutate" || item?.operation !== "mutate") return false;
  return (
    item.key === expected.key &&
    item.ttlMs === 0 &&
    item.body.command.name === expected.body.command.name &&
    bytesEqual(encodeInput(item.body), encodeInput(expected.body))
  );
}

function encodeInput({ command, input }: CommandCall): Uint8Array {
  const writer = new ByteWriter();
  command.input.write(writer, input);
  return writer.finish();
}
