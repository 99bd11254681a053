/**
 * The parent process of `gramme start --processes`. It starts each process with the same command,
 * hands each connection to a shared port to the next process, and takes no part in requests.
 *
 * A node runs with all of its processes or not at all. When one exits, the others shut down, and
 * the node exits with the code of the first failure. If the supervisor is killed, `node:cluster`
 * ends the processes at once.
 */
import cluster from "node:cluster";
import { claimForProcesses } from "../../server/disk/directory/process-marker.ts";
import type { NodeLog } from "../../server/runtime/node-log.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { NODE_STOP_SIGNALS, waitForParentExit, waitForStopSignal } from "../shared/stop-signal.ts";
import { beginStopping } from "./process-output.ts";
import type { ResolvedConfig } from "./resolved-config.ts";
import { STARTING, type SupervisorMessage, type ProcessState } from "./supervisor-messages.ts";

/** When a node is removed, each process needs a moment to learn and store that by itself. */
const REMOVAL_GRACE_MS = 3_000;

export async function superviseProcesses(
  { resolved, process: own }: ResolvedConfig,
  log: NodeLog,
): Promise<void> {
  const { storage, processes: count } = resolved;
  if (storage !== undefined) claimForProcesses(storage.dir, count);
  cluster.schedulingPolicy = cluster.SCHED_RR;
  cluster.setupPrimary({ stdio: ["ignore", "inherit", "inherit", "ipc"] });
  const processes = Array.from({ length: count }, () => cluster.fork());
  const states: ProcessState[] = processes.map(() => STARTING);
  let isSignaled = false;
  let isStopping = false;
  let reloads = 0;
  let exitCode: number = EXIT.ok;
  const send = (message: SupervisorMessage, recipients = processes): void => {
    // A process that has just exited needs no message.
    for (const child of recipients) child.send(message, () => {});
  };
  const publish = (): void =>
    send({ kind: "group", processes: states, isSignaled, isStopping, reloads });
  // A terminal or systemd signals every process, and a second signal would kill a child.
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
  const exits = processes.map(async (child, index) => {
    child.on("message", (message: SupervisorMessage) => {
      if (message.kind === "scrape") return send(message);
      if (message.kind === "metrics") return send(message, [processes[message.to]!]);
      if (message.kind === "reload") return reload();
      if (message.kind === "signaled") return onSignal();
      if (message.kind === "prepared") return states[0]!.isLeaving ? stopSoon() : stop();
      if (message.kind === "state") states[index] = message;
      if (states[index]!.isDrained) stopSoon();
      publish();
    });
    const status = await new Promise<number | string>((resolve) => {
      child.once("exit", (code: number | null, signal) => resolve(code ?? signal));
      // `node:cluster` reports here that it could not start a process, or could not reach it.
      child.on("error", (error) => child.process.pid === undefined && resolve(error.message));
    });
    states[index] = { reasons: ["stopped"], isDrained: true };
    publish();
    if (status === EXIT.ok) return stopSoon();
    if (typeof status === "string") {
      const problem = `process ${index} has ended with ${status}`;
      log.onEvent({ kind: "node-failed", problem, remedy: "restart the node" });
    }
    exitCode ||= typeof status === "string" ? EXIT.unavailable : status;
    stop();
  });
  await Promise.all(exits);
  if (exitCode === EXIT.ok) log.onEvent({ kind: "stopped" });
  process.exitCode = exitCode;
}
