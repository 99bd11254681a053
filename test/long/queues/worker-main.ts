/**
 * A worker process of a run with faults. It takes the addresses of the nodes, and prints a line for
 * each failure that its workers report, and for each job that has started when it should not have.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "gramme/client";
import { completedKey, LEASE_MS, queuesOf } from "./workload.ts";

const db = await connect(process.argv.slice(2));
const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());
// The test's end closes the pipe, even if it was killed.
process.stdin.resume().on("end", () => process.exit());

const workers = queuesOf(db).map(({ queue, isOrdered, data }) =>
  queue.work(
    async (job) => {
      const { key, value, attempt } = job;
      const wrong = (problem: string): void => {
        console.log(`wrong ${queue.name} ${key.join("/")} ${problem}`);
      };
      const completed = completedKey(key[0]);
      if (value.number < 0) wrong("is of an aborted transaction");
      if (Date.now() < value.notBeforeMs) wrong(`is ${value.notBeforeMs - Date.now()} ms early`);
      if (isOrdered && (await data.valueList(completed).size()) < value.number) {
        wrong("has started before an earlier job has completed");
      }
      if (attempt === 1 && Math.random() < 0.01) throw new Error("a planned failure");
      // A few jobs need renewals of their lease.
      await sleep(Math.random() < 0.0005 ? LEASE_MS * 1.2 : Math.random() * 10);
      await job.complete(async (tx) => {
        tx.in(data).valueList(completed).push(value.number);
        // Faults should often hit a worker that has just seen its claim.
        await sleep(Math.random() * 40);
      });
    },
    { leaseMs: LEASE_MS, signal: stop.signal, onError: ({ type }) => console.log(type) },
  ),
);
await Promise.all(workers);
await db.close();
process.exit();
