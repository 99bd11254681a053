/**
 * What this node holds for others: the records of the places it is closest to, in memory.
 *
 * A record lives for a time that its writer began, and that only another write extends: whoever
 * passes it on says how much is left. A copy is thus gone when its time is over, wherever it is,
 * and what deleted it, which came later, lives longer. When there is no room a record is refused,
 * and never another one pushed out: that one was acknowledged.
 */
import type { Instant } from "../base/instant.ts";
import type { Random } from "../base/random.ts";
import { decodeRecord, encodeRecord } from "../model/causality/record-codec.ts";
import { type Record, EMPTY_RECORD } from "../model/causality/record.ts";
import type { StoreResult } from "./messages.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import type { OverlayId } from "./overlay-id.ts";

/** A deletion lives so many times as long as a value. */
export const DELETION_LIVES = 2;

export interface HeldRecord {
  readonly record: Record;
  readonly bytes: Uint8Array;
  readonly expiresAt: Instant;
  /** When this node will see to it that the closest hold it. */
  republishAt: Instant;
}

export class RecordStore {
  readonly #config: OverlayConfig;
  readonly #random: Random;
  readonly #held: Map<OverlayId, HeldRecord> = new Map();

  constructor(config: OverlayConfig, random: Random) {
    this.#config = config;
    this.#random = random;
  }

  get size(): number {
    return this.#held.size;
  }

  entries(): IterableIterator<[OverlayId, HeldRecord]> {
    return this.#held.entries();
  }

  get(now: Instant, place: OverlayId): HeldRecord | undefined {
    const held = this.#held.get(place);
    return held === undefined || held.expiresAt <= now ? undefined : held;
  }

  /** Bytes of a stranger. */
  receive(now: Instant, place: OverlayId, bytes: Uint8Array, remainingMs: number): StoreResult {
    if (bytes.length > this.#config.recordBytesMax) return "full";
    // What is kept must not be a view of a frame.
    const record = decodeRecord(bytes.slice());
    if (record === undefined || record.context.length === 0) return "malformed";
    return this.join(now, place, record, remainingMs);
  }

  /**
   * Whoever sends a record sends it to all of the closest. So it is somebody else's turn to
   * republish it, until this node has heard nothing for nearly as long as one interval.
   */
  join(now: Instant, place: OverlayId, record: Record, remainingMs: number): StoreResult {
    const { recordsMax, recordBytesMax, recordLifetimeMs } = this.#config;
    const before = this.get(now, place);
    if (before === undefined && this.#held.size >= recordsMax) return "full";
    const joined = (before?.record ?? EMPTY_RECORD).join(record);
    const bytes = before?.record === joined ? before.bytes : encodeRecord(joined).slice();
    if (bytes.length > recordBytesMax) return "full";
    const livesMs = Math.min(remainingMs, recordLifetimeMs * DELETION_LIVES);
    const expiresAt = Math.max(before?.expiresAt ?? 0, now + livesMs);
    const republishAt = now + this.#turnMs();
    this.#held.set(place, { record: joined, bytes, expiresAt, republishAt });
    return "held";
  }

  remove(place: OverlayId): void {
    this.#held.delete(place);
  }

  #turnMs(): number {
    return this.#config.republishIntervalMs * (0.75 + this.#random.fraction() / 4);
  }
}
