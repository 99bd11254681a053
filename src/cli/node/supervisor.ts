/**
 * The parent process of `gramme start --workers`. It runs the same command once per worker, hands
 * each connection to a shared port to the next worker, and takes no part in requests.
 *
 * A node runs with all of its workers or not at all. When one exits, the others shut down, and the
 * node exits with the code of the first failure. If the supervisor is killed, `node:cluster` ends
 * the workers at once.
 */
import cluster from "node:cluster";
import { claimForWorkers } from "../../server/disk/directory/worker-marker.ts";
import type { NodeLog } from "../../server/runtime/node-log.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { NODE_STOP_SIGNALS, waitForParentExit, waitForStopSignal } from "../shared/stop-signal.ts";
import { beginStopping } from "./process-output.ts";
import type { ResolvedConfig } from "./resolved-config.ts";
import { STARTING, type WorkerMessage, type WorkerState } from "./worker-messages.ts";

/** When a node is removed, each worker needs a moment to learn and store that by itself. */
const REMOVAL_GRACE_MS = 3_000;

export async function superviseWorkers(
  { resolved, process: own }: ResolvedConfig,
  log: NodeLog,
): Promise<void> {
  const { storage, workers: count } = resolved;
  if (storage !== undefined) claimForWorkers(storage.dir, count);
  cluster.schedulingPolicy = cluster.SCHED_RR;
  cluster.setupPrimary({ stdio: ["ignore", "inherit", "inherit", "ipc"] });
  const workers = Array.from({ length: count }, () => cluster.fork());
  const states: WorkerState[] = workers.map(() => STARTING);
  let isSignaled = false;
  let isStopping = false;
  let reloads = 0;
  let exitCode: number = EXIT.ok;
  const send = (message: WorkerMessage, recipients = workers): void => {
    // A worker that has just exited needs no message.
    for (const worker of recipients) worker.send(message, () => {});
  };
  const publish = (): void =>
    send({ kind: "group", workers: states, isSignaled, isStopping, reloads });
  // A terminal or systemd signals every process, and a second signal would kill a worker.
  const stop = (): void => {
    if (!isStopping) beginStopping(log, own.shutdownTimeoutMs);
    isStopping = true;
    publish();
  };
  const stopSoon = (): void => void setTimeout(stop, REMOVAL_GRACE_MS).unref();
  const onSignal = (): void => {
    isSignaled = true;
    // A pod may first have to hand over its data, or wait until the cluster can do without it.
    if (own.statefulset === undefined) stop();
    else publish();
  };
  const reload = (): void => {
    reloads++;
    publish();
  };
  void Promise.race([waitForStopSignal(NODE_STOP_SIGNALS), waitForParentExit()]).then(onSignal);
  process.on("SIGHUP", reload);
  const exits = workers.map(async (worker, index) => {
    worker.on("message", (message: WorkerMessage) => {
      if (message.kind === "scrape") return send(message);
      if (message.kind === "metrics") return send(message, [workers[message.to]!]);
      if (message.kind === "reload") return reload();
      if (message.kind === "signaled") return onSignal();
      if (message.kind === "prepared") return states[0]!.isLeaving ? stopSoon() : stop();
      if (message.kind === "state") states[index] = message;
      if (states[index]!.isDrained) stopSoon();
      publish();
    });
    const status = await new Promise<number | string>((resolve) => {
      worker.once("exit", (code: number | null, signal) => resolve(code ?? signal));
      // `node:cluster` reports here that it could not start a worker, or could not reach it.
      worker.on("error", (error) => worker.process.pid === undefined && resolve(error.message));
    });
    states[index] = { reasons: ["stopped"], isDrained: true };
    publish();
    if (status === EXIT.ok) return stopSoon();
    if (typeof status === "string") {
      const problem = `worker ${index} has ended with ${status}`;
      log.onEvent({ kind: "node-failed", problem, remedy: "restart the node" });
    }
    exitCode ||= typeof status === "string" ? EXIT.unavailable : status;
    stop();
  });
  await Promise.all(exits);
  if (exitCode === EXIT.ok) log.onEvent({ kind: "stopped" });
  process.exitCode = exitCode;
}
