/**
 * Enqueues each change once. The transaction that adds the jobs of a slot also reads and writes
 * these keys of the queue's bucket. See docs/internals/journal.md#handlers.
 *
 *     [TAG, "~gramme", "position", GENERATION]           the last [sequence, index] of the slot
 *     [TENANT, "~gramme", "read", GENERATION, DIGEST]    the enqueued snapshot reads of one key
 *
 * A position never expires, because the retention of the journal can be raised at any time. There
 * is one per slot and not per tenant, so that their number is bounded.
 */
import { RESERVED_PART } from "../../../core/commands/job-record.ts";
import { partPath } from "../../../core/model/crdt/data-type.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { clockOf } from "../../request/call.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { json } from "../../request/json-codec.ts";
import { mapConcurrent } from "../../request/map-concurrent.ts";
import { toFullKey, type TupleKey } from "../../request/user-key.ts";
import type { BucketAccess } from "../buckets/bucket-access.ts";
import type { EncodedChange, SnapshotRead } from "../change.ts";
import type { Lease } from "./consumer-lease.ts";
import { newId } from "../queues/job-writes.ts";
import type { Queue } from "../queues/queue.ts";
import { startTransaction } from "../run-transaction.ts";
import type { TransactionAttempt } from "../transaction-attempt.ts";
import { digestOf, type FedChange, jobPartsOf, slotTagOf, storedOf } from "./change-job.ts";

/** Where the changes of one batch go. */
export interface Destination {
  readonly access: BucketAccess<unknown>;
  readonly queue: Queue<unknown>;
  readonly lease: Lease;
  readonly readTtlMs: number;
}

interface Pending extends FedChange {
  readonly parts: TupleKey;
}

const CHANGES_PER_TRANSACTION = 64;
const CONCURRENT_SLOTS = 32;
const MARKER = json<readonly unknown[]>();

/** It is safe to repeat this after any failure, and while another owner does the same. */
export async function enqueueOnce(to: Destination, changes: readonly FedChange[]): Promise<void> {
  const slots = new Map<string, Pending[]>();
  for (const change of changes) {
    const tag = slotTagOf(change.encoded.key);
    if (!slots.has(tag)) slots.set(tag, []);
    slots.get(tag)!.push({ ...change, parts: jobPartsOf(change.encoded.key) });
  }
  const enqueueAll = async (all: readonly Pending[]): Promise<void> => {
    for (let at = 0; at < all.length; at += CHANGES_PER_TRANSACTION) {
      await enqueueChunk(to, all.slice(at, at + CHANGES_PER_TRANSACTION), true);
    }
  };
  await mapConcurrent([...slots.values()], enqueueAll, CONCURRENT_SLOTS);
}

/** Only the nodes know their size limit, so a chunk that they refuse is halved. */
async function enqueueChunk(to: Destination, chunk: Pending[], withValues: boolean): Promise<void> {
  try {
    const body = (attempt: TransactionAttempt) => addJobs(to, attempt, chunk, withValues);
    await startTransaction(to.access, (attempt) => attempt, body, undefined);
  } catch (error) {
    if (!GrammeError.is(error, "VALUE_TOO_LARGE") || !withValues) throw error;
    if (chunk.length === 1) return enqueueChunk(to, chunk, false);
    await enqueueChunk(to, chunk.slice(0, chunk.length >> 1), true);
    await enqueueChunk(to, chunk.slice(chunk.length >> 1), true);
  }
}

async function addJobs(
  { access, queue, lease, readTtlMs }: Destination,
  attempt: TransactionAttempt,
  chunk: readonly Pending[],
  withValues: boolean,
): Promise<void> {
  const keyOf = (first: TupleKey[number], name: string, ...rest: string[]): Key =>
    toFullKey(queue.name, [first, RESERVED_PART, name, lease.generation, ...rest]);
  const get = async (key: Key): Promise<readonly unknown[]> => {
    const [stored] = await attempt.values(key);
    return stored === undefined ? [] : MARKER.decode(stored);
  };
  const positionKey = keyOf(slotTagOf(chunk[0]!.encoded.key), "position");
  const readKeys = chunk.map(({ parts, encoded }) =>
    keyOf(parts[0]!, "read", digestOf(encoded.key)),
  );
  const [last] = await Promise.all([positionKey, ...readKeys].map(get));
  const [sequence = -1, index = 0] = last as readonly number[];
  // An owner that has paused for long may find that the markers have expired.
  if (!lease.isValid) {
    throw new GrammeError("UNAVAILABLE", "the consumer's lease has lapsed", { retryable: true });
  }
  const jobs = queue["~join"](attempt);
  for (const [at, { parts, ...change }] of chunk.entries()) {
    const { position, encoded: whole } = change;
    // A slot has a position only once some owner has enqueued the whole snapshot.
    if (position === undefined && sequence >= 0) return;
    if (position && (position.sequence - sequence || position.index - index) <= 0) continue;
    const reads = (await get(readKeys[at]!)) as readonly SnapshotRead[];
    const encoded = withoutIncluded(whole, reads, position?.sequence ?? -1);
    if (encoded === undefined) continue;
    const id = newId(clockOf(access.scope));
    jobs.enqueue([...parts, id], storedOf({ ...change, encoded }, withValues));
    const marker = position ? [position.sequence, position.index] : [...reads, whole.read];
    if (position) attempt.put(positionKey, MARKER.encode(marker), undefined);
    else attempt.put(readKeys[at]!, MARKER.encode(marker), readTtlMs);
  }
}

/**
 * Returns the part of a commit that the reads have not included, or undefined if that is nothing.
 * With the sequence -1, it returns the part of a later snapshot that no read has covered.
 */
function withoutIncluded(
  change: EncodedChange,
  all: readonly SnapshotRead[],
  sequence: number,
): EncodedChange | undefined {
  const { after: start = "" } = change.read ?? {};
  const reads = all.filter(({ upTo }) => upTo === undefined || upTo > start);
  const isIncluded = (path: string): boolean => {
    const first = reads.find(({ after, upTo = path }) => {
      return (after === undefined || path > after) && path <= upTo;
    });
    return first !== undefined && sequence <= first.readAt;
  };
  // The first page of a collection also shows its expiry, and that the key has no value.
  if (change.kind !== "collection" || change.parts.size === 0) {
    return isIncluded("") ? undefined : change;
  }
  const parts = [...change.parts].filter(([name]) => !isIncluded(partPath(change.dataType, name)));
  if (parts.length === change.parts.size) return change;
  return parts.length === 0 ? undefined : { ...change, parts: new Map(parts) };
}
