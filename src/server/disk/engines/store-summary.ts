/**
 * The summary of an ordered store: the Merkle tree and the keyspace totals of each partition, and
 * the store mark. It is kept in memory, and a start reads it instead of the rows.
 *
 * An entry per leaf or total would double the writes. Instead, each commit adds one summary entry
 * with the values that it has changed. Commits also take turns in adding the complete summary of a
 * partition, about as many bytes as the changes. Once all partitions have had their turn, the
 * entries from before that pass are no longer needed, and later commits remove them.
 *
 *     entry       CRC-32C u32 │ store ID u8 × 8 │ first needed │ first stored commit │ record …
 *     record      0 │ partition u16 │ leaf u16 │ hash u64
 *                 1 │ partition u16 │ keyspace │ keys │ bytes
 *                 2 │ partition u16 │ count │ count × (leaf u16 │ hash u64)     the whole tree
 *
 * A start reads at most about four times the size of the summary, whatever the size of the rows.
 */
import { randomBytes } from "node:crypto";
import { ByteReader, ByteWriter } from "../../../core/base/bytes.ts";
import type { ChaskeyHash } from "../../../core/base/hashes/chaskey.ts";
import type { RecordDigest } from "../../../core/model/causality/record-codec.ts";
import type { EngineStats } from "../../../core/storage/engine.ts";
import { type KeyspaceTotal, KeyspaceTotals } from "../../../core/storage/keyspace-totals.ts";
import { LEAVES } from "../../../core/storage/merkle-shape.ts";
import { leafOf, MerkleTree } from "../../../core/storage/merkle-tree.ts";
import { STORE_ID_BYTES, type StoreMark } from "../../../core/storage/store-mark.ts";
import { commitOf, SUMMARY_BOUNDS, summaryKey } from "./database-keys.ts";
import { type Database, REMOVED } from "./database.ts";
import { verifyChecksum, withChecksum } from "./row-checksum.ts";

const [LEAF, TOTAL, TREE] = [0, 1, 2];
/** The cost of reading an entry, in bytes, in addition to its contents. */
const ENTRY_BYTES = 256;
const REMOVALS_MAX = 64;
const COMMITS_PER_MS_MAX = 32;

export class StoreSummary {
  readonly totals: KeyspaceTotals<KeyspaceTotal> = new KeyspaceTotals((partition, name) => {
    return { partition, name, keys: 0, bytes: 0 };
  });
  /** The store's ID, and its number of commits once the submitted ones have completed. */
  mark: StoreMark = { store: new Uint8Array(randomBytes(STORE_ID_BYTES)), writes: 0 };
  /** Has an entry for each partition that has had rows, even one that is not indexed. */
  readonly #trees: Map<number, MerkleTree> = new Map();
  readonly #writer: ByteWriter = new ByteWriter();
  #keys = 0;
  #bytes = 0;
  /** In order of first change, so a dropped total precedes the one that replaces it. */
  readonly #changedTotals: Set<KeyspaceTotal> = new Set();
  readonly #changedLeaves: Set<number> = new Set();
  #firstNeeded = 1;
  #firstStored = 1;
  /** The first commit of the current pass, and the partitions that have not had their turn. */
  #pass: { readonly first: number; readonly left: number[] } | undefined = undefined;
  /** The bytes that may be spent on turns. It is infinite if the stored summary is unusable. */
  #creditBytes = Infinity;

  /**
   * Reads the summary of a database. If it is missing or damaged, the result has only the mark, as
   * far as that is known, and the caller must add every row.
   */
  static load(database: Database): { summary: StoreSummary; isComplete: boolean } {
    const summary = new StoreSummary();
    try {
      if (summary.#load(database)) return { summary, isComplete: true };
    } catch {
      // An unreadable entry is like a damaged one.
    }
    const empty = new StoreSummary();
    empty.mark = summary.mark;
    empty.#firstStored = summary.#firstStored;
    return { summary: empty, isComplete: false };
  }

  stats(): EngineStats {
    return { keys: this.#keys, bytes: this.#bytes };
  }

  /** Returns the partitions that have rows, in ascending order. */
  partitions(): number[] {
    const used = [...this.#trees.keys()].filter((each) => this.totals.of(each).size > 0);
    return used.sort((left, right) => left - right);
  }

  /** Also returns the partitions whose rows have all been removed. */
  allPartitions(): Iterable<number> {
    return this.#trees.keys();
  }

  tree(partition: number): MerkleTree {
    let tree = this.#trees.get(partition);
    if (tree === undefined) this.#trees.set(partition, (tree = new MerkleTree()));
    return tree;
  }

  addTotals(partition: number, key: string, keys: number, bytes: number): void {
    if (keys === 0 && bytes === 0) return;
    this.#changedTotals.add(this.#addTotals(partition, key, keys, bytes));
  }

  updateLeaf(partition: number, key: ChaskeyHash, before: RecordDigest, after: RecordDigest): void {
    this.tree(partition).update(key, before, after);
    this.#changedLeaves.add(partition * LEAVES + leafOf(key));
  }

  /** Adds the summary's changes to a commit. */
  addTo(batch: Map<string, Uint8Array>): void {
    const commit = this.mark.writes + 1;
    this.mark = { store: this.mark.store, writes: commit };
    const records = this.#writer;
    records.reset();
    this.#writeChanges();
    this.#creditBytes += ENTRY_BYTES + records.length;
    this.#writeTurns(commit);
    const end = Math.min(this.#firstNeeded, this.#firstStored + REMOVALS_MAX);
    while (this.#firstStored < end) batch.set(summaryKey(this.#firstStored++), REMOVED);
    const entry = new ByteWriter(records.length + 32);
    entry.raw(this.mark.store);
    entry.varint(this.#firstNeeded);
    entry.varint(this.#firstStored);
    entry.raw(records.view());
    batch.set(summaryKey(commit), withChecksum(entry.view()));
  }

  #addTotals(partition: number, key: string, keys: number, bytes: number): KeyspaceTotal {
    if (keys > 0) this.tree(partition);
    this.#keys += keys;
    this.#bytes += bytes;
    return this.totals.add(partition, key, keys, bytes);
  }

  #writeChanges(): void {
    for (const total of this.#changedTotals) this.#writeTotal(total.partition, total.name, total);
    for (const id of this.#changedLeaves) {
      const partition = Math.floor(id / LEAVES);
      this.#writer.u8(LEAF);
      this.#writer.u16(partition);
      this.#writeLeaf(this.tree(partition), id % LEAVES);
    }
    this.#changedTotals.clear();
    this.#changedLeaves.clear();
  }

  #writeTurns(commit: number): void {
    const writer = this.#writer;
    const pass = (this.#pass ??= { first: commit, left: [...this.#trees.keys()] });
    while (this.#creditBytes > 0 && pass.left.length > 0) {
      const partition = pass.left.pop()!;
      const start = writer.length;
      const tree = this.tree(partition);
      const leaves = tree.leaves.used();
      writer.u8(TREE);
      writer.u16(partition);
      writer.varint(leaves.length);
      for (const leaf of leaves) this.#writeLeaf(tree, leaf);
      for (const [name, total] of this.totals.of(partition)) {
        this.#writeTotal(partition, name, total);
      }
      this.#creditBytes -= writer.length - start;
    }
    if (pass.left.length > 0) return;
    this.#firstNeeded = pass.first;
    this.#pass = undefined;
    this.#creditBytes = Math.min(this.#creditBytes, 0);
  }

  #writeLeaf({ leaves }: MerkleTree, leaf: number): void {
    this.#writer.u16(leaf);
    this.#writer.u32(leaves.high(leaf));
    this.#writer.u32(leaves.low(leaf));
  }

  #writeTotal(partition: number, name: string, { keys, bytes }: EngineStats): void {
    const writer = this.#writer;
    writer.u8(TOTAL);
    writer.u16(partition);
    writer.binary(name);
    // Rows that the database could not read have made these estimates, which may be negative.
    writer.varint(Math.max(0, keys));
    writer.varint(Math.max(0, bytes));
  }

  #continueAfter(writes: number): void {
    this.mark = { store: this.mark.store, writes };
    this.#firstStored = Math.max(1, writes);
  }

  #load(database: Database): boolean {
    // If the last entry is unreadable, the numbers of new commits must still be higher than its.
    this.#continueAfter(Date.now() * COMMITS_PER_MS_MAX);
    const [last] = database.entries(SUMMARY_BOUNDS, true, 1);
    const writes = last === undefined ? 0 : commitOf(last[0]);
    this.#continueAfter(writes);
    if (last === undefined) return false;
    const header = readerOf(last[1]);
    if (header === undefined) {
      this.#firstStored = commitOf(database.entries(SUMMARY_BOUNDS, false, 1)[0]![0]);
      return false;
    }
    this.mark = { store: header.raw(STORE_ID_BYTES).slice(), writes };
    this.#firstNeeded = header.varint();
    this.#firstStored = header.varint();
    let commit = this.#firstNeeded;
    // The current pass follows the commit that has ended the last one. It must go on, or a store
    // that restarts often would never end a pass.
    let passFirst = Infinity;
    const turns = new Set<number>();
    for (const [key, value] of database.all({ ...SUMMARY_BOUNDS, from: summaryKey(commit) })) {
      const reader = readerOf(value);
      if (reader === undefined || commitOf(key) !== commit++) return false;
      reader.skip(STORE_ID_BYTES);
      const firstNeeded = reader.varint();
      reader.varint();
      while (!reader.finished && !reader.failed) this.#replay(reader, turns);
      if (firstNeeded !== this.#firstNeeded || passFirst !== Infinity) continue;
      passFirst = commit;
      turns.clear();
    }
    const left = [...this.#trees.keys()].filter((partition) => !turns.has(partition));
    this.#pass = { first: passFirst, left };
    this.#creditBytes = 0;
    return commit === writes + 1;
  }

  /** A record sets a value, so the last record of each value decides. */
  #replay(reader: ByteReader, turns: Set<number>): void {
    const [kind, partition] = [reader.u8(), reader.u16()];
    if (kind === TOTAL) {
      const name = reader.binary();
      const { keys = 0, bytes = 0 } = this.totals.get(partition, name) ?? {};
      const [newKeys, newBytes] = [reader.varint(), reader.varint()];
      this.#addTotals(partition, name, newKeys - keys, (newKeys === 0 ? 0 : newBytes) - bytes);
      return;
    }
    if (kind === TREE) turns.add(partition);
    const { leaves } = this.tree(partition);
    for (let count = kind === TREE ? reader.varint() : 1; count > 0; count--) {
      leaves.set(reader.u16(), reader.u32(), reader.u32());
    }
  }
}

function readerOf(stored: Uint8Array): ByteReader | undefined {
  const entry = verifyChecksum(stored);
  return typeof entry === "object" ? new ByteReader(entry) : undefined;
}
