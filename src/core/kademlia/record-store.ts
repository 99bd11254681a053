/**
 * The in-memory store for the overlay records of which this node is a replica.
 *
 * A record's TTL starts at a write, and only another write extends it. Republishing passes on the
 * remaining time, so all copies expire together and a tombstone outlives the values that it
 * deleted. A full store rejects new records and never evicts existing ones, because those were
 * acknowledged.
 */
import type { Instant } from "../base/instant.ts";
import type { Random } from "../base/random.ts";
import { decodeRecord, encodeRecord } from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import type { StoreResult } from "./messages.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import type { OverlayId } from "./overlay-id.ts";

/** A tombstone's TTL as a multiple of a value's TTL. */
export const TOMBSTONE_TTL_FACTOR = 2;

export interface OverlayRecordEntry {
  readonly record: CausalRecord;
  readonly bytes: Uint8Array;
  readonly expiresAt: Instant;
  /** When this node next republishes the record. */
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

  /** Validates and merges an encoded record from an untrusted peer. */
  receive(now: Instant, keyId: OverlayId, bytes: Uint8Array, remainingMs: number): StoreResult {
    if (bytes.length > this.#config.recordBytesMax) return "full";
    // Copy the bytes, because the stored record must not reference the frame buffer.
    const record = decodeRecord(bytes.slice());
    if (record === undefined || record.context.length === 0) return "malformed";
    return this.join(now, keyId, record, remainingMs);
  }

  /**
   * Merges a record and postpones its republication by nearly one interval. The sender has sent it
   * to all replicas, so this node does not need to republish it yet.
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
