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
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import type { StoreResult } from "./messages.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import type { OverlayId } from "./overlay-id.ts";

/** A deletion lives so many times as long as a value. */
export const TOMBSTONE_TTL_FACTOR = 2;

export interface OverlayRecordEntry {
  readonly record: CausalRecord;
  readonly bytes: Uint8Array;
  readonly expiresAt: Instant;
  /** When this node will see to it that the closest hold it. */
  republishAt: Instant;
}

export class RecordStore {
  readonly #config: OverlayConfig;
  readonly #random: Random;
  readonly #records: Map<OverlayId, OverlayRecordEntry> = new Map();

  constructor(config: OverlayConfig, random: Random) {
    this.#config = config;
    this.#random = random;
  }

  get size(): number {
    return this.#records.size;
  }

  entries(): IterableIterator<[OverlayId, OverlayRecordEntry]> {
    return this.#records.entries();
  }

  get(now: Instant, keyId: OverlayId): OverlayRecordEntry | undefined {
    const entry = this.#records.get(keyId);
    return entry === undefined || entry.expiresAt <= now ? undefined : entry;
  }

  /** Bytes of a stranger. */
  receive(now: Instant, keyId: OverlayId, bytes: Uint8Array, remainingMs: number): StoreResult {
    if (bytes.length > this.#config.recordBytesMax) return "full";
    // What is kept must not be a view of a frame.
    const record = decodeRecord(bytes.slice());
    if (record === undefined || record.context.length === 0) return "malformed";
    return this.join(now, keyId, record, remainingMs);
  }

  /**
   * Whoever sends a record sends it to all of the closest. So it is somebody else's turn to
   * republish it, until this node has heard nothing for nearly as long as one interval.
   */
  join(now: Instant, keyId: OverlayId, record: CausalRecord, remainingMs: number): StoreResult {
    const { recordsMax, recordBytesMax, recordTtlMs } = this.#config;
    const before = this.get(now, keyId);
    if (before === undefined && this.#records.size >= recordsMax) return "full";
    const joined = (before?.record ?? EMPTY_RECORD).join(record);
    const bytes = before?.record === joined ? before.bytes : encodeRecord(joined).slice();
    if (bytes.length > recordBytesMax) return "full";
    const ttlMs = Math.min(remainingMs, recordTtlMs * TOMBSTONE_TTL_FACTOR);
    const expiresAt = Math.max(before?.expiresAt ?? 0, now + ttlMs);
    const republishAt = now + this.#republishDelayMs();
    this.#records.set(keyId, { record: joined, bytes, expiresAt, republishAt });
    return "ok";
  }

  remove(keyId: OverlayId): void {
    this.#records.delete(keyId);
  }

  #republishDelayMs(): number {
    return this.#config.republishIntervalMs * (0.75 + this.#random.fraction() / 4);
  }
}
