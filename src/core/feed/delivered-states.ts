/**
 * Remembers a digest of the last state that a consumer has received for each value and each part of
 * a Dynamo bucket. A replica that catches up journals these states again, and the feed then needs
 * no read. Forgetting a digest is always safe, because it only causes a read and a repeat.
 */
import { ByteWriter } from "../base/bytes.ts";
import { hash64 } from "../base/hashes/hash.ts";
import type { KeyChange, KeyRemoval, ValueChange } from "./key-changes.ts";

const SEEDS = { high: 0x243f_6a88, low: 0x1319_8a2e };
const SLOTS_MIN = 64;
const TABLE_BYTES_MIN = 16 * SLOTS_MIN;
const LOAD_MAX = 0.75;

export class DeliveredStates {
  /** The older table is dropped whenever the newer one is full and may not grow. */
  #newer: DigestTable = new DigestTable(SLOTS_MIN);
  #older: DigestTable = new DigestTable(SLOTS_MIN);
  #tableBytesMax = Infinity;
  readonly #writer: ByteWriter = new ByteWriter();

  /** The digests take at most `bytesMax` from now on, or two tables of the smallest size. */
  limit(bytesMax: number): void {
    this.#tableBytesMax = Math.max(bytesMax / 2, TABLE_BYTES_MIN);
    if (this.#newer.bytes > this.#tableBytesMax) this.#rotate();
    if (this.#older.bytes > this.#tableBytesMax) this.#older = new DigestTable(SLOTS_MIN);
  }

  clear(): void {
    this.#newer = new DigestTable(SLOTS_MIN);
    this.#rotate();
  }

  /** Records a change that the consumer gets. */
  add(change: KeyChange): void {
    if (change.kind !== "collection") return this.#set(this.#stateOf(change), change.key);
    const { key, dataType, parts, expiresMs } = change;
    for (const [name, value] of parts) this.#set(value ? digestOf(value) : 0, key, dataType, name);
    if (expiresMs !== undefined) this.#set(expiresMs, key, dataType);
  }

  /** Returns the part of a change that the consumer may lack, or undefined if it has all of it. */
  newsOf(change: KeyChange): KeyChange | undefined {
    if (change.kind !== "collection") {
      return this.#stateOf(change) === this.#get(change.key) ? undefined : change;
    }
    const { key, dataType, expiresMs } = change;
    const parts = [...change.parts].filter(([name, value]) => {
      return (value ? digestOf(value) : 0) !== this.#get(key, dataType, name);
    });
    const isNewExpiry = expiresMs !== undefined && expiresMs !== this.#get(key, dataType);
    return parts.length > 0 || isNewExpiry ? { ...change, parts: new Map(parts) } : undefined;
  }

  #stateOf(change: ValueChange | KeyRemoval): number {
    if (change.kind === "removal") return 0;
    this.#writer.f64(change.expiresMs);
    for (const { value, writtenMs } of change.siblings) {
      this.#writer.f64(writtenMs);
      this.#writer.f64(digestOf(value));
    }
    return this.#takeDigest();
  }

  #get(...names: readonly string[]): number | undefined {
    const id = this.#idOf(names);
    return this.#newer.get(id) ?? this.#older.get(id);
  }

  #set(state: number, ...names: readonly string[]): void {
    this.#newer.set(this.#idOf(names), state);
    if (this.#newer.isFull) {
      if (2 * this.#newer.bytes <= this.#tableBytesMax) this.#newer = this.#newer.doubled();
      else this.#rotate();
    }
  }

  #idOf(names: readonly string[]): number {
    for (const name of names) this.#writer.binary(name);
    return this.#takeDigest();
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

/** Returns 53 bits. They are never 0, which stands for an empty slot or a removal. */
function digestOf(bytes: Uint8Array): number {
  const { high, low } = hash64(bytes, 0, bytes.length, SEEDS);
  return (high >>> 11) * 0x1_0000_0000 + (low >>> 0) || 1;
}
