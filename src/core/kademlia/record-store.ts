/**
 * The overlay records of which this node is a replica. All of them are in memory, and a durable
 * node also has them on disk.
 *
 * A record's TTL starts at a write, and only another write extends it. Republishing passes on the
 * remaining time, so all copies expire together and a tombstone outlives the values that it
 * deleted. A full store rejects new records and never evicts existing ones, because those were
 * acknowledged.
 *
 *     join ──▶ merge ──▶ RecordDisk.save ──▶ completed ──▶ readable and acknowledged
 *
 * A change becomes readable only when it is durable, so a write that the disk rejects has no
 * effect. A key has one disk write at a time. Joins that arrive meanwhile share the next one.
 */
import type { Instant } from "../base/instant.ts";
import type { Random } from "../base/random.ts";
import { decodeRecord, encodeRecord, recordBytes } from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import type { DiskWriteResult } from "../storage/engine.ts";
import type { StoreResult } from "./messages.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import type { OverlayId } from "./overlay-id.ts";

/** A tombstone's TTL as a multiple of a value's TTL. */
export const TOMBSTONE_TTL_FACTOR = 2;
/** Network delay moves the expiry of a republished record. This much is not worth a disk write. */
const EXPIRY_TOLERANCE_MS = 1_000;
/** Limit on the joins that wait for an earlier disk write. Further joins are rejected. */
const WAITING_BYTES_MAX = 64 * 1024 * 1024;
const JOIN_OVERHEAD_BYTES = 1_024;

/** A record with its remaining TTL, which is relative because the core has no wall clock. */
export interface PersistedRecord {
  readonly keyId: OverlayId;
  /** Encoded by `encodeRecord`. */
  readonly bytes: Uint8Array;
  readonly remainingMs: number;
}

/** The disk of a durable node. It applies the calls in order, and never calls back during one. */
export interface RecordDisk {
  /** The host later passes `token` and the result to `Overlay.completed`. */
  save(record: PersistedRecord, token: number): void;
  /** Best effort. A record that remains on the disk still expires. */
  remove(keyId: OverlayId): void;
}

export interface OverlayRecordEntry {
  readonly record: CausalRecord;
  readonly bytes: Uint8Array;
  readonly expiresAt: Instant;
  /** When this node next republishes the record. */
  republishAt: Instant;
}

type StoreCallback = (result: StoreResult) => void;

interface PendingJoin {
  readonly record: CausalRecord;
  readonly expiresAt: Instant;
  readonly onDone: StoreCallback;
}

interface RecordSave {
  readonly keyId: OverlayId;
  readonly entry: OverlayRecordEntry;
  readonly isNew: boolean;
  readonly joins: readonly PendingJoin[];
}

export class RecordStore {
  readonly #config: OverlayConfig;
  readonly #random: Random;
  readonly #disk: RecordDisk | undefined;
  readonly #records: Map<OverlayId, OverlayRecordEntry> = new Map();
  /** The disk writes in progress, by token. */
  readonly #saves: Map<number, RecordSave> = new Map();
  /** Has an entry for each key that is being saved: the joins that wait for that write. */
  readonly #waiting: Map<OverlayId, PendingJoin[]> = new Map();
  #waitingBytes = 0;
  /** The saves of keys that have no record yet. They count toward `recordsMax`. */
  #newKeys = 0;
  #lastToken = 0;
  #bytes = 0;

  constructor(config: OverlayConfig, random: Random, disk: RecordDisk | undefined) {
    this.#config = config;
    this.#random = random;
    this.#disk = disk;
  }

  get size(): number {
    return this.#records.size;
  }

  /** The total size of the encoded records. */
  get bytes(): number {
    return this.#bytes;
  }

  entries(): IterableIterator<[OverlayId, OverlayRecordEntry]> {
    return this.#records.entries();
  }

  get(now: Instant, keyId: OverlayId): OverlayRecordEntry | undefined {
    const entry = this.#records.get(keyId);
    return entry === undefined || entry.expiresAt <= now ? undefined : entry;
  }

  /**
   * Loads a valid record from the disk at startup. The size limits do not apply, because the record
   * was acknowledged. It is republished early, since the closest nodes may have changed.
   */
  restore(now: Instant, { keyId, bytes, remainingMs }: PersistedRecord): void {
    const expiresAt = this.#expiryOf(now, remainingMs);
    const republishAt = now + (this.#config.republishIntervalMs * this.#random.fraction()) / 4;
    this.#set(keyId, { record: decodeRecord(bytes)!, bytes, expiresAt, republishAt });
  }

  /** Validates and merges an encoded record from an untrusted peer. */
  receive(
    now: Instant,
    keyId: OverlayId,
    bytes: Uint8Array,
    remainingMs: number,
    onDone: StoreCallback,
  ): void {
    if (bytes.length > this.#config.recordBytesMax) return onDone("full");
    // Copy the bytes, because the stored record must not reference the frame buffer.
    const record = decodeRecord(bytes.slice());
    if (record === undefined || record.context.length === 0) return onDone("malformed");
    this.join(now, keyId, record, remainingMs, onDone);
  }

  /**
   * Merges a record and postpones its republication by nearly one interval. The sender has sent it
   * to all replicas, so this node does not need to republish it yet. `onDone` is called when the
   * record is durable or rejected, which may be immediately.
   */
  join(
    now: Instant,
    keyId: OverlayId,
    record: CausalRecord,
    remainingMs: number,
    onDone: StoreCallback = () => {},
  ): void {
    const join = { record, expiresAt: this.#expiryOf(now, remainingMs), onDone };
    const waiting = this.#waiting.get(keyId);
    if (waiting === undefined) return this.#apply(now, keyId, [join]);
    if (this.#waitingBytes >= WAITING_BYTES_MAX) return onDone("full");
    this.#waitingBytes += waitingBytesOf(join);
    waiting.push(join);
  }

  /** Ends the disk write with this token, and starts the next one for its key. */
  completed(now: Instant, token: number, result: DiskWriteResult): void {
    const { keyId, entry, isNew, joins } = this.#saves.get(token)!;
    const waiting = this.#waiting.get(keyId)!;
    this.#saves.delete(token);
    this.#waiting.delete(keyId);
    if (isNew) this.#newKeys--;
    if (result === "durable") this.#set(keyId, entry);
    for (const join of waiting) this.#waitingBytes -= waitingBytesOf(join);
    if (waiting.length > 0) this.#apply(now, keyId, waiting);
    for (const { onDone } of joins) onDone(result === "durable" ? "ok" : "full");
  }

  /** Returns false if the key is being saved, because a removal would also erase that write. */
  remove(keyId: OverlayId): boolean {
    if (this.#waiting.has(keyId)) return false;
    this.#bytes -= this.#records.get(keyId)?.bytes.length ?? 0;
    this.#records.delete(keyId);
    this.#disk?.remove(keyId);
    return true;
  }

  #apply(now: Instant, keyId: OverlayId, joins: readonly PendingJoin[]): void {
    const { recordsMax, recordBytesMax } = this.#config;
    const before = this.get(now, keyId);
    const hasCapacity = this.#records.has(keyId) || this.size + this.#newKeys < recordsMax;
    const accepted: PendingJoin[] = [];
    const rejected: PendingJoin[] = [];
    let record = before?.record ?? EMPTY_RECORD;
    let expiresAt = before?.expiresAt ?? 0;
    for (const join of joins) {
      const joined = record.join(join.record);
      const fits = hasCapacity && recordBytes(joined) <= recordBytesMax;
      (fits ? accepted : rejected).push(join);
      if (!fits) continue;
      record = joined;
      expiresAt = Math.max(expiresAt, join.expiresAt);
    }
    if (accepted.length > 0) {
      const bytes = before?.record === record ? before.bytes : encodeRecord(record).slice();
      const republishAt = now + this.#republishDelayMs();
      this.#commit(now, keyId, { record, bytes, expiresAt, republishAt }, accepted);
    }
    for (const { onDone } of rejected) onDone("full");
  }

  #commit(
    now: Instant,
    keyId: OverlayId,
    entry: OverlayRecordEntry,
    joins: readonly PendingJoin[],
  ): void {
    const before = this.#records.get(keyId);
    if (this.#disk === undefined) {
      this.#set(keyId, entry);
    } else if (
      before?.record === entry.record &&
      entry.expiresAt - before.expiresAt < EXPIRY_TOLERANCE_MS
    ) {
      before.republishAt = entry.republishAt;
    } else {
      const token = ++this.#lastToken;
      const isNew = before === undefined;
      if (isNew) this.#newKeys++;
      this.#saves.set(token, { keyId, entry, isNew, joins });
      this.#waiting.set(keyId, []);
      const remainingMs = entry.expiresAt - now;
      return this.#disk.save({ keyId, bytes: entry.bytes, remainingMs }, token);
    }
    for (const { onDone } of joins) onDone("ok");
  }

  #set(keyId: OverlayId, entry: OverlayRecordEntry): void {
    this.#bytes += entry.bytes.length - (this.#records.get(keyId)?.bytes.length ?? 0);
    this.#records.set(keyId, entry);
  }

  #expiryOf(now: Instant, remainingMs: number): Instant {
    return now + Math.min(remainingMs, this.#config.recordTtlMs * TOMBSTONE_TTL_FACTOR);
  }

  #republishDelayMs(): number {
    return this.#config.republishIntervalMs * (0.75 + this.#random.fraction() / 4);
  }
}

function waitingBytesOf({ record }: PendingJoin): number {
  return recordBytes(record) + JOIN_OVERHEAD_BYTES;
}
