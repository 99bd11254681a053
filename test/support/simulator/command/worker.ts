/** The worker thread of `sim-pool.ts`. It runs one seed at a time and posts each result. */
import { parentPort, workerData } from "node:worker_threads";
import { checkedRun, injectBug, type SimPlan } from "./plan.ts";

const plan = workerData as SimPlan;
injectBug(plan);
parentPort!.on("message", (seed: number) => parentPort!.postMessage(checkedRun(seed, plan)));
