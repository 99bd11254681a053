/** Writes records of a queue that its API could produce only after a long time or many faults. */
import type { Store } from "gramme";
import { stepItems } from "#src/client/api/queues/job-writes.ts";
import type { TransactionAttempt } from "#src/client/api/transaction-attempt.ts";
import { toFullKey, type UserKey } from "#src/client/request/user-key.ts";
import type { JobRecord } from "#src/core/commands/job-record.ts";

/** Enqueues a job for each key, and sets these fields of it in the same transaction. */
export function storeJobs(
  db: Store,
  name: string,
  jobs: readonly (readonly [UserKey, Partial<JobRecord>])[],
): Promise<void> {
  return db.transaction((tx) => {
    const [queue, attempt] = [
      tx.in(db.queue(name)),
      tx.in({ "~join": (own: TransactionAttempt) => own }),
    ];
    for (const [key, change] of jobs) {
      queue.enqueue(key, null);
      attempt.append(async () =>
        stepItems({ key: toFullKey(name, key), expected: {}, change }, true),
      );
    }
  });
}
