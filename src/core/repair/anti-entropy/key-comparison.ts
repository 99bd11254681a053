/**
 * Compares the keys of a few leaves to decide which records to sync. The peer's keys arrive in
 * pages, and the local keys come from a listing.
 *
 *     local          peer          sync?
 *     a digest       another one   yes
 *     a record       none          yes (and vice versa)
 *     damaged        a record      yes (and vice versa)
 *     damaged        none          no: there is no copy to repair from
 *     written recently on either side      no: the write may still be in flight
 *
 * Only the keys that both listings cover are compared.
 */
import { assert } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/keys/key.ts";
import { DAMAGED, type DigestRead } from "../../storage/engine.ts";
import { isAbsentDigest } from "../../storage/merkle-tree.ts";
import type { Loading } from "../../storage/row-cache.ts";
import type { AntiEntropyEnv } from "./env.ts";
import { LeafListing } from "./leaf-listing.ts";
import { type LeafKeysResponse, type KeyState, SHARES_PER_LEAF } from "./messages.ts";
import { isSameDigest } from "./store.ts";

/** A peer's listing may exceed `listingKeysMax` by this factor before it is rejected. */
const OVERSIZE_FACTOR = 4;
const SLICE_KEYS = 256;

export class KeyComparison {
  readonly partition: number;
  /** The local scan. `AntiEntropy` advances it in paced slices. */
  readonly listing: LeafListing;
  readonly keysToSync: Key[] = [];
  comparedCount = 0;
  recentCount = 0;
  /** Keys that are unreadable on one side and have no readable copy on the other. */
  stuckCount = 0;
  readonly #node: AntiEntropyEnv;
  readonly #theirs: Map<Key, KeyState> = new Map();
  #theirCovered = 0;
  #hasAllPages = false;
  #remaining: Iterator<Key, undefined> | undefined = undefined;
  /** The keys of the current slice whose listed states differ, while their rows are loaded. */
  #slice: { keys: readonly Key[]; isLast: boolean; loading: Loading } | undefined = undefined;

  constructor(node: AntiEntropyEnv, partition: number, leaves: readonly number[], round: number) {
    const { store, config } = node;
    this.partition = partition;
    this.listing = new LeafListing(partition, leaves, round, store, config.listingKeysMax);
    this.#node = node;
  }

  /** The number of keys received from the peer. */
  get receivedCount(): number {
    return this.#theirs.size;
  }

  get hasAllPages(): boolean {
    return this.#hasAllPages;
  }

  get isComplete(): boolean {
    return this.#hasAllPages && this.listing.isComplete;
  }

  /**
   * Adds a page. Returns `known` for a duplicate, or if the peer is still scanning. Returns `wrong`
   * for a page that no correct peer would send, such as one that makes no progress and could
   * therefore repeat forever.
   */
  add({ from, covered, isLast, keys }: LeafKeysResponse): "added" | "known" | "wrong" {
    if (this.#hasAllPages || from !== this.#theirs.size || covered === 0) return "known";
    if (covered > this.listing.leaves.length * SHARES_PER_LEAF) return "wrong";
    if (keys.length === 0 && !isLast) return "wrong";
    for (const { key, state } of keys) this.#theirs.set(key, state);
    if (this.#theirs.size !== from + keys.length) return "wrong";
    if (this.#theirs.size > this.#node.config.listingKeysMax * OVERSIZE_FACTOR) return "wrong";
    this.#theirCovered = covered;
    this.#hasAllPages = isLast;
    return "added";
  }

  get isLoading(): boolean {
    return this.#slice !== undefined;
  }

  /** Extends `keysToSync` by one slice. Returns true once all keys are compared. */
  compareSlice(now: Instant): boolean {
    assert(this.isComplete, "a key that an incomplete listing lacks would count as absent");
    if (this.#slice === undefined) {
      const { keys, isLast } = this.#nextDiffering();
      this.#slice = { keys, isLast, loading: this.#node.store.load(keys) };
    }
    const { keys, isLast, loading } = this.#slice;
    if (!loading.isDone) return false;
    this.#slice = undefined;
    for (const key of keys) {
      if (this.#needsSync(now, key, this.#theirs.get(key))) this.keysToSync.push(key);
    }
    return isLast;
  }

  #nextDiffering(): { readonly keys: readonly Key[]; readonly isLast: boolean } {
    const { listing } = this;
    const covered = Math.min(this.#theirCovered, listing.covered);
    const keys: Key[] = [];
    this.#remaining ??= this.#allKeys();
    for (let count = 0; count < SLICE_KEYS; count++) {
      const { value: key } = this.#remaining.next();
      if (key === undefined) return { keys, isLast: true };
      if (!listing.covers(key, covered)) continue;
      this.comparedCount++;
      const ours = listing.states.get(key);
      if (ours === undefined || !isSameState(ours, this.#theirs.get(key))) keys.push(key);
    }
    return { keys, isLast: false };
  }

  *#allKeys(): Generator<Key, undefined> {
    for (const key of this.#theirs.keys()) {
      if (this.#node.partitionOf(key) === this.partition) yield key;
    }
    for (const key of this.listing.states.keys()) if (!this.#theirs.has(key)) yield key;
  }

  /** `theirs` is undefined if the peer has no record. */
  #needsSync(now: Instant, key: Key, theirs: KeyState | undefined): boolean {
    // Read the digest again, because the row may have changed since it was listed.
    const ours = this.#node.store.digest(this.partition, key);
    if (isSameState(ours, theirs)) return false;
    if (theirs === "recent" || this.#node.isRecent(now, key)) {
      this.recentCount++;
      return false;
    }
    const isReadableThere = typeof theirs === "object";
    const isReadableHere = ours !== DAMAGED && !isAbsentDigest(ours);
    // Rule A9: a readable record on one side replaces a damaged or absent row on the other.
    if (isReadableThere || isReadableHere) return true;
    if (theirs === "damaged" || ours === DAMAGED) this.stuckCount++;
    return false;
  }
}

function isSameState(ours: DigestRead, theirs: KeyState | undefined): boolean {
  return typeof theirs === "object" && isSameDigest(ours, theirs);
}
