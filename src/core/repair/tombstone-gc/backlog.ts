/**
 * Measures a leader's backlog for the background scheduler. A short backlog is measured by its lag.
 * From `LAG_MS.stall` on, the lag does not show growth: it keeps rising while a large backlog
 * shrinks, and drops whenever a scan ends. The rounds that the rows need are then counted instead,
 * until the leader has caught up.
 */
import { BACKLOG_URGENT } from "../../base/background-scheduler.ts";
import { ramp } from "../../base/ramp.ts";
import type { RowRead } from "../../storage/engine.ts";
import type { TombstoneGcStore } from "./store.ts";

type Rows = Pick<TombstoneGcStore, "collectableInMs" | "kindOf">;

/** GC gets its highest share from `urgent` on. From `stall` on, a growing backlog slows writes. */
const LAG_MS = { urgent: 10_000, stall: 60_000 };
/** One round replaces an expired value with a tombstone, and another removes the tombstone. */
const EXPIRY_ROUNDS = 2;

export class GcBacklog {
  readonly #store: Rows;
  readonly #excessMax: number;
  #lagMs = 0;
  /** The growth since the lag reached `LAG_MS.stall`, or undefined after catching up. */
  #excess: number | undefined = undefined;
  /**
   * Only rows that are due within this time count. It is the longest lag since counting began. With
   * a fixed limit, writes with a longer TTL could outrun GC forever.
   */
  #horizonMs = 0;

  constructor(store: Rows, excessMax: number) {
    this.#store = store;
    this.#excessMax = excessMax;
  }

  /** The level for `BackgroundJob.setBacklog`. */
  get level(): number {
    if (this.#excess === undefined) return ramp(this.#lagMs, 0, LAG_MS.urgent) * BACKLOG_URGENT;
    return (1 + this.#excess / this.#excessMax) * BACKLOG_URGENT;
  }

  onLag(lagMs: number): void {
    this.#lagMs = lagMs;
    if (lagMs <= 0) this.#excess = undefined;
    else if (lagMs >= LAG_MS.stall) this.#excess ??= 0;
    this.#horizonMs = this.#excess === undefined ? 0 : Math.max(this.#horizonMs, lagMs);
  }

  /** Records any change of a row, including its collection. */
  onRow(before: RowRead, row: RowRead): void {
    if (this.#excess === undefined) return;
    this.#excess = Math.max(0, this.#excess + this.#rounds(row) - this.#rounds(before));
  }

  #rounds(row: RowRead): number {
    if (typeof row !== "object") return 0;
    const inMs = this.#store.collectableInMs(row);
    if (inMs > this.#horizonMs) return 0;
    return inMs > 0 || this.#store.kindOf(row) === "expired" ? EXPIRY_ROUNDS : 1;
  }
}
