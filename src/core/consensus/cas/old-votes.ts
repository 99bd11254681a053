/**
 * Votes on registers that this node does not keep any more: they are erased, a few at a time.
 *
 * Before an owner is left out, a majority of the others has every register (`carrier.ts`), so
 * nobody needs them. Whoever is to own the partition once more begins without them: among them may
 * be a value that only this node has accepted, under a ballot above those of the others since. So
 * others are told where some may be left, and do not fill this node with that partition before.
 */
import { Deadline, type DeadlineWheel, type Timed } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { VoteRows } from "./vote-rows.ts";

const ROWS_A_TICK = 64;
const PARTITIONS_A_TICK = 512;
const TICK_MS = 5;

export class OldVotes implements Timed {
  readonly #self: NodeId;
  readonly #rows: VoteRows;
  readonly #deadlines: DeadlineWheel;
  readonly #layout: () => Layout;
  readonly #deadline: Deadline = new Deadline(this);
  /** Partitions below hold nothing that is not this node's. */
  #cleanTo = 0;

  constructor(self: NodeId, rows: VoteRows, deadlines: DeadlineWheel, layout: () => Layout) {
    this.#self = self;
    this.#rows = rows;
    this.#deadlines = deadlines;
    this.#layout = layout;
  }

  /** Partitions of others of which votes may be left here. */
  get partitions(): readonly number[] {
    const { partitionCount } = this.#layout();
    const left: number[] = [];
    if (!this.#rows.isUsed) return left;
    for (let partition = this.#cleanTo; partition < partitionCount; partition++) {
      if (!this.#isOurs(partition)) left.push(partition);
    }
    return left;
  }

  onLayout(now: Instant): void {
    this.#cleanTo = 0;
    if (this.#rows.isUsed) this.onDeadline(now);
  }

  onDeadline(now: Instant): void {
    const layout = this.#layout();
    const end = Math.min(this.#cleanTo + PARTITIONS_A_TICK, layout.partitionCount);
    while (this.#cleanTo < end) {
      if (!this.#isOurs(this.#cleanTo) && !this.#rows.erase(this.#cleanTo, ROWS_A_TICK)) break;
      this.#cleanTo++;
    }
    if (this.#cleanTo < layout.partitionCount) this.#deadlines.set(this.#deadline, now + TICK_MS);
  }

  #isOurs(partition: number): boolean {
    return this.#layout().isHolder(this.#self, partition);
  }
}
