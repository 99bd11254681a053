/** Finds and starts the next ordered job of a tenant. See docs/internals/queues.md#order. */
import { callOf } from "../../../core/commands/command.ts";
import { READ_RANGE_SIGNATURE, REMOVE_PARTS_SIGNATURE } from "../../../core/commands/signatures.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { commandItem } from "../../../core/protocol/atomic-batch.ts";
import { sendCommand } from "../key-request.ts";
import { deleteItem, inState, internalKey, orderEntryOf, putItem } from "./job-record.ts";
import type { JobStore, StoredJob } from "./job-store.ts";

interface ListStart {
  /** The names of the first entries, whose jobs have ended. */
  readonly ended: readonly string[];
  /** The job of the next entry. It is undefined if the entries that were read have none. */
  readonly head: StoredJob | undefined;
  /** Whether the list has no entry after those of `ended` and `head`. */
  readonly isWholeList: boolean;
}

/** Usually the first entry is that of the job which has just ended, and the second is the head. */
const READ_ENTRIES = [2, 16, 128];
/** A head that is deleted as a plain key writes no trigger, so a worker looks again after this. */
const RECHECK_MS = 60_000;

/**
 * Handles the trigger of a tenant: removes the entries of ended jobs from the start of its list,
 * and starts the first other job. That job stays the first until it ends, because entries are only
 * appended, so its claim needs no further check.
 */
export async function advanceOrder(
  jobs: JobStore,
  trigger: StoredJob,
  start: (job: StoredJob) => Promise<boolean>,
): Promise<void> {
  const key = internalKey(trigger.key, "order");
  const { ended, head, isWholeList } = await readStart(jobs, key);
  const steps: Promise<unknown>[] = [];
  // The write of the trigger fails if a job has been added or has ended since it was read.
  if (head !== undefined) {
    const { state, at, isDelayed = false } = head.record;
    const isWaiting = state === "waiting";
    // The lease is read after the jobs, so it includes the claim of each one that has ended.
    const lease = isWaiting ? await jobs.read(internalKey(key, "lease")) : undefined;
    const startsAt = Math.max(isDelayed ? at : 0, lease?.record.at ?? 0);
    const isEarly = isWaiting && startsAt > jobs.reachedMs;
    // A head without later entries holds up nobody, and the next enqueue writes the trigger.
    const checksAt = Math.max(isWholeList ? at : 0, jobs.nowMs) + RECHECK_MS;
    const wakesAt = Math.min(isEarly ? startsAt : Infinity, checksAt);
    steps.push(jobs.write(trigger, [putItem(trigger.key, inState(key, {}, "delayed", wakesAt))]));
    if (isWaiting && !isEarly) steps.push(start(head));
  } else if (isWholeList) steps.push(jobs.write(trigger, [deleteItem(trigger.key)]));
  if (ended.length > 0) {
    const removal = callOf(REMOVE_PARTS_SIGNATURE, { dataType: "list", names: ended });
    steps.push(jobs.write(undefined, [commandItem(key, removal)]));
  }
  // The caller must know whether the job has started, even if another write fails.
  await Promise.allSettled(steps);
  await Promise.all(steps);
}

async function readStart(jobs: JobStore, key: Key, step = 0): Promise<ListStart> {
  const limit = READ_ENTRIES[step]!;
  const range = { by: "rank", start: 0, stop: limit - 1 } as const;
  const query = callOf(READ_RANGE_SIGNATURE, { dataType: "list", range });
  const { parts } = await sendCommand({ ...jobs.access.bucket, key }, query, {});
  const entries = parts.map(([, value]) => orderEntryOf(key, value));
  const found = await Promise.all(entries.map((entry) => jobs.read(entry.key)));
  const at = found.findIndex((job, each) => {
    return job?.record.entryId === entries[each]!.entryId && job.record.state !== "dead";
  });
  const isWholeList = parts.length < limit;
  if (at < 0 && !isWholeList && step + 1 < READ_ENTRIES.length) {
    return readStart(jobs, key, step + 1);
  }
  const ended = parts.slice(0, at < 0 ? Infinity : at).map(([name]) => name);
  return { ended, head: found[at], isWholeList: isWholeList && ended.length + 1 >= parts.length };
}
