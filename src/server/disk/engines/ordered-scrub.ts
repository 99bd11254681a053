/**
 * The scrub of an ordered database. It verifies every row in slices, as the background job
 * `storage`, so that corruption is found while another replica still has a good copy.
 *
 * If a range of a partition is unreadable, the scrub reads the partition's rows one by one instead,
 * with the keys of its leaf entries. That finds the damaged keys, and replicas then repair them. It
 * always does so in a database without checksums, where a range can skip a row without an error.
 */
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { type BackgroundJob, SLICE_ROWS } from "../../../core/base/background-scheduler.ts";
import { boundAfter, type KeyBounds } from "../../../core/model/keys/key.ts";
import { DAMAGED } from "../../../core/storage/engine.ts";
import type { ScrubResult } from "../../../core/storage/log-engine/scrub.ts";
import { LEAVES } from "../../../core/storage/merkle-shape.ts";
import { KEYS_END } from "../../../core/storage/scan-ordered.ts";
import { type Scrubbed, SLICES_PER_PAUSE } from "../scrub-schedule.ts";
import { leafKey, parseKey, rowKey } from "./database-keys.ts";
import type { OrderedEngine } from "./ordered-engine.ts";

const SLICE_BYTES = 64 * 1024;

export class OrderedScrub implements Scrubbed {
  readonly #engine: OrderedEngine;
  readonly #job: () => BackgroundJob | undefined;
  #result = { segments: 0, bytes: 0, damagedRows: 0 };
  /** The lower bound of the database keys that are left, or that include a damaged row. */
  #position: string | undefined = undefined;
  #slices = 0;
  #isStopped = false;

  /** `job` returns undefined while no node uses the engine. The scrub then never waits. */
  constructor(engine: OrderedEngine, job: () => BackgroundJob | undefined) {
    this.#engine = engine;
    this.#job = job;
  }

  position(): string | undefined {
    return this.#position;
  }

  scrub(from: string | undefined, done: (result: ScrubResult) => void): void {
    this.#position = from;
    this.#result = { segments: 0, bytes: 0, damagedRows: 0 };
    void this.#run(from ?? "").then(() => {
      if (!this.#isRunning) return;
      this.#position = undefined;
      done(this.#result);
    });
  }

  stop(): void {
    this.#isStopped = true;
  }

  get #isRunning(): boolean {
    return !this.#isStopped && !this.#engine.store.database.isClosed;
  }

  async #run(start: string): Promise<void> {
    await sleep(0, undefined, { ref: false });
    for (const partition of this.#engine.store.summary.partitions()) {
      const rows = { from: rowKey(partition, ""), to: rowKey(partition, KEYS_END) };
      const leaves = { from: leafKey(partition, 0), to: leafKey(partition, LEAVES) };
      const [first, second] = this.#engine.mayHideRows(partition) ? [leaves, rows] : [rows, leaves];
      if (await this.#check({ ...first, from: start > first.from ? start : first.from })) continue;
      await this.#check(second);
    }
  }

  /** Checks the rows in a range of rows or of leaf entries. Returns false if it is unreadable. */
  async #check({ from, to }: KeyBounds): Promise<boolean> {
    const engine = this.#engine;
    for (let [start, limit] = [from, 1]; start < to && this.#isRunning;) {
      const bounds = { from: start, to };
      if (engine.isSlow) await this.#prefetch(bounds, limit);
      const startedAt = performance.now();
      const slice = this.#checkSlice(bounds, limit);
      if (slice === undefined) return false;
      start = slice.next;
      if (this.#result.damagedRows === 0) this.#position = start;
      limit = slice.bytes > SLICE_BYTES ? Math.ceil(limit / 2) : Math.min(2 * limit, SLICE_ROWS);
      const job = this.#job();
      const now = performance.now();
      job?.charge(startedAt, (now - startedAt) * SLICE_ROWS);
      const pauseMs = ++this.#slices % SLICES_PER_PAUSE === 0 ? 1 : 0;
      const waitMs = Math.max((job?.readyAt ?? now) - now, pauseMs);
      await (waitMs > 0 ? sleep(waitMs, undefined, { ref: false }) : nextTurn());
    }
    return true;
  }

  /** Errors are left to the reads that follow. */
  async #prefetch(bounds: KeyBounds, limit: number): Promise<void> {
    const { database } = this.#engine.store;
    await database.prefetch(bounds, false, limit);
    if (parseKey(bounds.from).isRow) return;
    try {
      for (const [dbKey] of this.#engine.entries(bounds, limit)) {
        const { partition, key } = parseKey(dbKey);
        await database.readLater(rowKey(partition, key));
      }
    } catch {
      // See the comment of the method.
    }
  }

  #checkSlice(bounds: KeyBounds, limit: number): { next: string; bytes: number } | undefined {
    const engine = this.#engine;
    try {
      const entries = engine.entries(bounds, limit);
      let bytes = 0;
      for (const [dbKey, stored] of entries) {
        const { partition, key, isRow } = parseKey(dbKey);
        const row = isRow ? engine.verify(partition, key, stored) : engine.read(partition, key);
        if (row === DAMAGED) this.#result.damagedRows++;
        else bytes += dbKey.length + (row?.length ?? 0);
      }
      this.#result.bytes += bytes;
      return { next: entries.length < limit ? bounds.to : boundAfter(entries.at(-1)![0]), bytes };
    } catch (error) {
      engine.onReadFailed(error);
      return undefined;
    }
  }
}
