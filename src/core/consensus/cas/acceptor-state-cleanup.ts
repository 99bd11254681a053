/**
 * Votes on registers that this node does not keep any more: they are erased, a few at a time.
 *
 * Before an owner is left out, a majority of the others has every register (`carrier.ts`), so
 * nobody needs them. Whoever is to own the partition once more begins without them: among them may
 * be a value that only this node has accepted, under a ballot above those of the others since. So
 * others are told where some may be left, and do not fill this node with that partition before.
 */
import { Deadline, type DeadlineWheel, type DeadlineTarget } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { AcceptorStore } from "./acceptor-store.ts";

const ROWS_PER_TICK = 64;
const PARTITIONS_PER_TICK = 512;
const TICK_MS = 5;

export class AcceptorStateCleanup implements DeadlineTarget {
  readonly #self: NodeId;
  readonly #rows: AcceptorStore;
  readonly #deadlines: DeadlineWheel;
  readonly #layout: () => Layout;
  readonly #deadline: Deadline = new Deadline(this);
  /** Partitions below hold nothing that is not this node's. */
  #nextPartition = 0;

  constructor(self: NodeId, rows: AcceptorStore, deadlines: DeadlineWheel, layout: () => Layout) {
    this.#self = self;
    this.#rows = rows;
    this.#deadlines = deadlines;
    this.#layout = layout;
  }

  /** Partitions of others of which votes may be left here. */
  get partitions(): readonly number[] {
    const { partitionCount } = this.#layout();
    const stale: number[] = [];
    if (!this.#rows.isUsed) return stale;
    for (let partition = this.#nextPartition; partition < partitionCount; partition++) {
      if (!this.#isLocal(partition)) stale.push(partition);
    }
    return stale;
  }

  onLayout(now: Instant): void {
    this.#nextPartition = 0;
    if (this.#rows.isUsed) this.onDeadline(now);
  }

  onDeadline(now: Instant): void {
    const layout = this.#layout();
    const end = Math.min(this.#nextPartition + PARTITIONS_PER_TICK, layout.partitionCount);
    while (this.#nextPartition < end) {
      if (
        !this.#isLocal(this.#nextPartition) &&
        !this.#rows.erase(this.#nextPartition, ROWS_PER_TICK)
      ) {
        break;
      }
      this.#nextPartition++;
    }
    if (this.#nextPartition < layout.partitionCount) {
      this.#deadlines.set(this.#deadline, now + TICK_MS);
    }
  }

  #isLocal(partition: number): boolean {
    return this.#layout().isHolder(this.#self, partition);
  }
}
