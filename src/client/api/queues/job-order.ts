/** Starts the jobs of a tenant under a tenant limit. See docs/internals/queues.md#tenant-limits. */
import { callOf } from "../../../core/commands/command.ts";
import { inState } from "../../../core/commands/job-record.ts";
import { READ_RANGE_SIGNATURE, REMOVE_PARTS_SIGNATURE } from "../../../core/commands/signatures.ts";
import { TENANT_LIMIT_MAX } from "../../../core/model/buckets/catalogue.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import {
  entryItems,
  internalKey,
  orderEntryOf,
  putItem,
} from "../../../core/protocol/enqueue-items.ts";
import { sendCommand } from "../key-request.ts";
import type { JobStore, StoredJob } from "./job-store.ts";
import { asRead, deleteItem, newId } from "./job-writes.ts";

interface ListStart {
  /** The names of the entries that were read, and whose jobs have ended. */
  readonly ended: readonly string[];
  /** The jobs of the first other entries, up to the limit. */
  readonly heads: readonly StoredJob[];
  /** Whether the list has no other entry. */
  readonly isWholeList: boolean;
}

/** The entries that are read beyond the limit. Usually only one job has just ended. */
const EXTRA_ENTRIES = [1, 15, 127];
/** A job that is deleted as a plain key writes no trigger, so a worker looks again after this. */
const RECHECK_MS = 60_000;

/** Appends a ready job to the list of its tenant, where it waits for a place. */
export function joinList(jobs: JobStore, { key, record }: StoredJob): Promise<boolean> {
  const entryId = newId(jobs.clock);
  const change = { state: "waiting", entryId, isDelayed: undefined } as const;
  return jobs.step({ key, expected: asRead(record), change, others: entryItems(key, entryId) });
}

/**
 * Handles the trigger of a tenant: removes the entries of ended jobs from the start of its list,
 * and lets the first other jobs start. Rule Q7: A job stays among the first until it ends, because
 * entries are only appended, so its claim needs no further check.
 */
export async function advanceOrder(
  jobs: JobStore,
  trigger: StoredJob,
  start: (job: StoredJob) => Promise<boolean>,
): Promise<void> {
  const key = internalKey(trigger.key, "order");
  const { ended, heads, isWholeList } = await readStart(jobs, key);
  const waiting = heads.filter(({ record }) => record.state === "waiting");
  const { reachedMs } = jobs;
  const early = waiting.filter(({ record }) => record.isDelayed && record.at > reachedMs);
  // This worker has a place for one job. Any worker can take the others once they are ready.
  const steps: Promise<unknown>[] = waiting
    .filter((job) => !early.includes(job))
    .map(async (job, at) => {
      if (at === 0 && (await start(job))) return;
      await jobs.step({ key: job.key, expected: asRead(job.record), change: { state: "ready" } });
    });
  // These are left from when the queue was ordered. Now they must hold no place.
  for (const { key: own, record } of jobs.tenantLimit === 1 ? [] : early) {
    const change = { state: "delayed", entryId: undefined, isDelayed: undefined } as const;
    steps.push(jobs.step({ ...jobs.endOf(own, record, asRead(record)), change }));
  }
  const mayHaveMoreHeads = !isWholeList && heads.length < limitOf(jobs);
  // Rule Q8: The write of the trigger fails if a job has been added or has ended since it was read.
  if (heads.length > 0 && !mayHaveMoreHeads) {
    // Jobs without later entries hold up nobody, and the next enqueue writes the trigger.
    const lastMs = isWholeList ? Math.min(...heads.map(({ record }) => record.at)) : 0;
    const checksAt = Math.max(lastMs, jobs.nowMs) + RECHECK_MS;
    const wakesAt = Math.min(checksAt, ...early.map(({ record }) => record.at));
    const delayed = inState(trigger.record, "delayed", wakesAt);
    steps.push(jobs.write(trigger, [putItem(trigger.key, delayed)]));
  } else if (isWholeList) steps.push(jobs.write(trigger, [deleteItem(trigger.key)]));
  if (ended.length > 0) {
    const removal = callOf(REMOVE_PARTS_SIGNATURE, { dataType: "list", names: ended });
    steps.push(sendCommand({ ...jobs.access.bucket, key }, removal, {}));
  }
  // The caller must know whether the job has started, even if another write fails.
  await Promise.allSettled(steps);
  await Promise.all(steps);
}

/** A list outlasts the removal of its queue's limit until it is empty. */
function limitOf(jobs: JobStore): number {
  return jobs.tenantLimit ?? TENANT_LIMIT_MAX;
}

async function readStart(jobs: JobStore, key: Key, step = 0): Promise<ListStart> {
  const limit = limitOf(jobs);
  const count = limit + EXTRA_ENTRIES[step]!;
  const range = { by: "rank", start: 0, stop: count - 1 } as const;
  const query = callOf(READ_RANGE_SIGNATURE, { dataType: "list", range });
  const { parts } = await sendCommand({ ...jobs.access.bucket, key }, query, {});
  const entries = parts.map(([, value]) => orderEntryOf(key, value));
  const found = await Promise.all(entries.map((entry) => jobs.read(entry.key)));
  // Rule Q7: The entry of a successor stands for its key, whose current job must end first.
  const isLive = entries.map(({ entryId }, at) => {
    const record = found[at]?.record;
    return record?.entryId === entryId || record?.successor?.entryId === entryId;
  });
  const live = found.filter((_, at) => isLive[at]) as StoredJob[];
  const isAllRead = parts.length < count;
  if (live.length < limit && !isAllRead && step + 1 < EXTRA_ENTRIES.length) {
    return readStart(jobs, key, step + 1);
  }
  const ended = parts.filter((_, at) => !isLive[at]).map(([name]) => name);
  return { ended, heads: live.slice(0, limit), isWholeList: isAllRead && live.length <= limit };
}
