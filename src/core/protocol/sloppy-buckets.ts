/**
 * Knows which buckets have sloppy quorums. In a bucket that declares no mode, each request chooses
 * one, so a node remembers where it has seen `siblings` or `merge`. Members tell each other in
 * their conditions, because the nodes that have seen such a write may be the missing ones.
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { hash32OfString } from "../base/hashes/hash.ts";
import { bucketOf } from "../model/ring/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeConfig } from "./config.ts";
import { type ClientRequest, isReadOnly } from "./requests.ts";

/** Beyond this, all buckets without a mode count as sloppy. */
const SEEN_MAX = 1_024;

export class SloppyBuckets {
  readonly #config: Pick<NodeConfig, "sloppyQuorums">;
  readonly #layout: () => Layout;
  /** The hashes of the names. A collision only makes readers wait for more nodes. */
  readonly #seen: Set<number> = new Set();
  #storedCount = 0;

  constructor(config: Pick<NodeConfig, "sloppyQuorums">, layout: () => Layout) {
    this.#config = config;
    this.#layout = layout;
  }

  /** Returns true for the first write of a bucket in the mode `siblings` or `merge`. */
  onRequest({ mode, key, operation }: ClientRequest): boolean {
    const hasSiblings = mode === "siblings" || mode === "merge";
    if (!hasSiblings || isReadOnly(operation)) return false;
    return this.#add(hashOf(bucketOf(key)));
  }

  get seen(): readonly number[] {
    return [...this.#seen];
  }

  /** Adds what a peer has seen. Returns the row to store, if the last one lacks a bucket. */
  merge(seen: readonly number[]): Uint8Array | undefined {
    for (const hash of seen) this.#add(hash);
    if (this.#seen.size === this.#storedCount) return undefined;
    this.#storedCount = this.#seen.size;
    const writer = new ByteWriter();
    for (const hash of this.#seen) writer.u32(hash);
    return writer.finish();
  }

  load(row: Uint8Array | undefined): void {
    if (row === undefined) return;
    const reader = new ByteReader(row);
    for (; reader.remaining >= 4; this.#storedCount++) this.#add(reader.u32());
  }

  #add(hash: number): boolean {
    const { size } = this.#seen;
    return size < SEEN_MAX && this.#seen.add(hash).size > size;
  }

  has(bucket: string): boolean {
    const { mode, quorums } = this.#layout().catalogue.get(bucket) ?? {};
    if (mode === "linearizable") return false;
    if (quorums !== undefined) return quorums === "sloppy";
    if (this.#config.sloppyQuorums || mode === "siblings") return true;
    return mode === undefined && (this.#seen.has(hashOf(bucket)) || this.#seen.size >= SEEN_MAX);
  }

  get hasAny(): boolean {
    const declared = this.#layout().catalogue.entries.map(([bucket]) => bucket);
    if (this.#config.sloppyQuorums || declared.some((each) => this.has(each))) return true;
    const hashes = new Set(declared.map(hashOf));
    return this.seen.some((hash) => !hashes.has(hash));
  }
}

function hashOf(bucket: string): number {
  return hash32OfString(bucket, 0) >>> 0;
}
