/**
 * Distributes seeds over threads. A thread takes the next seed when it finishes one, so a
 * long run does not delay the others. Results arrive in no particular order.
 */
import { Worker } from "node:worker_threads";
import type { QueuePlan, SimPlan } from "./plan.ts";

export interface SeedRange {
  readonly from: number;
  readonly to: number;
}

export async function runSeeds<Result>(
  { from, to }: SeedRange,
  work: { readonly plan: SimPlan | QueuePlan; readonly jobs: number },
  onResult: (result: Result) => void,
): Promise<void> {
  let next = from;
  const runThread = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const thread = new Worker(new URL("./thread.js", import.meta.url), {
        workerData: work.plan,
      });
      const sendNext = (): void => {
        if (next <= to) thread.postMessage(next++);
        else void thread.terminate().then(() => resolve(), reject);
      };
      thread.on("message", (result: Result) => {
        onResult(result);
        sendNext();
      });
      thread.once("error", reject);
      sendNext();
    });
  const count = Math.min(work.jobs, to - from + 1);
  await Promise.all(Array.from({ length: count }, runThread));
}
