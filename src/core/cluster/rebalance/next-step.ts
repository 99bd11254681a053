/**
 * What the next layout is, while a change is under way: the whole of the judgement, as a function
 * of what the members have told.
 *
 *     waiting  ──▶ filling     the next owners have nothing left of it, and time for it
 *     filling  ──▶ draining    all next owners are filled
 *     draining ──▶ moved       half go by the new row, and all who can be reached
 *     all moved ──▶ settled    who leaves keeps nothing that others need
 *
 * All partitions that can take a step take it together: one epoch, one agreement.
 */
import type { Stage } from "../../model/ring/change.ts";
import { FILLING, MOVED, WAITING } from "../../model/ring/change.ts";
import { settle, withStages } from "../../model/ring/change-steps.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { halfOf, sourcesFor } from "./sources.ts";

/** What a member has told last. */
export interface Progress {
  readonly epoch: number;
  readonly filled: ReadonlySet<number>;
  readonly leftovers: ReadonlySet<number>;
  /** Things that it keeps and others need. */
  readonly owed: number;
}

/** Why a change does not go on, for an operator. */
export interface Wait {
  readonly node: NodeId;
  readonly reason: "away" | "behind" | "filling" | "erasing" | "giving" | "voting";
  readonly partitions: number;
}

export interface Judgement {
  readonly next: Layout | undefined;
  readonly waits: readonly Wait[];
}

export interface Members {
  readonly progress: (node: NodeId) => Progress | undefined;
  readonly isUp: (node: NodeId) => boolean;
  /** It has been away for so long that nobody waits for it any more. */
  readonly isGone: (node: NodeId) => boolean;
  /** Partitions that a node may be filled with at one time. */
  readonly fillsMax: number;
}

export function nextStep(layout: Layout, members: Members): Judgement {
  const { change } = layout;
  if (change === undefined || change.isPaused) return { next: undefined, waits: [] };
  const judge = new Judge(layout, members);
  const steps = new Map<number, Stage>();
  for (const [partition, stage] of change.stages.entries()) {
    if (stage !== MOVED && judge.mayGoOn(partition, stage)) {
      steps.set(partition, (stage + 1) as Stage);
    }
  }
  if (steps.size > 0) return { next: withStages(layout, steps), waits: judge.waits };
  if (!change.stages.every((stage) => stage === MOVED)) {
    return { next: undefined, waits: judge.waits };
  }
  const isOver = change.leaving.every((node) => judge.mayLeave(node));
  return { next: isOver ? settle(layout) : undefined, waits: judge.waits };
}

class Judge {
  readonly #layout: Layout;
  readonly #members: Members;
  readonly #filling: Map<NodeId, number> = new Map();
  readonly #waits: Map<string, Wait> = new Map();

  constructor(layout: Layout, members: Members) {
    this.#layout = layout;
    this.#members = members;
    for (const [partition, stage] of layout.change!.stages.entries()) {
      if (stage !== FILLING) continue;
      for (const node of layout.holders(partition).coOwners) this.#countFill(node);
    }
  }

  get waits(): readonly Wait[] {
    return [...this.#waits.values()];
  }

  mayGoOn(partition: number, stage: number): boolean {
    if (stage === WAITING) return this.#mayFill(partition);
    return stage === FILLING ? this.#isFilled(partition) : this.#isDrained(partition);
  }

  mayLeave(node: NodeId): boolean {
    const progress = this.#members.progress(node);
    // The vote goes to others first, also that of one who is gone.
    if (this.#layout.voters.flat().includes(node)) return this.#wait(node, "giving");
    if (this.#members.isGone(node)) return true;
    if (!this.#members.isUp(node)) return this.#wait(node, "away");
    if (progress !== undefined && progress.epoch >= this.#layout.epoch && progress.owed === 0) {
      return true;
    }
    return this.#wait(node, "giving");
  }

  #mayFill(partition: number): boolean {
    const before = this.#layout.owners(partition);
    const after = this.#layout.nextOwners(partition);
    const comers = after.filter((node) => !before.includes(node));
    for (const node of comers) {
      const progress = this.#members.progress(node);
      // Who was away since may not know yet that it was left out, and so what it still has.
      const knows = progress !== undefined && progress.epoch >= this.#layout.epochOf(partition);
      if (!knows) return this.#wait(node, "away");
      // What it still has may know what was forgotten since.
      if (progress.leftovers.has(partition)) return this.#wait(node, "erasing");
      if ((this.#filling.get(node) ?? 0) >= this.#members.fillsMax) return false;
    }
    for (const node of comers) this.#countFill(node);
    return true;
  }

  #isFilled(partition: number): boolean {
    const { owners, coOwners } = this.#layout.holders(partition);
    const epoch = this.#layout.epochOf(partition);
    let isFilled = true;
    for (const node of coOwners) {
      if (sourcesFor(node, owners, coOwners).all.length === 0) continue;
      const progress = this.#members.progress(node);
      const knows = progress !== undefined && progress.epoch >= epoch;
      if (knows && progress.filled.has(partition)) continue;
      isFilled = this.#wait(node, this.#members.isUp(node) ? "filling" : "away");
    }
    return isFilled;
  }

  #isDrained(partition: number): boolean {
    const { owners, coOwners, all } = this.#layout.holders(partition);
    const epoch = this.#layout.epochOf(partition);
    const follows = (node: NodeId): boolean => (this.#members.progress(node)?.epoch ?? 0) >= epoch;
    const late = all.find((node) => this.#members.isUp(node) && !follows(node));
    if (late !== undefined) return this.#wait(late, "behind");
    for (const side of [owners, coOwners]) {
      if (side.filter(follows).length >= halfOf(side)) continue;
      return this.#wait(
        side.find((node) => !follows(node))!,
        "away",
      );
    }
    return true;
  }

  #countFill(node: NodeId): void {
    this.#filling.set(node, (this.#filling.get(node) ?? 0) + 1);
  }

  #wait(node: NodeId, reason: Wait["reason"]): false {
    const name = `${node} ${reason}`;
    const partitions = (this.#waits.get(name)?.partitions ?? 0) + 1;
    this.#waits.set(name, { node, reason, partitions });
    return false;
  }
}
