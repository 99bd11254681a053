/**
 * The leader's side of one GC round. It establishes that no node has an older state of some deleted
 * keys than their tombstones.
 *
 *     1  all replicas store exactly these tombstones, no member has a hint, and all start watching
 *     2  all members report their GC epoch; earlier work carries at most the highest of these
 *     3  all members advance to the next epoch
 *     4  all members advance again, so earlier work is now rejected everywhere; the replicas
 *        still store exactly these tombstones, and no member has stored a hint meanwhile
 *     5  the replicas remove the tombstones
 *
 * Work that was in flight when step 1 completed may still hold an older state of a key, and step 2
 * bounds its epoch. Work that started later can have seen only the tombstones. After step 4, no
 * node therefore has the deleted values. The replicas may then remove the tombstones in any order,
 * and it is safe if some never do.
 *
 * Every member must respond, including those that own none of the keys, because they may store
 * hints.
 */
import type { Instant } from "../../base/instant.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { GcMessage, GcResponse, Tombstone } from "./messages.ts";

export class GcRound {
  readonly id: number;
  readonly startedAt: Instant;
  readonly tombstones: readonly Tombstone[];
  readonly #layout: Layout;
  readonly #waiting: Set<NodeId>;
  readonly #blocked: Set<number> = new Set();
  /** The watch ID of each member. */
  readonly #watches: Map<NodeId, number> = new Map();
  /** Set once all members have completed step 4. */
  #collectable: readonly Tombstone[] = [];
  #step: GcResponse["step"] = 1;
  /** The highest GC epoch reported in steps 1 and 2, and after that the epoch to advance to. */
  #gcEpoch = 0;

  constructor(now: Instant, id: number, layout: Layout, tombstones: readonly Tombstone[]) {
    this.id = id;
    this.startedAt = now;
    this.tombstones = tombstones;
    this.#layout = layout;
    this.#waiting = new Set(layout.nodes.map((node) => node.id));
  }

  /** The members that have not responded to the current step. */
  get waiting(): readonly NodeId[] {
    return [...this.#waiting];
  }

  /** The tombstones that the replicas were instructed to remove. */
  get collectable(): readonly Tombstone[] {
    return this.#collectable;
  }

  get isDone(): boolean {
    return this.#waiting.size === 0 || this.#isAllBlocked;
  }

  get #isAllBlocked(): boolean {
    return this.#blocked.size === this.tombstones.length;
  }

  requestFor(member: NodeId): GcMessage {
    const { id, tombstones } = this;
    const { epoch } = this.#layout;
    switch (this.#step) {
      case 1:
        return { kind: "gc-watch", id, epoch, tombstones };
      case 5:
        return { kind: "gc-collect", id, epoch, tombstones: this.#collectable };
      default:
        return {
          kind: "gc-step",
          id,
          watch: this.#watches.get(member) ?? 0,
          step: this.#step,
          gcEpoch: this.#gcEpoch,
        };
    }
  }

  /** Returns whether the round has moved to the next step. */
  onResponse(from: NodeId, { watch, step, gcEpoch, blocked }: GcResponse): boolean {
    if (step !== this.#step) return false;
    if (step > 1 && step < 5 && this.#watches.get(from) !== watch) return false;
    if (!this.#waiting.delete(from)) return false;
    if (step === 1) this.#watches.set(from, watch);
    for (const index of blocked) if (index < this.tombstones.length) this.#blocked.add(index);
    if (step <= 2) this.#gcEpoch = Math.max(this.#gcEpoch, gcEpoch);
    if (step === 5 || this.#waiting.size > 0 || this.#isAllBlocked) return false;
    this.#startStep((step + 1) as GcResponse["step"]);
    return true;
  }

  #startStep(step: GcResponse["step"]): void {
    this.#step = step;
    if (step === 3 || step === 4) this.#gcEpoch++;
    if (step === 5) {
      this.#collectable = this.tombstones.filter((_, index) => !this.#blocked.has(index));
    }
    const recipients = step === 5 ? this.#owners() : this.#layout.nodes.map((node) => node.id);
    for (const node of recipients) this.#waiting.add(node);
  }

  #owners(): readonly NodeId[] {
    const layout = this.#layout;
    return this.#collectable.flatMap(({ key }) => layout.holders(layout.partitioner.of(key)).all);
  }
}
