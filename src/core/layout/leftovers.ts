/**
 * Rows of partitions that this node does not hold any more, or was put back with.
 *
 *     found ──given away while it was an owner──▶ kept for a day
 *       └──▶ its home takes them ◀─────────────────────┘
 *                 └──▶ known to others ──when the day is over──▶ erased
 *
 * An old owner that was away while its partition moved may be the last to have what it alone had
 * acknowledged, and so may one whose heir has lost its disk since: its home reads all of it before
 * anything goes. What is to be filled anew goes at once: old rows may know what was forgotten
 * since, and would bring it back.
 */
import type { Effects, Instant } from "../effects.ts";
import type { LayoutMessage, LeftoversTaken } from "../layout-messages.ts";
import type { Layout } from "../ring/layout.ts";
import type { NodeId } from "../ring/node-id.ts";
import type { ScanPosition } from "../storage/engine.ts";
import type { LayoutConfig } from "./layout-config.ts";
import type { OwnRows } from "./own-rows.ts";
import type { RowStore } from "./row-store.ts";

export interface LeftoversSetup {
  readonly self: NodeId;
  readonly config: LayoutConfig;
  readonly rows: RowStore;
  readonly own: OwnRows;
  readonly effects: Pick<Effects, "note">;
  readonly send: (to: NodeId, message: LayoutMessage) => void;
  readonly isUp: (peer: NodeId) => boolean;
  /** Whether all rows of a partition were given to a new owner at this epoch. */
  readonly hasGiven: (partition: number, epoch: number) => boolean;
  /** Of the usual pace, what there is time for. */
  readonly share: (now: Instant) => number;
}

interface Leftover {
  readonly foundAt: Instant;
  /** Whether others have all that is in it, and how far its end has come. */
  state: "given" | "unknown" | "known" | "erasing" | "erased";
  /** When an owner was first asked to read it. */
  offeredAt?: Instant;
  erasedRows: number;
  next: ScanPosition | undefined;
}

const NEVER = Number.POSITIVE_INFINITY;
const PARTITIONS_A_TICK = 512;
const ROWS_A_TICK = 32;
const TICK_MS = 5;
/** Then the next owner is asked: one whose disk is full takes nothing. */
const OFFER_MS = 30_000;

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
  get unknownCount(): number {
    let count = 0;
    for (const { state } of this.#found.values()) if (state === "unknown") count++;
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
    this.#layout = layout;
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (layout.isHolder(self, partition)) {
        this.#found.delete(partition);
        const isMoving = layout.holders(partition).coOwners.length > 0;
        if (!isMoving) this.#given.delete(partition);
        else if (hasGiven(partition, before.epochOf(partition))) this.#given.add(partition);
      } else if (before.isHolder(self, partition)) {
        this.#add(now, partition, this.#given.delete(partition) ? "given" : "unknown");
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
      if (now >= goesAt && leftover.state === "given" && !this.#isWanted(partition)) {
        leftover.state = "unknown";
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

  onTaken({ partition, epoch }: LeftoversTaken): void {
    const leftover = this.#found.get(partition);
    if (leftover === undefined || epoch !== this.#layout.epochOf(partition)) return;
    if (leftover.state === "unknown") leftover.state = "known";
    this.#at = Number.NEGATIVE_INFINITY;
  }

  #add(now: Instant, partition: number, state: "given" | "unknown"): void {
    if (!this.#hasRows(partition)) return;
    this.#found.set(partition, { foundAt: now, state, erasedRows: 0, next: undefined });
    if (state === "unknown") this.#askAt = Math.min(this.#askAt, now);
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
      this.#add(now, partition, "unknown");
    }
    if (!this.isCounted) this.#at = now + TICK_MS;
  }

  /** Asks the home of each to read what others may not have. */
  #offer(now: Instant): void {
    const { config, isUp, send } = this.#setup;
    this.#askAt = NEVER;
    for (const [partition, leftover] of this.#found) {
      if (leftover.state !== "unknown") continue;
      this.#askAt = now + config.repeatMs;
      leftover.offeredAt ??= now;
      const owners = this.#layout.owners(partition).filter((node) => isUp(node));
      const owner = owners[Math.floor((now - leftover.offeredAt) / OFFER_MS) % owners.length];
      const epoch = this.#layout.epochOf(partition);
      if (owner !== undefined) send(owner, { kind: "leftovers-told", partition, epoch });
    }
  }

  #goesAt(partition: number, { state, foundAt }: Leftover): Instant {
    if (state === "unknown" || state === "erased") return NEVER;
    if (state === "erasing" || this.#isWanted(partition)) return Number.NEGATIVE_INFINITY;
    return foundAt + this.#setup.config.trashMs;
  }

  /** The change under way will fill this node with it anew. */
  #isWanted(partition: number): boolean {
    return this.#layout.nextOwners(partition).includes(this.#setup.self);
  }

  #erase(partition: number, leftover: Leftover): void {
    const { rows, own, effects } = this.#setup;
    leftover.state = "erasing";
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
        leftover.state = "known";
        this.#at = at + this.#setup.config.repeatMs;
        return;
      }
      this.#found.delete(partition);
      effects.note({ kind: "leftovers-erased", partition, rows: leftover.erasedRows });
    });
  }
}
