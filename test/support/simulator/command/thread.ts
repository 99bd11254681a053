/** One thread of `pool.ts`. It runs one seed at a time and posts each result. */
import { parentPort, workerData } from "node:worker_threads";
import { checkedRun, injectBug, type QueuePlan, type SimPlan } from "./plan.ts";
import { checkedQueueRun } from "./queue-runs.ts";

const plan = workerData as SimPlan | QueuePlan;
if (plan.kinds !== "queues") injectBug(plan);
parentPort!.on("message", (seed: number) => {
  const result = plan.kinds === "queues" ? checkedQueueRun(seed, plan) : checkedRun(seed, plan);
  void Promise.resolve(result).then((ended) => parentPort!.postMessage(ended));
});
