/**
 * Compares the keys of a few leaves to decide which records to sync. The peer's keys arrive in
 * pages, and the local keys come from a scan.
 *
 *     local          peer          sync?
 *     a digest       another one   yes
 *     a record       none          yes (and vice versa)
 *     damaged        a record      yes (and vice versa)
 *     damaged        none          no: there is no copy to repair from
 *     written recently on either side      no: the write may still be in flight
 *
 * Only leaves that both sides have listed completely are compared.
 */
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { AntiEntropyEnv } from "./env.ts";
import { LeafListing } from "./leaf-listing.ts";
import type { LeafKeysResponse, KeyState } from "./messages.ts";
import { type DigestRead, isAbsentDigest, isSameDigest } from "./store.ts";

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

  constructor(node: AntiEntropyEnv, partition: number, leaves: readonly number[]) {
    const { hasher, store, config } = node;
    this.partition = partition;
    this.listing = new LeafListing(partition, leaves, hasher, store, config.listingKeysMax);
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
    if (covered > this.listing.leaves.length || (keys.length === 0 && !isLast)) return "wrong";
    for (const { key, state } of keys) this.#theirs.set(key, state);
    if (this.#theirs.size !== from + keys.length) return "wrong";
    if (this.#theirs.size > this.#node.config.listingKeysMax * OVERSIZE_FACTOR) return "wrong";
    this.#theirCovered = covered;
    this.#hasAllPages = isLast;
    return "added";
  }

  /** Extends `keysToSync` by one slice. Returns true once all keys are compared. */
  compareSlice(now: Instant): boolean {
    const { listing } = this;
    const covered = Math.min(this.#theirCovered, listing.covered);
    this.#remaining ??= this.#allKeys();
    for (let count = 0; count < SLICE_KEYS; count++) {
      const { value: key } = this.#remaining.next();
      if (key === undefined) return true;
      if (!listing.covers(key, covered)) continue;
      this.comparedCount++;
      const [ours, theirs] = [listing.states.get(key), this.#theirs.get(key)];
      if (ours !== undefined && isSameState(ours, theirs)) continue;
      if (this.#needsSync(now, key, theirs)) this.keysToSync.push(key);
    }
    return false;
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
    if (isReadableThere || isReadableHere) return true;
    if (theirs === "damaged" || ours === DAMAGED) this.stuckCount++;
    return false;
  }
}

function isSameState(ours: DigestRead, theirs: KeyState | undefined): boolean {
  return typeof theirs === "object" && isSameDigest(ours, theirs);
}
