/**
 * `gramme start`: runs one node in the foreground. It prints two lines during startup:
 *
 *     listening n0 at 127.0.0.1:7400      the port accepts connections
 *     ready n0 at 127.0.0.1:7400 …        peers are connected; another node may now be stopped
 *
 * With `--join`, the node first waits until the cluster has added it as a member.
 *
 * The node shuts down on a signal, when it is removed from the cluster, or when its parent's IPC
 * channel closes (so that `gramme dev` leaves no orphans). In these cases open requests can finish
 * and the exit code is 0. After an error that leaves its state unknown, it exits immediately (fail
 * stop).
 *
 * With `--workers`, this process supervises one copy of itself per worker (see `supervisor.ts`).
 *
 * With `--statefulset`, a pod that is removed by a scale-down hands over its data first, and a
 * pod that restarts waits until the cluster can do without it.
 */
import { channel } from "node:diagnostics_channel";
import type { Command } from "commander";
import { runRedisProgram } from "../../gateway/redis/lazy-program-runner.ts";
import { workerId } from "../../core/model/ring/node-id.ts";
import { workerAddress } from "../../core/model/ring/node-layout.ts";
import { AnnouncedMember } from "../../overlay/announced-member.ts";
import type { NodeSettings } from "../../server/config/node-settings.ts";
import type { ProcessSettings } from "../../server/config/process-settings.ts";
import { drainHints } from "../../server/lifecycle/drain-hints.ts";
import {
  startNode,
  type RunningNode,
  type StartOptions,
  StartupAbortedError,
} from "../../server/lifecycle/start-node.ts";
import type { StatefulSetScaler } from "../../server/lifecycle/statefulset-scaler.ts";
import type { NodeEvent } from "../../server/runtime/events.ts";
import { DiskFailureError } from "../../server/runtime/host.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples } from "../shared/flags.ts";
import { redirectStderrTo, print, printStderr } from "../shared/output.ts";
import { waitForParentExit, waitForStopSignal } from "../shared/stop-signal.ts";
import { listenFailure, Gateways, warnPlaintextTokens } from "./gateways.ts";
import { NodeReporter, beginStopping, exitAfterFailure } from "./node-reporter.ts";
import { addStartFlags, readStartConfig, type ResolvedConfig } from "./resolved-config.ts";
import type { WorkerGroup } from "./worker-group.ts";
import { limitYoungGeneration } from "./young-generation.ts";

const WAITING_REPORT_INTERVAL_MS = 5_000;

export function defineStart(command: Command): void {
  addStartFlags(command);
  addExamples(command, [
    ["gramme start", "one durable node at 127.0.0.1:7400"],
    ["gramme start --data-dir /var/lib/gramme", "choose its data directory"],
    ["gramme start --workers 4", "use four cores, and ports 7400 to 7403"],
    ["gramme start --memory", "write no data to disk"],
    ["gramme start --id n0 --listen 0.0.0.0:7400 --allow-insecure --advertise db0:7400 \\", ""],
    ["  --peers n0=db0:7400,n1=db1:7400,n2=db2:7400", "one of three, on a trusted network"],
    ["gramme start --id n0 … --peers n0,n1,n2 --seeds db0,db1", "discover addresses via seeds"],
    ["gramme start --id n3 --advertise db3:7400 --join db0 …", "join an existing cluster"],
    ["gramme start --id $HOSTNAME … --bootstrap-expect 3 --seeds db", "same flags on all nodes"],
    ["gramme start … --peers n0=db0:7400@rack-a,n1=db1:7400@rack-b*2", "zones and weights"],
    ["gramme start … --peers e0=db0:7400@eu/a,…,u0=db3:7400@us/a,…", "regions and zones"],
    ["gramme start … --overlay db0:7500", "publish the layout to a Kademlia overlay"],
    ["gramme start … --http 127.0.0.1:7480", "serve data, probes and metrics"],
    ["gramme start … --redis 127.0.0.1:6379", "serve Redis clients"],
    ["gramme start … --grpc 127.0.0.1:7490", "serve gRPC clients"],
    ["gramme start … --set request.timeoutMs=500", "a setting that has no flag"],
    ["gramme start --config gramme.yaml", "read the settings from a file"],
  ]);
  command.action(async () => {
    try {
      await start(await readStartConfig(command));
    } finally {
      await closeParentChannel();
    }
  });
}

/** Listening for the end of the IPC channel keeps the process alive. */
async function closeParentChannel(): Promise<void> {
  if (!process.connected) return;
  // In a worker, `process.disconnect` would exit at once, with code 0.
  const { default: cluster } = await import("node:cluster");
  (cluster.worker ?? process).disconnect();
}

async function start(config: ResolvedConfig): Promise<void> {
  const { id, tls, tokens, listen } = config.node;
  const { workers, maxMemory, storage } = config.resolved;
  const gateways = new Gateways();
  let group: WorkerGroup | undefined;
  if (workers > 1) {
    const { default: cluster } = await import("node:cluster");
    if (cluster.isPrimary) {
      await createEventLog(config, 0);
      return (await import("./supervisor.ts")).superviseWorkers(config);
    }
    const { WorkerGroup: Group } = await import("./worker-group.ts");
    group = new Group(workers, () => gateways.metrics());
  }
  const worker = group?.index ?? 0;
  if (tokens !== undefined && (tls === undefined || tls.optional)) warnPlaintextTokens(listen);
  limitYoungGeneration(maxMemory / workers);
  const signaled = Promise.race([waitForStopSignal(), group?.stopped ?? waitForParentExit()]);
  const scaler = await createScaler(config);
  // The shutdown timeout does not apply to a handover or to the wait for a safe restart.
  const stop = signaled.then(() => scaler?.prepareToStop());
  void stop.then(() => beginStopping(id, config.process.shutdownTimeoutMs));
  const log = await createEventLog(config, worker);
  if (storage !== undefined && worker === 0 && !config.configured.has("dataDir")) {
    printStderr(`storing data in ${storage.dir}; choose another directory with --data-dir`);
  }
  try {
    scaler?.start();
    const all = { ...config.process, tls, redis: redisOfWorker(config.process, worker) };
    const groupMetrics = group?.metrics.bind(group);
    await gateways.open(id, all, config.resolved.config.valueBytesMax, { groupMetrics });
    await run(config.node, config.process.overlay, gateways, { stop, log, scaler, group });
  } finally {
    scaler?.stop();
    await gateways.close();
  }
}

/** Cluster clients route by key, so each worker has its own port, unless one is published. */
function redisOfWorker({ redis }: ProcessSettings, worker: number): ProcessSettings["redis"] {
  if (redis.cluster === undefined || redis.clusterPublished !== undefined) return redis;
  return { ...redis, cluster: workerAddress(redis.cluster, worker) };
}

interface RunDeps {
  readonly stop: Promise<void>;
  readonly log: (event: NodeEvent) => void;
  readonly scaler: StatefulSetScaler | undefined;
  readonly group: WorkerGroup | undefined;
}

/** The code is loaded only if it is enabled. */
async function createScaler(config: ResolvedConfig): Promise<StatefulSetScaler | undefined> {
  const { statefulset, serviceAccountDir } = config.process;
  if (statefulset === undefined) return undefined;
  const { StatefulSetScaler: Scaler } =
    await import("../../server/lifecycle/statefulset-scaler.ts");
  return new Scaler({ statefulset, serviceAccountDir, pod: config.node.id, log: printStderr });
}

async function run(
  settings: NodeSettings,
  overlay: readonly string[] | undefined,
  gateways: Gateways,
  { stop, log, scaler, group }: RunDeps,
): Promise<void> {
  const reporter = new NodeReporter(settings.id, group?.index);
  // The supervisor prints this line when all workers have stopped.
  const reportStopped = (): void => void (group === undefined && print(`stopped ${settings.id}`));
  const startup = new AbortController();
  void stop.then(() => startup.abort());
  // Unlike the log, this channel gives preloaded modules every event, complete and synchronously.
  const diagnostics = channel("gramme:event");
  const onEvent = (event: NodeEvent): void => {
    diagnostics.publish(event);
    gateways.onEvent(event);
    if (event.kind !== "request-finished") reporter.onEvent(event);
    log(event);
  };
  const node = await startOrAbort(settings, {
    onEvent,
    signal: startup.signal,
    worker: group,
    ...(scaler && { joinBlocker: () => scaler.joinBlocker }),
  });
  if (node === undefined) return reportStopped();
  try {
    await gateways.serve(node);
  } catch (error) {
    await node.stop();
    throw error;
  }
  scaler?.attach(node, () => void gateways.leave());
  group?.shareReadiness(() => node.readiness.ownReasons);
  void reporter.reportReady(node, startup.signal);
  const waiting = setInterval(
    () => reporter.reportWaiting(node.readiness.reasons),
    WAITING_REPORT_INTERVAL_MS,
  );
  node.host.onFatal((error) => exitAfterFailure(settings.id, error));
  const announced = overlay && (await AnnouncedMember.start(node, { seeds: overlay }));
  await Promise.race([stop, scaler?.needsRestart ?? reporter.removed]);
  clearInterval(waiting);
  await gateways.close();
  reporter.isStopping = true;
  await group?.drain();
  const undelivered = await drainHints(node.host, node.settings.limits.drainMs);
  if (undelivered > 0) {
    printStderr(`stopping with ${undelivered} undelivered hints`);
  }
  await (announced?.close() ?? node.stop());
  reportStopped();
  const layout = node.host.layout();
  if (layout.node(node.host.id) === undefined && layout.nodeNamed(settings.id) !== undefined) {
    throw new CommandError(
      EXIT.unavailable,
      `${settings.id} started as a member that was removed, but the cluster has added it again`,
      "start it again; without a data directory, use --join instead of --peers",
    );
  }
}

/** Returns undefined if the node was stopped while it waited for other nodes. */
async function startOrAbort(
  settings: NodeSettings,
  options: StartOptions,
): Promise<RunningNode | undefined> {
  try {
    return await startNode(settings, { ...options, runProgram: runRedisProgram });
  } catch (error) {
    if (error instanceof StartupAbortedError) return undefined;
    if (error instanceof DiskFailureError) {
      throw new CommandError(EXIT.storage, `${settings.id} has stopped: ${error.message}`);
    }
    const listen = workerAddress(settings.listen, options.worker?.index ?? 0);
    throw listenFailure(error, "--listen", listen);
  }
}

/** Returns the event listener that writes the JSON log. The logger is loaded only if enabled. */
async function createEventLog(
  config: ResolvedConfig,
  worker: number,
): Promise<(event: NodeEvent) => void> {
  const { level, slowMs } = config.process.log;
  if (level === undefined && !config.configured.has("log.slowMs")) return () => {};
  const { EventLog, stderrLogger } = await import("../../server/telemetry/event-log.ts");
  const logger = stderrLogger(workerId(config.node.id, worker), level ?? "info");
  redirectStderrTo(logger);
  const events = new EventLog(logger, slowMs);
  return (event) => events.onEvent(event);
}
