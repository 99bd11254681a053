/**
 * `gramme start`: runs one node in the foreground. Its log has two lines that mark the startup:
 *
 *     listening      the port accepts connections
 *     ready          peers are connected; another node may now be stopped
 *
 * With `--join`, the node first waits until the cluster has added it as a member.
 *
 * The node shuts down on a signal, when an operator removes it, or when its parent's IPC
 * channel closes (so that `gramme dev` leaves no orphans). In these cases open requests can finish
 * and the exit code is 0. After an error that leaves its state unknown, it exits immediately (fail
 * stop).
 *
 * A node that the cluster has replaced while it was away starts again in the same process, as a new
 * member.
 *
 * On SIGHUP, it reloads its settings (see `settings-reloader.ts`).
 *
 * With `--processes`, this process supervises several copies of itself (see `supervisor.ts`).
 *
 * With `--statefulset`, a pod that is removed by a scale-down hands over its data first, and a
 * pod that restarts waits until the cluster can do without it.
 */
import { channel } from "node:diagnostics_channel";
import type { Command } from "commander";
import { refillMarkOf } from "../../core/cluster/rebalance/transfers/refill.ts";
import { runRedisProgram } from "../../gateway/redis/lazy-program-runner.ts";
import { joinsAgain } from "../../core/cluster/startup/join.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { isOtherNode, memberIdOf } from "../../core/model/node-id.ts";
import { processAddress } from "../../core/model/ring/node-layout.ts";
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
import type { NodeLog } from "../../server/runtime/node-log.ts";
import { addExamples } from "../shared/flags.ts";
import { NODE_STOP_SIGNALS, waitForParentExit, waitForStopSignal } from "../shared/stop-signal.ts";
import { listenFailure, Gateways, reportUnencryptedTokens } from "./gateways.ts";
import { applyHeapPolicy } from "./heap-policy.ts";
import {
  beginStopping,
  exitAfterFailure,
  logFailure,
  notifySystemd,
  startNodeLog,
} from "./process-output.ts";
import { addStartFlags, readStartConfig, type ResolvedConfig } from "./resolved-config.ts";
import { SettingsReloader } from "./settings-reloader.ts";
import type { ProcessGroup } from "./process-group.ts";

const WAITING_REPORT_INTERVAL_MS = 4_000;

export function defineStart(command: Command): void {
  addStartFlags(command);
  addExamples(command, [
    ["gramme start", "one durable node at 127.0.0.1:7400"],
    ["gramme start --config gramme.yaml", "read the settings from a file"],
    ["gramme start --redis 127.0.0.1:6379", "also serve Redis clients"],
    ["gramme start --id n0 … --peers n0=db0:7400,n1=db1:7400", "create a cluster"],
    ["gramme start --id n2 … --join db0", "join an existing cluster"],
    ["gramme start … --peers e0=db0:7400@eu/a,…,u0=db3:7400@us/a,…", "regions and zones"],
    ["gramme start … --http 127.0.0.1:7480", "serve data, probes and metrics"],
  ]);
  command.action(async () => {
    try {
      const config = await readStartConfig(command);
      const id = memberIdOf(config.node.id, await ownIndex(config));
      const log = startNodeLog(id, config.process.log);
      const reloader = new SettingsReloader(command, config, log);
      await start(config, log, reloader).catch((error: unknown) => logFailure(log, error));
    } finally {
      await closeParentChannel();
    }
  });
}

/** Listening for the end of the IPC channel keeps the process alive. */
async function closeParentChannel(): Promise<void> {
  if (!process.connected) return;
  // In a child process, `process.disconnect` would exit at once, with code 0.
  const { default: cluster } = await import("node:cluster");
  (cluster.worker ?? process).disconnect!();
}

/** The supervisor logs under the node's name, like process 0. */
async function ownIndex({ resolved }: ResolvedConfig): Promise<number> {
  if (resolved.processes === 1) return 0;
  const { default: cluster } = await import("node:cluster");
  return (cluster.worker?.id ?? 1) - 1;
}

async function start(
  config: ResolvedConfig,
  log: NodeLog,
  reloader: SettingsReloader,
): Promise<void> {
  const { tls } = config.node;
  const { processes, maxMemory, storage } = config.resolved;
  let gateways = new Gateways(log);
  let group: ProcessGroup | undefined;
  if (processes > 1) {
    const { default: cluster } = await import("node:cluster");
    if (cluster.isPrimary) return (await import("./supervisor.ts")).superviseProcesses(config, log);
    const { ProcessGroup: Group } = await import("./process-group.ts");
    group = new Group(
      processes,
      () => gateways.metrics(),
      () => reloader.reload(),
    );
    void group.leaving.then(() => gateways.leave());
  }
  process.on("SIGHUP", () => (group === undefined ? reloader.reload() : group.requestReload()));
  const index = group?.index ?? 0;
  reportUnencryptedTokens(log, config.process, config.node);
  applyHeapPolicy(maxMemory / processes);
  const signal = waitForStopSignal(NODE_STOP_SIGNALS);
  // Process 0 acts for its pod.
  const scaler = index === 0 ? await createScaler(config, log) : undefined;
  let running: RunningNode | undefined;
  const onStarted = (node: RunningNode): void => void (running = node);
  const prepare = scaler?.prepareToStop.bind(scaler);
  // The shutdown timeout does not apply to a handover or to the wait for a safe restart.
  const stop =
    group?.waitForStop(signal, prepare) ??
    Promise.race([signal, waitForParentExit()]).then(prepare ?? (() => running?.leave?.()));
  void stop.then(() => {
    log.onEvent({ kind: "stopping" });
    beginStopping(log, config.process.shutdownTimeoutMs);
  });
  if (storage !== undefined && index === 0 && !config.configured.has("dataDir")) {
    log.onEvent({ kind: "default-directory-used", path: storage.dir });
  }
  try {
    scaler?.start();
    const all = { ...config.process, tls, redis: redisOfProcess(config.process, index) };
    const groupMetrics = group?.metrics.bind(group);
    for (let removedIn: Layout | undefined; ; gateways = new Gateways(log)) {
      await gateways.open(all, config.resolved.config.valueBytesMax, { groupMetrics });
      removedIn = await run(config, gateways, {
        stop,
        log,
        scaler,
        group,
        reloader,
        onStarted,
        removedIn,
      });
      if (removedIn === undefined) break;
    }
  } finally {
    scaler?.stop();
    await gateways.close();
  }
}

/** Cluster clients route by key, so each process has its own port, unless one is published. */
function redisOfProcess({ redis }: ProcessSettings, index: number): ProcessSettings["redis"] {
  if (redis.cluster === undefined || redis.clusterPublished !== undefined) return redis;
  return { ...redis, cluster: processAddress(redis.cluster, index) };
}

interface RunDeps {
  readonly stop: Promise<void>;
  readonly log: NodeLog;
  readonly scaler: StatefulSetScaler | undefined;
  readonly group: ProcessGroup | undefined;
  readonly reloader: SettingsReloader;
  readonly onStarted: (node: RunningNode) => void;
  readonly removedIn: Layout | undefined;
}

/** The code is loaded only if it is enabled. */
async function createScaler(
  config: ResolvedConfig,
  log: NodeLog,
): Promise<StatefulSetScaler | undefined> {
  const { statefulset, serviceAccountDir } = config.process;
  if (statefulset === undefined) return undefined;
  const { StatefulSetScaler: Scaler } =
    await import("../../server/lifecycle/statefulset-scaler.ts");
  return new Scaler({
    statefulset,
    serviceAccountDir,
    pod: config.node.id,
    log: (message, level) =>
      log.onEvent({ kind: "statefulset-reported", level: level ?? "info", message }),
  });
}

/** Returns the layout that has removed the node, if it must start again. */
async function run(
  { node: settings, process: { statefulset } }: ResolvedConfig,
  gateways: Gateways,
  { stop, log, scaler, group, reloader, onStarted, removedIn }: RunDeps,
): Promise<Layout | undefined> {
  const reportStopped = (): undefined => {
    log.flush();
    // The supervisor logs this when all processes have stopped.
    if (group === undefined) log.onEvent({ kind: "stopped" });
  };
  let onRemoved = (): void => {};
  const removed = new Promise<void>((resolve) => (onRemoved = resolve));
  const startup = new AbortController();
  void stop.then(() => startup.abort());
  // Unlike the log, this channel gives preloaded modules every event, complete and synchronously.
  const diagnostics = channel("gramme:event");
  const onEvent = (event: NodeEvent): void => {
    diagnostics.publish(event);
    gateways.onEvent(event);
    if (event.kind === "removed") onRemoved();
  };
  const node = await startOrAbort(settings, {
    log,
    onEvent,
    signal: startup.signal,
    place: group,
    removedIn,
    ...(scaler && { joinBlocker: () => scaler.joinBlocker }),
  });
  if (node === undefined) return reportStopped();
  onStarted(node);
  reloader.attach(node);
  try {
    await gateways.serve(node);
  } catch (error) {
    await node.stop();
    throw error;
  }
  scaler?.attach(node, () => (group === undefined ? void gateways.leave() : group.leave()));
  group?.shareReadiness(() => node.readiness.ownReasons);
  if ((group?.index ?? 0) === 0) void reportReadiness(node, log, startup.signal);
  node.host.onFatal((error) => exitAfterFailure(log, error));
  // A pod that was removed stays idle until its scaler, which process 0 has, ends it.
  await Promise.race([stop, statefulset === undefined ? removed : (scaler?.needsRestart ?? stop)]);
  const layout = node.host.layout();
  const isReturning =
    !startup.signal.aborted && statefulset === undefined && joinsAgain(layout, node.host.id);
  startup.abort();
  await gateways.close();
  if (isReturning) {
    reloader.attach(undefined);
    group?.shareReadiness(() => ["joining again"]);
    await node.stop();
    return layout;
  }
  await group?.drain();
  const undelivered = await drainHints(node.host, node.settings.limits.drainMs);
  if (undelivered > 0) log.onEvent({ kind: "hints-undelivered", hints: undelivered });
  await node.stop();
  return reportStopped();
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
    const listen = processAddress(settings.listen, options.place?.index ?? 0);
    throw listenFailure(error, "--listen", listen);
  }
}

/** Logs why the node is not ready, until it is. Call this when all gateways are serving. */
async function reportReadiness(node: RunningNode, log: NodeLog, stop: AbortSignal): Promise<void> {
  const { host, readiness, address } = node;
  let reported = "";
  const timer = setInterval(() => {
    const refilled = refillMarkOf(host.subsystems.layouts.refillReport());
    const reason = readiness.reasons.join("; ");
    const event = { kind: "not-ready", reason, refilled } as const;
    if (reason !== "" && JSON.stringify(event) !== reported) log.onEvent(event);
    reported = JSON.stringify(event);
  }, WAITING_REPORT_INTERVAL_MS);
  const isReady = await readiness.wait(Infinity, stop);
  clearInterval(timer);
  if (!isReady) return;
  const others = host.layout().nodes.filter(({ id }) => isOtherNode(id, host.id));
  const connected = others.filter(({ id }) => host.isConnected(id)).length;
  const peers = `is connected to ${connected} of ${others.length} peers`;
  log.onEvent({ kind: "ready", address, peers });
  notifySystemd(log, "READY=1");
}
