/**
 * Finds this node's `cas` registers that are deleted, were never written, or have a TTL, so that
 * register GC can remove them. Each partition is scanned periodically, and earlier on request.
 *
 * Unreadable registers are returned too. The other owners know their state, and a request for one
 * triggers its recovery.
 */
import type { Instant } from "../../base/instant.ts";
import { decodeAcceptorState } from "../paxos/acceptor-state.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { AcceptorStore } from "./acceptor-store.ts";
import { garbageFromMs } from "./cas-value.ts";

export interface CollectableRegister {
  readonly partition: number;
  readonly key: Key;
  /** The expiry time of the value, or 0 if there is no readable value. */
  readonly fromMs: number;
}

/** Scan times are rounded up to this, so that one pass serves many partitions. */
const RESOLUTION_MS = 500;
const NEVER = Number.POSITIVE_INFINITY;

export class TombstoneScanner {
  readonly #self: NodeId;
  readonly #rows: AcceptorStore;
  readonly #layout: () => Layout;
  readonly #intervalMs: number;
  /** The time of each partition's next scan. A partition without an entry is due. */
  readonly #partitionDueAt: Map<number, Instant> = new Map();
  #nextPassAt: Instant = Number.NEGATIVE_INFINITY;
  #cursor: PartitionCursor | undefined = undefined;
  /** The partition whose scan has started in this pass. */
  #scanning: number | undefined = undefined;

  constructor(self: NodeId, rows: AcceptorStore, layout: () => Layout, intervalMs: number) {
    this.#self = self;
    this.#rows = rows;
    this.#layout = layout;
    this.#intervalMs = intervalMs;
  }

  /** When to call `next`. It is in the past during a pass. */
  get dueAt(): Instant {
    return this.#cursor === undefined ? this.#nextPassAt : Number.NEGATIVE_INFINITY;
  }

  /** Moves the next scan of a partition forward to about this time. */
  request(partition: number, at: Instant): void {
    const rounded = roundUp(at);
    const dueAt = this.#partitionDueAt.get(partition);
    if (dueAt !== undefined && rounded < dueAt) this.#setDueAt(partition, rounded);
  }

  /** Scans about `rowsMax` rows. An empty partition counts as one row. */
  next(now: Instant, rowsMax: number): readonly CollectableRegister[] {
    const found: CollectableRegister[] = [];
    if (this.#cursor === undefined) {
      this.#nextPassAt = NEVER;
      this.#scanning = undefined;
    }
    const cursor =
      this.#cursor ?? new PartitionCursor(this.#rows, 0, this.#layout().partitionCount);
    let remaining = rowsMax;
    while (remaining > 0 && !cursor.isDone) {
      const { partition } = cursor;
      // A partition can move to other nodes in the middle of its scan.
      if (this.#enter(now, partition) && this.#layout().isHolder(this.#self, partition)) {
        remaining -= this.#scanSlice(cursor, remaining, found);
      } else cursor.seek(partition + 1);
    }
    this.#cursor = cursor.isDone ? undefined : cursor;
    return found;
  }

  /** Schedules the partition's next scan, and returns whether this pass includes it. */
  #enter(now: Instant, partition: number): boolean {
    if (partition === this.#scanning) return true;
    const dueAt = this.#partitionDueAt.get(partition) ?? now;
    const isDue = dueAt <= now;
    if (isDue) this.#scanning = partition;
    this.#setDueAt(partition, isDue ? roundUp(now + this.#intervalMs) : dueAt);
    return isDue;
  }

  #setDueAt(partition: number, at: Instant): void {
    this.#partitionDueAt.set(partition, at);
    this.#nextPassAt = Math.min(this.#nextPassAt, at);
  }

  #scanSlice(cursor: PartitionCursor, rowsMax: number, found: CollectableRegister[]): number {
    const { partition } = cursor;
    const { entries, damaged } = cursor.read(rowsMax);
    for (const { key, row } of entries) {
      const vote = decodeAcceptorState(row);
      const fromMs = vote === undefined ? 0 : garbageFromMs(vote);
      if (fromMs !== NEVER) found.push({ partition, key, fromMs });
    }
    for (const key of damaged) found.push({ partition, key, fromMs: 0 });
    return Math.max(1, entries.length + damaged.length);
  }
}

function roundUp(at: Instant): Instant {
  return Math.ceil(at / RESOLUTION_MS) * RESOLUTION_MS;
}
