/**
 * `gramme start`: one node in the foreground.
 *
 *     listening n0 at 127.0.0.1:7400      it can be reached
 *     ready n0 at 127.0.0.1:7400 …        it has its peers: another one may be stopped now
 *
 * Or, when the cluster is there already, with `--join`: it waits until that takes it for a member.
 *
 * It stops, and says so, when it is told to by a signal, when it was removed from its cluster, when
 * whoever started it with a channel is gone (so that `dev` never leaves orphans), and when
 * something happened after which its state is unknown (law 9). The first three let open requests
 * finish and end with 0.
 */
import type { Command } from "commander";
import { AnnouncedMember } from "../../overlay/announced-member.ts";
import type { LogLevel } from "../../server/config/log-level.ts";
import type { MemberSettings } from "../../server/config/member-settings.ts";
import type { NodeSettings } from "../../server/config/node-settings.ts";
import { SLOW_MS } from "../../server/config/schema/process-rows.ts";
import { NODE_SETTINGS } from "../../server/config/schema/table.ts";
import { drainHints } from "../../server/lifecycle/drain-hints.ts";
import {
  startNode,
  type RunningNode,
  StartupAbortedError,
} from "../../server/lifecycle/start-node.ts";
import type { NodeEvent } from "../../server/runtime/events.ts";
import { DiskFailureError } from "../../server/runtime/host.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples, NODE_DEFAULT } from "../shared/flags.ts";
import { redirectStderrTo, print, printStderr, printError } from "../shared/output.ts";
import { waitForParentExit, waitForStopSignal } from "../shared/stop-signal.ts";
import { listenFailure, type AllGatewayFlags, Gateways } from "./gateways.ts";
import {
  omitUndefined,
  nodeFlags,
  sharedSettings,
  type NodeFlags,
  settingFlags,
  type NodeTlsFlags,
  nodeTlsOf,
} from "./node-flags.ts";
import { NodeReporter, beginStopping } from "./node-reporter.ts";
import { type ConfigFlag, configFlag, resolveConfig } from "./resolved-config.ts";

export interface StartFlags extends NodeFlags, ConfigFlag, AllGatewayFlags, NodeTlsFlags, LogFlags {
  readonly id: string;
  readonly listen?: string;
  readonly advertise?: string;
  readonly peers?: readonly MemberSettings[];
  readonly seeds?: readonly string[];
  readonly join?: readonly string[];
  readonly allowInsecure?: true;
  readonly shutdownTimeout?: number;
  readonly autoJoin?: true;
  readonly bootstrapExpect?: number;
  readonly zone?: string;
  readonly weight?: number;
  readonly overlay?: readonly string[];
}

const WAITING_REPORT_INTERVAL_MS = 5_000;

export function defineStart(command: Command): void {
  configFlag(command);
  settingFlags(command, NODE_SETTINGS);
  nodeFlags(command);
  addExamples(command, [
    [
      "gramme start --id n0 --data-dir /var/lib/gramme",
      "a cluster of one that keeps what it stores",
    ],
    ["gramme start --id n0", "the same in memory"],
    ["gramme start --id n0 --listen 0.0.0.0:7400 --allow-insecure --advertise db0:7400 \\", ""],
    ["  --peers n0=db0:7400,n1=db1:7400,n2=db2:7400", "one of three, among friends"],
    ["gramme start --id n0 … --peers n0,n1,n2 --seeds db0,db1", "who is where, seeds tell"],
    ["gramme start --id n3 --advertise db3:7400 --join db0 …", "a fourth, to the three"],
    [
      "gramme start --id $HOSTNAME … --bootstrap-expect 3 --seeds db",
      "the same words for every node",
    ],
    ["gramme start … --peers n0=db0:7400@rack-a,n1=db1:7400@rack-b*2", "zones and weights"],
    ["gramme start … --overlay db0:7500", "clients may know nothing but an overlay"],
    ["gramme start … --http 127.0.0.1:7480", "values, probes and metrics over HTTP"],
    ["gramme start … --redis 127.0.0.1:6379", "any Redis client"],
    ["gramme start … --grpc 127.0.0.1:7490", "programs in other languages"],
    ["gramme start … --set config.requestTimeoutMs=500", "any other setting"],
    ["gramme start --config gramme.yaml", "or all of them in a file"],
  ]);
  command.action(async (cliFlags: StartFlags) => {
    const resolved = await resolveConfig(command, cliFlags);
    resolved.check(settingsOf(resolved.flags));
    await start(resolved.flags);
  });
}

export function settingsOf(flags: StartFlags): NodeSettings {
  const {
    id,
    listen = NODE_DEFAULT,
    advertise,
    peers,
    seeds,
    join,
    autoJoin,
    bootstrapExpect,
  } = flags;
  const { zone, weight } = flags;
  const membership = { peers, seeds, join, autoJoin, bootstrapExpect };
  return {
    ...sharedSettings(flags),
    ...omitUndefined<NodeSettings>({
      id,
      listen,
      advertise,
      ...membership,
      zone,
      weight,
      allowInsecure: flags.allowInsecure,
      tls: nodeTlsOf(flags),
    }),
  };
}

async function start(flags: StartFlags): Promise<void> {
  const settings = settingsOf(flags);
  const stop = Promise.race([waitForStopSignal(), waitForParentExit()]);
  const gateways = new Gateways();
  void stop.then(() => beginStopping(settings.id, flags.shutdownTimeout));
  const log = await createEventLog(settings.id, flags);
  try {
    await gateways.open(settings.id, flags);
    await run(settings, flags.overlay, gateways, { stop, log });
  } finally {
    await gateways.close();
    // To listen for the end of the channel keeps the process alive.
    if (process.connected) process.disconnect();
  }
}

async function run(
  settings: NodeSettings,
  overlay: readonly string[] | undefined,
  gateways: Gateways,
  { stop, log }: { readonly stop: Promise<void>; readonly log: (event: NodeEvent) => void },
): Promise<void> {
  const reporter = new NodeReporter(settings);
  const startup = new AbortController();
  void stop.then(() => startup.abort());
  const onEvent = (event: NodeEvent): void => {
    gateways.onEvent(event);
    reporter.onEvent(event);
    log(event);
  };
  const node = await startOrAbort(settings, onEvent, startup.signal);
  if (node === undefined) return print(`stopped ${settings.id}`);
  try {
    await gateways.serve(node);
  } catch (error) {
    await node.stop();
    throw error;
  }
  reporter.onServing();
  const waiting = setInterval(
    () => reporter.reportWaiting(node.status().peers),
    WAITING_REPORT_INTERVAL_MS,
  );
  node.host.onFatal((error) => {
    if (error instanceof DiskFailureError) {
      printError(`${settings.id} has stopped: ${error.message}`);
      process.exit(EXIT.storage);
    }
    printError(`${settings.id} has stopped, its state is unknown`);
    printStderr(error instanceof Error ? (error.stack ?? error.message) : String(error));
    process.exit(EXIT.bug);
  });
  const announced = overlay && (await AnnouncedMember.start(node, { seeds: overlay }));
  await Promise.race([stop, reporter.removed]);
  clearInterval(waiting);
  await gateways.close();
  reporter.isStopping = true;
  const undelivered = await drainHints(node.host, node.settings.limits.drainMs);
  if (undelivered > 0) {
    printStderr(`${undelivered} writes that it keeps for others are not with them yet`);
  }
  await (announced?.close() ?? node.stop());
  print(`stopped ${settings.id}`);
}

/** Nothing when it was told to stop while it waited. */
async function startOrAbort(
  settings: NodeSettings,
  onEvent: (event: NodeEvent) => void,
  signal: AbortSignal,
): Promise<RunningNode | undefined> {
  try {
    return await startNode(settings, { onEvent, signal });
  } catch (error) {
    if (error instanceof StartupAbortedError) return undefined;
    if (error instanceof DiskFailureError) {
      throw new CommandError(EXIT.storage, `${settings.id} has stopped: ${error.message}`);
    }
    throw listenFailure(error, settings.listen);
  }
}

/** The log of `gramme start`. Its library is loaded only for a node that writes one. */

interface LogFlags {
  readonly log?: LogLevel;
  readonly logSlow?: number;
}

/** What hears the facts. Who asks for slow requests has asked for a log. */
async function createEventLog(id: string, flags: LogFlags): Promise<(event: NodeEvent) => void> {
  if (flags.log === undefined && flags.logSlow === undefined) return () => {};
  const { EventLog, stderrLogger } = await import("../../server/telemetry/event-log.ts");
  const logger = stderrLogger(id, flags.log ?? "info");
  redirectStderrTo(logger);
  const events = new EventLog(logger, flags.logSlow ?? SLOW_MS);
  return (event) => events.onEvent(event);
}
