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
import type { NodeSettings } from "../../server/config/cluster-settings.ts";
import { handOverHints } from "../../server/lifecycle/last-hints.ts";
import type { MemberSettings } from "../../server/config/member-settings.ts";
import { DiskFailure } from "../../server/runtime/disk-failure.ts";
import type { HostFact } from "../../server/runtime/host-fact.ts";
import { StoppedWaiting } from "../../server/lifecycle/settle-rows.ts";
import { startNode, type RunningNode } from "../../server/lifecycle/start-node.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { AnnouncedMember } from "../../overlay/announced-member.ts";
import { NODE_SETTINGS } from "../../server/config/schema/table.ts";
import { examples, NODE_DEFAULT } from "../shared/flags.ts";
import { listenFailure } from "./listen-failure.ts";
import { given, nodeFlags, sharedSettings, type NodeFlags } from "./node-flags.ts";
import { type NodeTlsFlags, nodeTlsOf } from "./node-tls-flags.ts";
import { print, remark, remarkError } from "../shared/output.ts";
import { PeerWatch } from "./peer-watch.ts";
import { settingFlags } from "./setting-flags.ts";
import { type SideDoorFlags, SideDoors } from "./side-doors.ts";
import { parentGone, toldToStop } from "../shared/stop-signal.ts";
import { type ConfigFlag, configFlag, toldBy } from "./told-settings.ts";
import { type LogFlags, logOf } from "./node-log.ts";
import { beginStopping } from "./supervisor.ts";

export interface StartFlags extends NodeFlags, ConfigFlag, SideDoorFlags, NodeTlsFlags, LogFlags {
  readonly id: string;
  readonly listen?: string;
  readonly advertise?: string;
  readonly peers?: readonly MemberSettings[];
  readonly seeds?: readonly string[];
  readonly join?: readonly string[];
  readonly open?: true;
  readonly stopWithin?: number;
  readonly auto?: true;
  readonly expect?: number;
  readonly zone?: string;
  readonly weight?: number;
  readonly overlay?: readonly string[];
}

const WAITING_REMARK_EVERY_MS = 5_000;

export function describeStart(command: Command): void {
  configFlag(command);
  settingFlags(command, NODE_SETTINGS);
  nodeFlags(command);
  examples(command, [
    ["gramme start --id n0 --dir /var/lib/gramme", "a cluster of one that keeps what it stores"],
    ["gramme start --id n0", "the same in memory"],
    ["gramme start --id n0 --listen 0.0.0.0:7400 --open --advertise db0:7400 \\", ""],
    ["  --peers n0=db0:7400,n1=db1:7400,n2=db2:7400", "one of three, among friends"],
    ["gramme start --id n0 … --peers n0,n1,n2 --seeds db0,db1", "who is where, seeds tell"],
    ["gramme start --id n3 --advertise db3:7400 --join db0 …", "a fourth, to the three"],
    ["gramme start --id $HOSTNAME … --expect 3 --seeds db", "the same words for every node"],
    ["gramme start … --peers n0=db0:7400@rack-a,n1=db1:7400@rack-b*2", "zones and weights"],
    ["gramme start … --overlay db0:7500", "clients may know nothing but an overlay"],
    ["gramme start … --http 127.0.0.1:7480", "values, probes and metrics over HTTP"],
    ["gramme start … --redis 127.0.0.1:6379", "any Redis client"],
    ["gramme start … --grpc 127.0.0.1:7490", "programs in other languages"],
    ["gramme start … --set config.requestTimeoutMs=500", "any other setting"],
    ["gramme start --config gramme.yaml", "or all of them in a file"],
  ]);
  command.action(async (said: StartFlags) => {
    const told = await toldBy(command, said);
    told.check(settingsOf(told.flags));
    await start(told.flags);
  });
}

export function settingsOf(flags: StartFlags): NodeSettings {
  const { id, listen = NODE_DEFAULT, advertise, peers, seeds, join, auto, expect } = flags;
  const { zone, weight } = flags;
  const places = { peers, seeds, join, auto, expect };
  return {
    ...sharedSettings(flags),
    ...given<NodeSettings>({
      id,
      listen,
      advertise,
      ...places,
      zone,
      weight,
      isOpen: flags.open,
      tls: nodeTlsOf(flags),
    }),
  };
}

async function start(flags: StartFlags): Promise<void> {
  const settings = settingsOf(flags);
  const stop = Promise.race([toldToStop(), parentGone()]);
  const doors = new SideDoors();
  void stop.then(() => beginStopping(settings.id, flags.stopWithin));
  const log = await logOf(settings.id, flags);
  try {
    await doors.open(settings.id, flags);
    await run(settings, flags.overlay, doors, { stop, log });
  } finally {
    await doors.close();
    // To listen for the end of the channel keeps the process alive.
    if (process.connected) process.disconnect();
  }
}

async function run(
  settings: NodeSettings,
  overlay: readonly string[] | undefined,
  doors: SideDoors,
  { stop, log }: { readonly stop: Promise<void>; readonly log: (fact: HostFact) => void },
): Promise<void> {
  const watch = new PeerWatch(settings);
  const whileStarting = new AbortController();
  void stop.then(() => whileStarting.abort());
  const onFact = (fact: HostFact): void => {
    doors.onFact(fact);
    watch.onFact(fact);
    log(fact);
  };
  const node = await listening(settings, onFact, whileStarting.signal);
  if (node === undefined) return print(`stopped ${settings.id}`);
  try {
    await doors.serve(node);
  } catch (error) {
    await node.stop();
    throw error;
  }
  watch.onServing();
  const waiting = setInterval(
    () => watch.remarkWaiting(node.status().peers),
    WAITING_REMARK_EVERY_MS,
  );
  node.host.onFatal((error) => {
    if (error instanceof DiskFailure) {
      remarkError(`${settings.id} has stopped: ${error.message}`);
      process.exit(EXIT.storage);
    }
    remarkError(`${settings.id} has stopped, its state is unknown`);
    remark(error instanceof Error ? (error.stack ?? error.message) : String(error));
    process.exit(EXIT.bug);
  });
  const announced = overlay && (await AnnouncedMember.start(node, { seeds: overlay }));
  await Promise.race([stop, watch.removed]);
  clearInterval(waiting);
  await doors.close();
  watch.isStopping = true;
  const left = await handOverHints(node.host, node.settings.limits.drainMs);
  if (left > 0) remark(`${left} writes that it keeps for others are not with them yet`);
  await (announced?.close() ?? node.stop());
  print(`stopped ${settings.id}`);
}

/** Nothing when it was told to stop while it waited. */
async function listening(
  settings: NodeSettings,
  onFact: (fact: HostFact) => void,
  signal: AbortSignal,
): Promise<RunningNode | undefined> {
  try {
    return await startNode(settings, { onFact, signal });
  } catch (error) {
    if (error instanceof StoppedWaiting) return undefined;
    if (error instanceof DiskFailure) {
      throw new CommandError(EXIT.storage, `${settings.id} has stopped: ${error.message}`);
    }
    throw listenFailure(error, settings.listen);
  }
}
