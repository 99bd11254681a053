/** The queues and the buckets that the producers and the workers of a run with faults share. */
import { json, type LinearizableBucket, type Queue, type Store } from "gramme/client";

export interface TestJob {
  /** The number of the tenant's committed jobs before this one, or -1 in an aborted transaction. */
  readonly number: number;
  readonly notBeforeMs: number;
}

export type JobKey = [tenant: string, name: string];

export interface QueueUnderTest {
  readonly queue: Queue<TestJob, JobKey>;
  readonly isOrdered: boolean;
  /** It has a row for each committed job, and each tenant's list of the completed ones. */
  readonly data: LinearizableBucket<number, JobKey>;
}

/** A pause of a worker is longer. The other settings are the defaults. */
export const LEASE_MS = 5_000;

export function queuesOf(db: Store): readonly QueueUnderTest[] {
  return ["grouped", "sharded"].flatMap((place) =>
    [false, true].map((isOrdered) => {
      const opener = place === "grouped" ? db.group("jobs") : db;
      const name = isOrdered ? `${place}-ordered` : place;
      const queue = opener.queue(name, json<TestJob>(), { ordered: isOrdered }).withKeys<JobKey>();
      return { queue, isOrdered, data: opener.bucket(`${name}-data`, json<number>()).withKeys() };
    }),
  );
}

export function completedKey(tenant: string): JobKey {
  return [tenant, "completed"];
}
