/** Decides what a stopping member whose rows are only in memory proposes, and when it gives up. */
import type { Instant } from "../../base/instant.ts";
import { withReplaced } from "../../model/ring/changes/change-steps.ts";
import { stepTowards, targetLayoutOf } from "../../model/ring/placement/desired-layout.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { formatNames, type NodeId } from "../../model/node-id.ts";
import { DowntimeTracker } from "./replacement/downtime-tracker.ts";

/** This is short, because all members may be stopping. */
const BLOCKED_MS_MAX = 1_000;
/** A member gets this long to connect. If all members are stopping, they give up earlier. */
const SILENT_MS_MAX = 3_000;
/** This exceeds the default time after which a dead member that blocks the change is replaced. */
const STALLED_MS_MAX = 120_000;

export class Departure {
  readonly #self: NodeId;
  readonly #isUp: (member: NodeId) => boolean;
  readonly #isReachedByOthers: (peer: NodeId) => boolean;
  readonly #downtime: DowntimeTracker;
  #progress = { epoch: 0, sentBytes: 0, at: 0 };
  #blockedSince: Instant | undefined = undefined;

  constructor(
    self: NodeId,
    isConnected: (peer: NodeId) => boolean,
    isReachedByOthers: (peer: NodeId) => boolean = isConnected,
  ) {
    this.#isReachedByOthers = isReachedByOthers;
    this.#self = self;
    this.#isUp = (id) => id === self || isConnected(id);
    this.#downtime = new DowntimeTracker(SILENT_MS_MAX, this.#isUp);
  }

  /**
   * Returns the layout to propose, the reason to give up, or undefined to wait. `sentBytes` is the
   * total of the member's transfers, because one large partition can take long within one epoch.
   */
  step(
    now: Instant,
    layout: Layout,
    sentBytes: number,
  ): Layout | { readonly problem: string } | undefined {
    const { epoch } = layout;
    if (epoch > this.#progress.epoch || sentBytes > this.#progress.sentBytes) {
      this.#progress = { epoch, sentBytes, at: now };
    }
    if (now > this.#progress.at + STALLED_MS_MAX) {
      return { problem: "the layout change makes no progress" };
    }
    const target = targetLayoutOf(layout);
    const others = target.nodes.map(({ id }) => id).filter((id) => id !== this.#self);
    if (others.length === 0) return { problem: "all other members are leaving" };
    const [live, silent] = [others.filter(this.#isUp), others.filter((id) => !this.#isUp(id))];
    for (const id of live) this.#downtime.onUp(id);
    for (const id of silent) this.#downtime.onLost(now, id);
    // With so few nodes, the cluster replaces no silent one, and partitions would wait for it.
    const replaced = live.length < target.replicas && !layout.replacement.isSuspended ? silent : [];
    const staying = others.filter((id) => !replaced.includes(id));
    const problem = this.#findBlocker(layout, staying);
    if (problem !== undefined) {
      return now > (this.#blockedSince ??= now) + BLOCKED_MS_MAX ? { problem } : undefined;
    }
    this.#blockedSince = undefined;
    if (!replaced.every((id) => this.#downtime.isLongDown(now, id))) return undefined;
    const running = replaced.filter(this.#isReachedByOthers);
    if (running.length > 0) return { problem: `it cannot reach ${formatNames(running)}` };
    // Forcing accepts fewer replicas, because the copies of this node are lost in any case.
    const nodes = target.nodes.filter(({ id }) => staying.includes(id));
    const next = stepTowards(layout, { ...target, nodes, isForced: true }, []);
    if (next === layout) return undefined;
    return "problem" in next ? next : withReplaced(next, replaced);
  }

  /** Returns the reason why the change cannot end, even if the dead members are replaced. */
  #findBlocker(layout: Layout, staying: readonly NodeId[]): string | undefined {
    if (layout.change?.isPaused === true) return "the layout change is paused";
    const isUp = this.#isUp;
    const hasMajority = (ids: readonly NodeId[]): boolean =>
      ids.filter(isUp).length * 2 > ids.length;
    const owners = Array.from(layout.epochs.keys(), (partition) => layout.owners(partition));
    const nextOwners = Math.min(staying.length, targetLayoutOf(layout).replicas);
    const hasReceivers = staying.filter(isUp).length * 2 > nextOwners;
    if (hasReceivers && [...layout.voters, ...owners].every(hasMajority)) return undefined;
    return `it cannot reach ${formatNames(layout.nodes.flatMap(({ id }) => (isUp(id) ? [] : id)))}`;
  }
}
