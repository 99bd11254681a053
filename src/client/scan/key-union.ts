/**
 * Merges the key listings of several nodes, and determines which keys exist.
 *
 *     n1 ─▶ a, b         ┐
 *     n2 ─▶ a, c         ├─▶ a, c          b was deleted, and n1 missed the delete
 *     n3 ─▶ b (deleted)  ┘
 *
 * A node that has stopped early says nothing about later keys, so the union ends with the listing
 * that ends first. `key-listing.ts` defines the order and the positions.
 */
import { bytesEqual, EMPTY_BYTES } from "../../core/base/bytes.ts";
import { decodeRecord, encodeRecord } from "../../core/model/causality/record-codec.ts";
import { hasValue } from "../../core/model/causality/record-metadata.ts";
import { CausalRecord, EXPIRING, KEY_TTL, REGISTER } from "../../core/model/causality/record.ts";
import { type KeyType, keyTypeOf } from "../../core/model/crdt/data-type.ts";
import { NO_EXPIRY_CHECK } from "../../core/model/crdt/stored-parts.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { parseListingPosition } from "../../core/storage/key-listing.ts";
import type { BulkRowsResponse, ListedRecord } from "../../core/wire/bulk-codec.ts";

/** Marks a key that is damaged on one node and that no other node has listed yet. */
const UNREADABLE: Uint8Array = EMPTY_BYTES;

export class KeyUnion {
  /** Whether every slice has said that the bucket has strict quorums. */
  isStrict = true;
  readonly #layout: Layout;
  readonly #metadataByKey: Map<Key, Uint8Array> = new Map();
  /** The first value that was listed for each key, and how many nodes have listed its record. */
  readonly #values: Map<Key, { readonly first: ListedRecord; count: number }> = new Map();
  #end: string;

  constructor(layout: Layout, end: string) {
    this.#layout = layout;
    this.#end = end;
  }

  /** The position at which the next listing starts. */
  get end(): string {
    return this.#end;
  }

  /** Leaves the keys from this position on for a later listing. */
  endAt(position: string): void {
    if (position < this.#end) this.#end = position;
  }

  add({
    isStrict = false,
    records,
    damaged,
  }: Pick<BulkRowsResponse, "isStrict" | "records" | "damaged">): void {
    this.isStrict &&= isStrict;
    for (const { key, record } of records) this.#join(key, record);
    for (const key of damaged) {
      if (!this.#metadataByKey.has(key)) this.#metadataByKey.set(key, UNREADABLE);
    }
  }

  /** Counts the values of a slice that was passed to `add`. A node must list a key only once. */
  addValues(records: readonly ListedRecord[]): void {
    for (const listed of records) {
      if (listed.value === undefined) continue;
      const known = this.#values.get(listed.key);
      if (known === undefined) this.#values.set(listed.key, { first: listed, count: 1 });
      else if (bytesEqual(known.first.record, listed.record)) known.count++;
    }
  }

  /** Returns the existing keys, sorted by partition and then by key. */
  present(): readonly Key[] {
    const end = parseListingPosition(this.#end);
    const present: { readonly key: Key; readonly partition: number }[] = [];
    for (const [key, metadata] of this.#metadataByKey) {
      const partition = this.#layout.partitioner.of(key);
      const isListed = partition === end.partition ? key < end.bound : partition < end.partition;
      if (isListed && hasValue(metadata)) present.push({ key, partition });
    }
    return present
      .sort((left, right) => left.partition - right.partition || (left.key < right.key ? -1 : 1))
      .map(({ key }) => key);
  }

  /** See `ListedRecord.value`. */
  listedValueOf(key: Key): Uint8Array | undefined {
    const listed = this.#values.get(key);
    // Rule L50: An owner that differs or is missing may be the only one that has the last write.
    return listed?.count === this.#layout.ownersOf(key).length ? listed.first.value : undefined;
  }

  /** Returns the type of a key that `present` returned, or undefined if it is unreadable. */
  typeOf(key: Key): KeyType | undefined {
    if (this.listedValueOf(key) !== undefined) return "value";
    const record = decodeRecord(this.#metadataByKey.get(key)!);
    if (record === undefined) return undefined;
    // Metadata has no expiry times. The nodes have already replaced expired records.
    const parts = record.dots
      .filter(({ kind }) => kind !== KEY_TTL)
      .map((dot) => (dot.kind === EXPIRING ? { ...dot, kind: REGISTER } : dot));
    return keyTypeOf(new CausalRecord(record.context, parts), NO_EXPIRY_CHECK);
  }

  #join(key: Key, metadata: Uint8Array): void {
    const existing = this.#metadataByKey.get(key);
    if (existing === undefined || existing === UNREADABLE) this.#metadataByKey.set(key, metadata);
    else if (!bytesEqual(existing, metadata)) {
      this.#metadataByKey.set(key, joined(existing, metadata));
    }
  }
}

/** Merges the metadata of two replicas. If one cannot be decoded, the other is used. */
function joined(existing: Uint8Array, metadata: Uint8Array): Uint8Array {
  const left = decodeRecord(existing);
  const right = decodeRecord(metadata);
  if (left === undefined || right === undefined) return left === undefined ? metadata : existing;
  return encodeRecord(left.join(right));
}
