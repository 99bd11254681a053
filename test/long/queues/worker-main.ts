/**
 * A worker process of a run with faults. It takes its version, `old` or `new`, and the addresses of
 * the nodes. It prints a line for each failure that its workers report, and for each job that has
 * started when it should not have.
 */
import { connect } from "gramme/client";
import {
  handlerOf,
  OLD_CODEC,
  queuesOf,
  SHORT_LEASE_MS as leaseMs,
} from "../../support/queue-workload.ts";

const [version, ...addresses] = process.argv.slice(2);
const db = await connect(addresses);
const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());
// The test's end closes the pipe, even if it was killed.
process.stdin.resume().on("end", () => process.exit());

const workers = queuesOf(db, version === "old" ? OLD_CODEC : undefined).map((target) => {
  const handler = handlerOf(target, { leaseMs, clockErrorMs: 0, onWrong: console.log });
  const { signal } = stop;
  return target.queue.work(handler, { leaseMs, signal, onError: ({ type }) => console.log(type) });
});
await Promise.all(workers);
await db.close();
process.exit();
