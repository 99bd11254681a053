/**
 * GC epochs, which bound the lifetime of in-flight work that may hold a deleted value.
 *
 *     GC epoch   6          7          8
 *            ────┼──────────┼──────────┼────────
 *     an operation that starts in epoch 6 stamps its messages with 6
 *                                 ▲    └─ from here on, messages of epoch 6 are rejected
 *                                 └─ if it is still open, it blocks its keys and goes on in 7
 *
 * A tombstone can be removed safely once no node has the deleted value. Rows and hints can be
 * inspected, but messages in flight cannot, and they can be delayed indefinitely. Time is therefore
 * divided into GC epochs, through which all members advance in order. All work for a client or a
 * peer carries the epoch in which it started, and messages from before the previous epoch are
 * rejected. Once all members have advanced twice, no earlier message can be stored, and each
 * earlier request has ended or has blocked its keys. No clocks are compared.
 *
 * A node persists an epoch before it stamps any message with it, so a restart never falls back
 * behind an epoch that it has used.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/keys/key.ts";
import {
  type RowReader,
  type RowWrite,
  DAMAGED,
  GC_EPOCH_PARTITION,
} from "../../storage/engine.ts";

/** The key of the row that holds the GC epoch. "era" means GC epoch and is fixed by the format. */
const GC_EPOCH_KEY = "era" as Key;
const ROW_VERSION = 1;
const ROW_BYTES = 16;

export class GcEpochs {
  #current: number;
  #durable: number;
  #startedAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(rows: RowReader) {
    const row = rows.get(GC_EPOCH_PARTITION, GC_EPOCH_KEY);
    // An unreadable row counts as epoch 0. The node then learns the current epoch from its peers.
    this.#current = row === undefined || row === DAMAGED ? 0 : decodeGcEpoch(row);
    this.#durable = this.#current;
  }

  /** The latest persisted epoch. New work carries this one. */
  get durable(): number {
    return this.#durable;
  }

  get current(): number {
    return this.#current;
  }

  get isDurable(): boolean {
    return this.#durable === this.#current;
  }

  /**
   * The oldest accepted epoch. It is the previous one, because members advance at different times.
   */
  get oldest(): number {
    return this.#current - 1;
  }

  /** Returns how long the current epoch has lasted. */
  ageMs(now: Instant): number {
    return now - this.#startedAt;
  }

  /** Returns false if `gcEpoch` is not newer than the current epoch. */
  advanceTo(now: Instant, gcEpoch: number): boolean {
    if (gcEpoch <= this.#current) return false;
    this.#current = gcEpoch;
    this.#startedAt = now;
    return true;
  }

  onDurable(gcEpoch: number): void {
    assert(gcEpoch <= this.#current, "GC epoch {} is durable before it has started", gcEpoch);
    if (gcEpoch > this.#durable) this.#durable = gcEpoch;
  }

  /**
   * Returns the row for the current epoch. Once it is durable, all earlier writes are durable too.
   */
  row(): RowWrite {
    const writer = new ByteWriter(ROW_BYTES);
    writer.u8(ROW_VERSION);
    writer.varint(this.#current);
    // Every round needs this write on every member, so a full disk must not reject it.
    return {
      partition: GC_EPOCH_PARTITION,
      key: GC_EPOCH_KEY,
      row: writer.finish(),
      canUseReserve: true,
    };
  }
}

function decodeGcEpoch(row: Uint8Array): number {
  const reader = new ByteReader(row);
  const version = reader.u8();
  const gcEpoch = reader.varint();
  return reader.finished && version === ROW_VERSION ? gcEpoch : 0;
}
