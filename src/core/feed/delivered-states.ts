/**
 * Remembers a digest of the last state that a consumer has received for each value and each part.
 * A replica that catches up journals these states again, long after they have left the filter's
 * window. Dropping one is always safe, because it would not change the consumer's copy.
 */
import { ByteWriter } from "../base/bytes.ts";
import { hash64 } from "../base/hashes/hash.ts";
import { numberOf } from "./change-filter.ts";
import type { FeedWrite } from "./feed-writes.ts";
import type { KeyChange, KeyRemoval, PartsChange, ValueChange } from "./key-changes.ts";

const SEEDS = { high: 0x243f_6a88, low: 0x1319_8a2e };
const SLOTS_MIN = 64;
const LOAD_MAX = 0.75;

export class DeliveredStates {
  /** The older table is dropped whenever the newer one is full and may not grow. */
  #newer: DigestTable = new DigestTable(SLOTS_MIN);
  #older: DigestTable = new DigestTable(SLOTS_MIN);
  #tableBytesMax = 0;
  readonly #writer: ByteWriter = new ByteWriter();

  /** The caller must deliver the result. The digests take at most `bytesMax` from now on. */
  withoutRepeats(writes: readonly FeedWrite[], bytesMax: number): readonly FeedWrite[] {
    this.#tableBytesMax = bytesMax / 2;
    if (this.#newer.bytes > this.#tableBytesMax) this.#rotate();
    if (this.#older.bytes > this.#tableBytesMax) this.#older = new DigestTable(SLOTS_MIN);
    return writes.flatMap((write) => {
      let hasNews = write.isFresh || write.changes.length === 0;
      const changes = write.changes.flatMap((change): KeyChange | readonly [] => {
        if (change.kind !== "collection") {
          // The values of a transaction arrive together, unless all of them are repeated.
          if (this.#isNewValue(change)) hasNews = true;
          return change;
        }
        const news = this.#newParts(change);
        if (news !== undefined) hasNews = true;
        return write.isFresh && !change.needsRead ? change : (news ?? []);
      });
      return hasNews ? { ...write, changes } : [];
    });
  }

  #isNewValue(change: ValueChange | KeyRemoval): boolean {
    if (change.kind === "value") {
      this.#writer.f64(change.expiresMs);
      for (const { value, writtenMs } of change.siblings) {
        this.#writer.f64(writtenMs);
        this.#writer.f64(digestOf(value));
      }
    }
    return this.#update(this.#takeDigest(), change.key);
  }

  #newParts(change: PartsChange): PartsChange | undefined {
    const { key, dataType, expiresMs } = change;
    const parts = [...change.parts].filter(([name, value]) => {
      return this.#update(value === undefined ? 0 : digestOf(value), key, dataType, name);
    });
    const isNewExpiry = expiresMs !== undefined && this.#update(expiresMs, key, dataType);
    return parts.length > 0 || isNewExpiry ? { ...change, parts: new Map(parts) } : undefined;
  }

  /** Records a state, and returns whether it differs from the last one with these names. */
  #update(state: number, ...names: readonly string[]): boolean {
    for (const name of names) this.#writer.binary(name);
    const id = this.#takeDigest();
    const last = this.#newer.get(id) ?? this.#older.get(id);
    this.#newer.set(id, state);
    if (this.#newer.isFull) {
      if (2 * this.#newer.bytes <= this.#tableBytesMax) this.#newer = this.#newer.doubled();
      else this.#rotate();
    }
    return last !== state;
  }

  #rotate(): void {
    this.#older = this.#newer;
    this.#newer = new DigestTable(SLOTS_MIN);
  }

  #takeDigest(): number {
    const digest = digestOf(this.#writer.view());
    this.#writer.length = 0;
    return digest;
  }
}

/** Maps digests to numbers with linear probing, in less memory than a `Map` needs. */
class DigestTable {
  readonly #ids: Float64Array;
  readonly #states: Float64Array;
  #count = 0;

  /** The number of slots is a power of two. */
  constructor(slots: number) {
    this.#ids = new Float64Array(slots);
    this.#states = new Float64Array(slots);
  }

  get bytes(): number {
    return this.#ids.byteLength + this.#states.byteLength;
  }

  get isFull(): boolean {
    return this.#count >= LOAD_MAX * this.#ids.length;
  }

  get(id: number): number | undefined {
    const slot = this.#slotOf(id);
    return this.#ids[slot] === id ? this.#states[slot] : undefined;
  }

  set(id: number, state: number): void {
    const slot = this.#slotOf(id);
    if (this.#ids[slot] !== id) this.#count++;
    this.#ids[slot] = id;
    this.#states[slot] = state;
  }

  doubled(): DigestTable {
    const table = new DigestTable(2 * this.#ids.length);
    for (const [slot, id] of this.#ids.entries()) if (id !== 0) table.set(id, this.#states[slot]!);
    return table;
  }

  #slotOf(id: number): number {
    const mask = this.#ids.length - 1;
    let slot = id & mask;
    while (this.#ids[slot] !== 0 && this.#ids[slot] !== id) slot = (slot + 1) & mask;
    return slot;
  }
}

/** It is never 0, which stands for an empty slot or a removed part. */
function digestOf(bytes: Uint8Array): number {
  return numberOf(hash64(bytes, 0, bytes.length, SEEDS)) || 1;
}
