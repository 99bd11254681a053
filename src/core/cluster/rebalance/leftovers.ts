/**
 * Rows of partitions that this node does not hold any more, or was put back with.
 *
 *     given away ──────────────────────────┐
 *     found ──▶ offered ──owners have it──▶ kept for a day ──▶ offered once more ──▶ erased
 *
 * An old owner may be the last to have a write, or the last but one: it was away while its
 * partition moved, its heir has lost its disk since, or its heir was the stand-in that held the
 * other copy. So nothing is erased, and nobody leaves, before most owners have verified that they
 * hold all of it. A change does not wait for owners that are gone: it may be what replaces them.
 *
 * What is to be filled anew is not kept: old rows may know what was forgotten since, and would
 * bring it back.
 */
import type { Instant } from "../../base/instant.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { ScanPosition } from "../../storage/engine.ts";
import type { Absences } from "./absences.ts";
import type { LayoutFact } from "./events.ts";
import type { LayoutConfig } from "./layout-config.ts";
import type { LayoutMessage, LeftoversTaken } from "./messages.ts";
import type { OwnRows } from "./own-rows.ts";
import type { RowStore } from "./row-store.ts";

export interface LeftoversSetup {
  readonly self: NodeId;
  readonly config: LayoutConfig;
  readonly rows: RowStore;
  readonly own: OwnRows;
  readonly effects: Pick<Effects<never, LayoutFact>, "note">;
  readonly send: (to: NodeId, message: LayoutMessage) => void;
  readonly isUp: (peer: NodeId) => boolean;
  readonly absences: Absences;
  /** Whether all rows of a partition were given to a new owner at this epoch. */
  readonly hasGiven: (partition: number, epoch: number) => boolean;
  /** Of the usual pace, what there is time for. */
  readonly share: (now: Instant) => number;
}

interface Leftover {
  readonly foundAt: Instant;
  /** Of what is given it is believed that others have it; of what is held they have said so. */
  state: "given" | "offered" | "held" | "erasing" | "erased";
  /** Owners that have answered the last offer. */
  readonly heldBy: Set<NodeId>;
  answeredAt: Instant;
  /** All others are gone, or about to go and silent for as long: no change waits for them. */
  isHeldByRest: boolean;
  erasedRows: number;
  next: ScanPosition | undefined;
}

const NEVER = Number.POSITIVE_INFINITY;
const PARTITIONS_A_TICK = 512;
const ROWS_A_TICK = 32;
const TICK_MS = 5;

export class Leftovers {
  readonly #setup: LeftoversSetup;
  readonly #found: Map<number, Leftover> = new Map();
  /** Partitions on the move that were given away as a whole. */
  readonly #given: Set<number> = new Set();
  #layout: Layout;
  /** Partitions below have been looked into since the start. */
  #lookedTo = 0;
  #at: Instant = NEVER;
  #askAt: Instant = NEVER;

  constructor(setup: LeftoversSetup, layout: Layout) {
    this.#setup = setup;
    this.#layout = layout;
  }

  /** All that an earlier life has left is known. */
  get isCounted(): boolean {
    return this.#lookedTo === this.#layout.partitionCount;
  }

  get partitions(): readonly number[] {
    return [...this.#found.keys()];
  }

  /** Partitions of which others may not have everything. */
  get owedCount(): number {
    let count = 0;
    for (const { state, isHeldByRest } of this.#found.values()) {
      if (state === "given" || (state === "offered" && !isHeldByRest)) count++;
    }
    return count;
  }

  get nextDeadline(): Instant {
    return Math.min(this.#at, this.#askAt);
  }

  start(now: Instant): void {
    this.#at = now;
    this.#askAt = now;
  }

  onLayout(now: Instant, before: Layout, layout: Layout): void {
    const { self, hasGiven } = this.#setup;
    const wasLeaving = this.#isLeaving;
    this.#layout = layout;
    for (const [partition, leftover] of this.#found) {
      if (layout.epochOf(partition) !== before.epochOf(partition)) doubt(leftover);
      if (leftover.state === "held" && this.#isLeaving && !wasLeaving) leftover.state = "given";
    }
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (layout.isHolder(self, partition)) {
        this.#found.delete(partition);
        const isMoving = layout.holders(partition).coOwners.length > 0;
        if (!isMoving) this.#given.delete(partition);
        else if (hasGiven(partition, before.epochOf(partition))) this.#given.add(partition);
      } else if (before.isHolder(self, partition)) {
        this.#add(now, partition, this.#given.delete(partition) ? "given" : "offered");
      }
    }
    this.#at = Math.min(this.#at, now);
  }

  advance(now: Instant): void {
    if (now >= this.#askAt) this.#offer(now);
    if (now < this.#at) return;
    this.#at = NEVER;
    if (!this.isCounted) this.#look(now);
    for (const [partition, leftover] of this.#found) {
      const goesAt = this.#goesAt(partition, leftover);
      const isOwed = leftover.state === "given" && this.#isLeaving;
      if (isOwed || (now >= goesAt && leftover.state !== "erasing")) {
        leftover.state = "offered";
        doubt(leftover);
        this.#askAt = Math.min(this.#askAt, now + TICK_MS);
        continue;
      }
      this.#at = Math.min(this.#at, goesAt);
      if (now < goesAt) continue;
      // Of all that may go a few rows at a time: a change can free hundreds of partitions at once.
      this.#at = now + TICK_MS / this.#setup.share(now);
      return this.#erase(partition, leftover);
    }
  }

  onTaken(now: Instant, from: NodeId, { partition, epoch }: LeftoversTaken): void {
    const leftover = this.#found.get(partition);
    if (leftover?.state !== "offered" || epoch !== this.#layout.epochOf(partition)) return;
    if (!leftover.heldBy.has(from)) leftover.answeredAt = now;
    leftover.heldBy.add(from);
    this.#judge(now, partition, leftover);
  }

  /** It may come back without its disk. */
  onPeerLost(peer: NodeId): void {
    for (const leftover of this.#found.values()) {
      if (leftover.heldBy.delete(peer)) leftover.isHeldByRest = false;
    }
  }

  #judge(now: Instant, partition: number, leftover: Leftover): void {
    const owners = this.#layout.owners(partition);
    const lacking = owners.filter((owner) => !leftover.heldBy.has(owner));
    if (lacking.length === owners.length) return;
    const next = this.#layout.nextOwners(partition);
    const isLate = now >= leftover.answeredAt + this.#setup.config.awayMs;
    leftover.isHeldByRest = lacking.every((owner) => {
      return (isLate && !next.includes(owner)) || this.#setup.absences.isGone(now, owner);
    });
    const isHeldByMost = 2 * lacking.length < owners.length;
    if (!isHeldByMost && !(leftover.isHeldByRest && this.#isWanted(partition))) return;
    leftover.state = "held";
    if (now >= this.#goesAt(partition, leftover)) leftover.state = "erasing";
    this.#at = Math.min(this.#at, now);
  }

  #add(now: Instant, partition: number, state: "given" | "offered"): void {
    if (!this.#hasRows(partition)) return;
    const heldBy = new Set<NodeId>();
    this.#found.set(partition, {
      foundAt: now,
      state,
      heldBy,
      answeredAt: now,
      isHeldByRest: false,
      erasedRows: 0,
      next: undefined,
    });
    if (state === "offered") this.#askAt = Math.min(this.#askAt, now);
  }

  #hasRows(partition: number): boolean {
    let from: ScanPosition | undefined = undefined;
    do {
      const { entries, damaged, next } = this.#setup.rows.scan(partition, from, 1);
      if (entries.length > 0 || damaged !== undefined) return true;
      from = next;
    } while (from !== undefined);
    return false;
  }

  #look(now: Instant): void {
    const { partitionCount } = this.#layout;
    const end = Math.min(this.#lookedTo + PARTITIONS_A_TICK, partitionCount);
    for (; this.#lookedTo < end; this.#lookedTo++) {
      const partition = this.#lookedTo;
      if (this.#found.has(partition)) continue;
      if (this.#layout.isHolder(this.#setup.self, partition)) continue;
      this.#add(now, partition, "offered");
    }
    if (!this.isCounted) this.#at = now + TICK_MS;
  }

  /** Asks the owners to verify that they have all of it. */
  #offer(now: Instant): void {
    const { config, isUp, send } = this.#setup;
    this.#askAt = NEVER;
    for (const [partition, leftover] of this.#found) {
      if (leftover.state === "offered") this.#judge(now, partition, leftover);
      if (leftover.state !== "offered") continue;
      this.#askAt = now + config.repeatMs;
      const epoch = this.#layout.epochOf(partition);
      for (const owner of this.#layout.owners(partition)) {
        if (!isUp(owner) || leftover.heldBy.has(owner)) continue;
        send(owner, { kind: "leftovers-told", partition, epoch });
      }
    }
  }

  get #isLeaving(): boolean {
    return this.#layout.change?.leaving.includes(this.#setup.self) === true;
  }

  #goesAt(partition: number, { state, foundAt }: Leftover): Instant {
    if (state === "offered" || state === "erased") return NEVER;
    if (state === "erasing" || this.#isWanted(partition)) return Number.NEGATIVE_INFINITY;
    return foundAt + this.#setup.config.trashMs;
  }

  /** The change under way will fill this node with it anew. */
  #isWanted(partition: number): boolean {
    return this.#layout.willOwn(this.#setup.self, partition);
  }

  #erase(partition: number, leftover: Leftover): void {
    const { rows, own, effects } = this.#setup;
    const { entries, next, damaged = [] } = rows.scan(partition, leftover.next, ROWS_A_TICK);
    for (const { key } of entries) rows.erase(partition, key);
    for (const key of damaged) rows.erase(partition, key);
    leftover.erasedRows += entries.length + damaged.length;
    leftover.next = next;
    if (next !== undefined) return;
    // Behind it, durably: rows that came back after a crash would be taken for new ones.
    leftover.state = "erased";
    own.putVital("erased", new Uint8Array(1), (at, answer) => {
      if (this.#found.get(partition) !== leftover) return;
      // A full disk may have refused one before it.
      if (answer !== "durable" || this.#hasRows(partition)) {
        leftover.state = "erasing";
        this.#at = at + this.#setup.config.repeatMs;
        return;
      }
      this.#found.delete(partition);
      effects.note({ kind: "leftovers-erased", partition, rows: leftover.erasedRows });
    });
  }
}

function doubt(leftover: Leftover): void {
  leftover.heldBy.clear();
  leftover.isHeldByRest = false;
}
