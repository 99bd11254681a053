/**
 * The stop of a Kademlia node without a data directory. Its rows end with its process, so it
 * removes itself from the target, and serves until the other members have its keys.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { stepTowards, targetLayoutOf } from "../../core/model/ring/desired-layout.ts";
import { formatNames, type NodeId } from "../../core/model/ring/node-id.ts";
import type { Host } from "../runtime/host.ts";

const POLL_INTERVAL_MS = 50;
/** This is short, because all members may be stopping. */
const BLOCKED_MS_MAX = 1_000;
/** This exceeds the default time after which a dead member that blocks the change is replaced. */
const STALLED_MS_MAX = 120_000;

/** Resolves when the node has been removed, or has logged why it cannot be. */
export async function leaveCluster(host: Host, hasSeeds: boolean): Promise<void> {
  if (!isMember(host) || host.layout().nodes.length === 1) return;
  host.emit({ kind: "leave-started", hasSeeds });
  const problem = await handOver(host);
  if (problem !== undefined) host.emit({ kind: "leave-failed", problem });
}

async function handOver(host: Host): Promise<string | undefined> {
  let progress = { epoch: 0, at: 0 };
  let unblockedAt = performance.now();
  let isProposing = false;
  for (; isMember(host); await sleep(POLL_INTERVAL_MS)) {
    const [now, layout] = [performance.now(), host.layout()];
    if (layout.epoch > progress.epoch) progress = { epoch: layout.epoch, at: now };
    if (now > progress.at + STALLED_MS_MAX) return "the layout change makes no progress";
    const target = targetLayoutOf(layout);
    const nodes = target.nodes.filter(({ id }) => id !== host.id);
    if (nodes.length === 0) return "all other members are leaving";
    const blocker = findBlocker(host);
    if (blocker === undefined) unblockedAt = now;
    else if (now > unblockedAt + BLOCKED_MS_MAX) return blocker;
    if (blocker !== undefined || isProposing) continue;
    // Forcing accepts fewer replicas, because the copies of this node are lost in any case.
    const next = stepTowards(layout, { ...target, nodes, isForced: true }, []);
    if ("problem" in next) return next.problem;
    if (next === layout) continue;
    isProposing = true;
    host.input((node, at) => node.changeLayout(at, next, () => (isProposing = false)));
  }
  return undefined;
}

/** Returns the reason why the change cannot end, even if the dead members are replaced. */
function findBlocker(host: Host): string | undefined {
  const layout = host.layout();
  if (layout.change?.isPaused === true) return "the layout change is paused";
  const isUp = (id: NodeId): boolean => id === host.id || host.isConnected(id);
  const { nodes, replicas } = targetLayoutOf(layout);
  const staying = nodes.map(({ id }) => id).filter((id) => id !== host.id);
  // A node that has just been added needs a moment to connect.
  const expected = staying.filter((id) => layout.change?.joining.includes(id) !== true);
  const needed = Math.max(1, Math.min(replicas, expected.length));
  const owners = Array.from(layout.epochs.keys(), (partition) => layout.owners(partition));
  const hasMajority = (ids: readonly NodeId[]): boolean => ids.filter(isUp).length * 2 > ids.length;
  const hasQuorums = layout.voters.every(hasMajority) && owners.every(hasMajority);
  if (hasQuorums && staying.filter(isUp).length >= needed) return undefined;
  return `it cannot reach ${formatNames(layout.nodes.flatMap(({ id }) => (isUp(id) ? [] : id)))}`;
}

function isMember(host: Host): boolean {
  return host.state === "running" && host.layout().node(host.id) !== undefined;
}
