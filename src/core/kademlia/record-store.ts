/**
 * The expiring records of one node, in memory.
 *
 * A record's TTL starts at a store request of a client. Republishing passes on the remaining time,
 * so all copies expire together, and of two values the one that expires later is the newer one. A
 * full node rejects new records and evicts none.
 */
import type { Instant } from "../base/instant.ts";
import type { Random } from "../base/random.ts";
import type { OverlayRecord } from "./messages.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import type { OverlayId } from "./overlay-id.ts";

export interface RecordEntry {
  readonly value: string;
  readonly expiresAt: Instant;
  /** When this node next republishes the record. */
  republishAt: Instant;
}

export class RecordStore {
  readonly entries: Map<OverlayId, RecordEntry> = new Map();
  readonly #config: OverlayConfig;
  readonly #random: Random;

  constructor(config: OverlayConfig, random: Random) {
    this.#config = config;
    this.#random = random;
  }

  get(now: Instant, key: OverlayId): OverlayRecord | undefined {
    const entry = this.entries.get(key);
    if (entry === undefined || entry.expiresAt <= now) return undefined;
    return { value: entry.value, remainingMs: entry.expiresAt - now };
  }

  /** Returns false if the node is full. An older value than the stored one is ignored. */
  put(now: Instant, key: OverlayId, { value, remainingMs }: OverlayRecord): boolean {
    const { recordTtlMs, recordsMax } = this.#config;
    const before = this.entries.get(key);
    if (before === undefined && this.entries.size >= recordsMax) return false;
    const expiresAt = now + Math.min(remainingMs, recordTtlMs);
    const newest = before !== undefined && before.expiresAt > expiresAt ? before : undefined;
    // The sender has also sent this value to the other closest nodes, so this node can wait.
    if (newest === undefined) {
      this.entries.set(key, { value, expiresAt, republishAt: this.dueAt(now) });
    } else if (newest.value === value) newest.republishAt = this.dueAt(now);
    return true;
  }

  /** Returns a random time near the end of the interval, so that one node republishes first. */
  dueAt(now: Instant): Instant {
    return now + this.#config.republishIntervalMs * (0.75 + this.#random.fraction() / 4);
  }
}
