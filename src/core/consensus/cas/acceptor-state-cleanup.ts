/**
 * Erases the acceptor state of partitions that this node no longer holds, a few rows at a time.
 *
 * Before an owner is dropped, a majority of the new owners has every register (see
 * `register-migration.ts`), so the state is no longer needed. A node that becomes an owner again
 * must start without it: it may include a value that only this node accepted, under a ballot above
 * those that the others have used since. The node therefore reports the partitions that may have
 * such state, and they are not transferred to it until they are clean.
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
  /** Partitions below this have no stale acceptor state. */
  #nextPartition = 0;

  constructor(self: NodeId, rows: AcceptorStore, deadlines: DeadlineWheel, layout: () => Layout) {
    this.#self = self;
    this.#rows = rows;
    this.#deadlines = deadlines;
    this.#layout = layout;
  }

  /** Partitions that this node does not hold and may still have acceptor state for. */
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
