/**
 * Knows which buckets have sloppy quorums. In a bucket that declares no mode, each request chooses
 * one, so a node remembers where it has seen `siblings` or `merge` since its start.
 */
import { bucketOf } from "../model/ring/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeConfig } from "./config.ts";
import { type ClientRequest, isReadOnly } from "./requests.ts";

/** Beyond this, all buckets without a mode count as sloppy. */
const SEEN_MAX = 1_024;

export class SloppyBuckets {
  readonly #config: Pick<NodeConfig, "sloppyQuorums">;
  readonly #layout: () => Layout;
  readonly #seen: Set<string> = new Set();

  constructor(config: Pick<NodeConfig, "sloppyQuorums">, layout: () => Layout) {
    this.#config = config;
    this.#layout = layout;
  }

  /** Returns true for the first write of a bucket in the mode `siblings` or `merge`. */
  onRequest({ mode, key, operation }: ClientRequest): boolean {
    const hasSiblings = mode === "siblings" || mode === "merge";
    if (!hasSiblings || isReadOnly(operation)) return false;
    const { size } = this.#seen;
    return size < SEEN_MAX && this.#seen.add(bucketOf(key)).size > size;
  }

  has(bucket: string): boolean {
    const { mode, quorums } = this.#layout().catalogue.get(bucket) ?? {};
    if (mode === "linearizable") return false;
    if (quorums !== undefined) return quorums === "sloppy";
    if (this.#config.sloppyQuorums || mode === "siblings") return true;
    return mode === undefined && (this.#seen.has(bucket) || this.#seen.size >= SEEN_MAX);
  }

  get hasAny(): boolean {
    const declared = this.#layout().catalogue.entries.map(([bucket]) => bucket);
    return (
      this.#config.sloppyQuorums || [...declared, ...this.#seen].some((each) => this.has(each))
    );
  }
}
