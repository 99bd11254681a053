/**
 * Computes the next layout of a change in progress, as a pure function of the members' progress.
 *
 *     waiting      ──▶ transferring  the new owners have no stale rows of it, and spare capacity
 *     transferring ──▶ draining      all new owners have received it
 *     transferring ──▶ waiting       a new owner is down, and writes lack a quorum because of it
 *     draining     ──▶ moved         half of each owner set and all live owners have the epoch
 *     all moved    ──▶ complete      leaving members have nothing left to hand off
 *
 * All partitions that can advance do so together, in one epoch and one consensus round. Those
 * with the fewest live owners start first.
 */
import type { MoveStage } from "../../model/ring/changes/layout-change.ts";
import { TRANSFERRING, MOVED, WAITING } from "../../model/ring/changes/layout-change.ts";
import {
  completeChange,
  completeChangeExcept,
  withStages,
} from "../../model/ring/changes/change-steps.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { type NodeId, nodeOf } from "../../model/node-id.ts";
import type { WAIT_REASONS } from "./admin.ts";
import {
  checkRemoval,
  type RemovalWait,
  replacedMembers,
} from "./replacement/replacement-decision.ts";
import { overlapOf, sourcesFor } from "./transfers/transfer-sources.ts";

/** A member's latest progress report. */
export interface MemberProgress {
  readonly epoch: number;
  readonly transferred: ReadonlySet<number>;
  readonly stalePartitions: ReadonlySet<number>;
  /** The number of hints and stale partitions that the member still has to hand off. */
  readonly pendingHandoffs: number;
  readonly skipped: readonly NodeId[];
}

/** A node that a change is waiting for, as shown to an operator. */
export interface RebalanceWait {
  readonly node: NodeId;
  readonly reason: (typeof WAIT_REASONS)[number];
  readonly partitions: number;
}

export interface StepDecision {
  readonly next: Layout | undefined;
  readonly waits: readonly RebalanceWait[];
  /** Explains the waits with the reason `only-copy`, by node. */
  readonly removalWaits?: ReadonlyMap<NodeId, RemovalWait>;
}

export interface MemberProgressView {
  readonly progress: (node: NodeId) => MemberProgress | undefined;
  readonly isUp: (node: NodeId) => boolean;
  /** The node has been down for so long that the change no longer waits for it. */
  readonly isLongDown: (node: NodeId) => boolean;
  /** The maximum number of partitions that are transferring to one node. */
  readonly transfersMax: number;
}

export function nextStep(layout: Layout, members: MemberProgressView): StepDecision {
  const { change } = layout;
  if (change === undefined || change.isPaused) return { next: undefined, waits: [] };
  const checker = new StepChecker(layout, members);
  const steps = new Map<number, MoveStage>();
  const open = [...change.stages.keys()]
    .filter((partition) => change.stages[partition] !== MOVED)
    .map((partition) => ({ partition, live: layout.owners(partition).filter(members.isUp).length }))
    .sort((one, other) => one.live - other.live);
  for (const { partition } of open) {
    const stage = change.stages[partition]!;
    if (stage === TRANSFERRING && checker.mustAbandon(partition)) steps.set(partition, WAITING);
    else if (checker.canAdvance(partition, stage)) steps.set(partition, (stage + 1) as MoveStage);
  }
  if (steps.size > 0) return { next: withStages(layout, steps), waits: checker.waits };
  if (!change.stages.every((stage) => stage === MOVED)) {
    return { next: undefined, waits: checker.waits };
  }
  const blocked = change.leaving.filter((node) => !checker.canLeave(node));
  const { waits, removalWaits } = checker;
  if (blocked.length === 0) return { next: completeChange(layout), waits };
  // A node that waits for an operator holds back only the nodes that may be its reason.
  const held = [...removalWaits].flatMap(([node, { nodes }]) => [node, ...nodes.map(nodeOf)]);
  held.push(...change.leaving.filter((id) => !members.isUp(id)).map(nodeOf));
  const kept = change.leaving.filter((id) => held.includes(nodeOf(id)));
  const canOthersLeave =
    kept.length < change.leaving.length && blocked.every((id) => removalWaits.has(nodeOf(id)));
  const next = canOthersLeave ? completeChangeExcept(layout, kept) : undefined;
  return { next, waits, removalWaits };
}

class StepChecker {
  readonly removalWaits: Map<NodeId, RemovalWait> = new Map();
  readonly #layout: Layout;
  readonly #members: MemberProgressView;
  readonly #activeTransfers: Map<NodeId, number> = new Map();
  readonly #waits: Map<string, RebalanceWait> = new Map();

  constructor(layout: Layout, members: MemberProgressView) {
    this.#layout = layout;
    this.#members = members;
    for (const [partition, stage] of layout.change!.stages.entries()) {
      if (stage !== TRANSFERRING) continue;
      const { owners, coOwners } = layout.holders(partition);
      // A transfer that waits for a dead node must not keep the others from starting.
      const newOwners = coOwners.filter((node) => !owners.includes(node));
      if (this.#lacksSources(partition) || !newOwners.every(members.isUp)) continue;
      // A transfer that ends in this step makes room for one that starts in it.
      if (this.#receiversOf(partition).length === 0) continue;
      for (const node of newOwners) this.#countTransfer(node);
    }
  }

  get waits(): readonly RebalanceWait[] {
    return [...this.#waits.values()];
  }

  canAdvance(partition: number, stage: number): boolean {
    if (stage === WAITING) return this.#canStartTransfer(partition);
    return stage === TRANSFERRING ? this.#isTransferred(partition) : this.#isDrained(partition);
  }

  mustAbandon(partition: number): boolean {
    const { owners, coOwners } = this.#layout.holders(partition);
    const { isUp, isLongDown } = this.#members;
    const hasLostOne = coOwners.some((node) => !owners.includes(node) && isLongDown(node));
    return hasLostOne && 2 * coOwners.filter(isUp).length <= coOwners.length;
  }

  canLeave(node: NodeId): boolean {
    const progress = this.#members.progress(node);
    // A voter must be replaced before it leaves, even if it is down.
    if (this.#layout.voters.flat().includes(node)) return this.#wait(node, "handing-off");
    if (this.#members.isLongDown(node)) return this.#canRemoveSilent(node);
    if (!this.#members.isUp(node)) return this.#wait(node, "down");
    if (
      progress !== undefined &&
      progress.epoch >= this.#layout.epoch &&
      progress.pendingHandoffs === 0
    ) {
      return true;
    }
    return this.#wait(node, "handing-off");
  }

  /** Only a report from after the last transfer shows that no source had lost its rows. */
  #canRemoveSilent(node: NodeId): boolean {
    const layout = this.#layout;
    if (!replacedMembers(layout).includes(node)) return true;
    const { isUp, progress } = this.#members;
    const wait = checkRemoval(layout, node, isUp, (id) => progress(id)?.skipped ?? []);
    if (wait !== undefined) {
      this.removalWaits.set(nodeOf(node), wait);
      return this.#wait(node, "only-copy");
    }
    const late = layout.nodes.find(
      ({ id }) => isUp(id) && (progress(id)?.epoch ?? 0) < layout.epoch,
    );
    return late === undefined || this.#wait(late.id, "behind");
  }

  #canStartTransfer(partition: number): boolean {
    const before = this.#layout.owners(partition);
    const after = this.#layout.nextOwners(partition);
    const newOwners = after.filter((node) => !before.includes(node));
    if (this.#lacksSources(partition)) {
      for (const node of before) if (!this.#members.isUp(node)) this.#wait(node, "too-few-owners");
      return false;
    }
    for (const node of newOwners) {
      const progress = this.#members.progress(node);
      // A node with an older epoch may not know yet that it lost the partition and has stale rows.
      const isCurrent = progress !== undefined && progress.epoch >= this.#layout.epochOf(partition);
      if (!isCurrent || !this.#members.isUp(node)) return this.#wait(node, "down");
      // Its stale rows may hold values whose tombstones have since been collected.
      if (progress.stalePartitions.has(partition)) return this.#wait(node, "erasing");
      if ((this.#activeTransfers.get(node) ?? 0) >= this.#members.transfersMax) return false;
    }
    for (const node of newOwners) this.#countTransfer(node);
    return true;
  }

  #isTransferred(partition: number): boolean {
    const receivers = this.#receiversOf(partition);
    if (receivers.length === 0) return true;
    const isBlocked = this.#lacksSources(partition);
    for (const node of receivers) {
      if (!this.#members.isUp(node)) this.#wait(node, "down");
      else if (!isBlocked) this.#wait(node, "receiving");
    }
    const down = this.#layout.holders(partition).owners.filter((node) => !this.#members.isUp(node));
    if (isBlocked) for (const node of down) this.#wait(node, "too-few-owners");
    return false;
  }

  /** Returns the next owners that have yet to report that they have received the partition. */
  #receiversOf(partition: number): readonly NodeId[] {
    const layout = this.#layout;
    return layout.holders(partition).coOwners.filter((node) => {
      if (sourcesFor(layout, node, partition).all.length === 0) return false;
      const progress = this.#members.progress(node);
      const isCurrent = progress !== undefined && progress.epoch >= layout.epochOf(partition);
      return !isCurrent || !progress.transferred.has(partition);
    });
  }

  #isDrained(partition: number): boolean {
    const { owners, coOwners, all } = this.#layout.holders(partition);
    const epoch = this.#layout.epochOf(partition);
    const follows = (node: NodeId): boolean => (this.#members.progress(node)?.epoch ?? 0) >= epoch;
    const late = all.find((node) => this.#members.isUp(node) && !follows(node));
    if (late !== undefined) return this.#wait(late, "behind");
    for (const side of [owners, coOwners]) {
      if (overlapOf(this.#layout, partition, side)(follows)) continue;
      for (const node of side) if (!follows(node)) this.#wait(node, "too-few-owners");
      return false;
    }
    return true;
  }

  /** A transfer reads at least half of the old owners. */
  #lacksSources(partition: number): boolean {
    return !overlapOf(this.#layout, partition, this.#layout.owners(partition))(this.#members.isUp);
  }

  #countTransfer(node: NodeId): void {
    this.#activeTransfers.set(node, (this.#activeTransfers.get(node) ?? 0) + 1);
  }

  #wait(node: NodeId, reason: RebalanceWait["reason"]): false {
    const name = `${node} ${reason}`;
    const partitions = (this.#waits.get(name)?.partitions ?? 0) + 1;
    this.#waits.set(name, { node, reason, partitions });
    return false;
  }
}
