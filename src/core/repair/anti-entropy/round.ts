/**
 * The initiator's side of one anti-entropy round. It checks whether a peer stores the same data for
 * a partition, and syncs the keys that differ.
 *
 *     roots ─▶ first ─▶ second ─▶ keys ─▶ comparing ─▶ syncing ─▶ done
 *       └─ equal: in sync
 *
 * Most differences between two replicas are writes in flight, and repairing those would double the
 * write traffic. The round therefore skips leaves that this node wrote in the last few seconds. To
 * exclude writes on their way to this node, it compares the other leaves twice, and examines only
 * those that differ with the same two hashes both times. Even then, it skips keys that either side
 * wrote in the last few seconds. A round never waits for writes to arrive. A thorough round skips
 * only such keys, and examines every leaf that differs.
 *
 * Records flow in one push per direction, and the receiver merges them. The initiator offers its
 * record. The responder merges it, and returns the key, with its own record if that still differs:
 *
 *     initiator   responder        offer      response
 *     newer       older, or none   record     —
 *     older       newer            record     record
 *     none        a record         —          record
 *     damaged     a record         —          record
 *     a record    damaged          record     —
 *
 * A damaged row needs the other side's copy and never counts as absent. A tombstone is a record
 * like any other.
 *
 * Each request is resent until its response arrives, and other responses are ignored. A round
 * always ends, at the latest at its deadline or when the peer stops responding.
 */
import { assert, unreachable } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { BlockRow } from "../../stream/block.ts";
import type { Push } from "../../stream/push.ts";
import type { AntiEntropyResult } from "./events.ts";
import type { AntiEntropyEnv } from "./env.ts";
import { KeyComparison } from "./key-comparison.ts";
import type { LeafListing } from "./leaf-listing.ts";
import { LEAVES_PER_BRANCH } from "../../storage/merkle-shape.ts";
import { type MerkleTree } from "../../storage/merkle-tree.ts";
import { LOAD_POLL_MS } from "../../storage/row-cache.ts";
import {
  type BranchesResponse,
  type AntiEntropyResponse,
  type AntiEntropyRequest,
  type LeafKeysRequest,
  type LeafKeysResponse,
  type LeavesResponse,
} from "./messages.ts";
import { mergeInto, rowToSend } from "./store.ts";

export interface AntiEntropyRoundDeps extends AntiEntropyEnv {
  readonly id: number;
  readonly peer: NodeId;
  readonly partition: number;
  readonly epoch: number;
  readonly isThorough: boolean;
  readonly gcEpoch: () => number;
  /** Whether this node wrote a key of the leaf in the last few seconds. */
  isLeafRecent(now: Instant, leaf: number): boolean;
  /** Called when the last block has ended the round. */
  onSynced(now: Instant): void;
  /** Reports all leaves that differ in the first pass. */
  onCompared(leaves: readonly number[]): void;
  send(request: AntiEntropyRequest): void;
}

/** 2^32 divided by the golden ratio, whose multiples spread the first leaves of rounds evenly. */
const ROTATION_STEP = 0x9e3779b9;
const KEYS_PER_TIMEOUT = 1_000_000;

type Phase = "roots" | "first" | "second" | "keys" | "comparing" | "syncing";

export class AntiEntropyRound {
  readonly id: number;
  readonly peer: NodeId;
  readonly partition: number;
  readonly epoch: number;
  readonly startedAt: Instant;
  keysCompared = 0;
  keysMoved = 0;
  keysUnchanged = 0;
  keysRecent = 0;
  keysStuck = 0;
  /** Set when the round has ended. */
  result: AntiEntropyResult | undefined = undefined;
  readonly #deps: AntiEntropyRoundDeps;
  readonly #roundDeadline: Instant;
  #phase: Phase = "roots";
  /** The request that awaits a response, or undefined if the next step is local. */
  #request: AntiEntropyRequest | undefined = undefined;
  /** When to resend the request or take the next step. */
  #wakeAt: Instant = Number.POSITIVE_INFINITY;
  #lastResponseAt: Instant;
  #keepAliveAt: Instant = 0;
  #branches: readonly number[] = [];
  #differences: readonly LeafDifference[] = [];
  #keys: KeyComparison | undefined = undefined;
  #offers: Push<Key> | undefined = undefined;
  #unreturned: Set<Key> = new Set();
  /** The keys whose merge has changed nothing on one of the two sides. */
  readonly #unchanged: Set<Key> = new Set();

  constructor(now: Instant, deps: AntiEntropyRoundDeps, tree: MerkleTree) {
    const { id, peer, partition, epoch } = deps;
    this.id = id;
    this.peer = peer;
    this.partition = partition;
    this.epoch = epoch;
    this.startedAt = now;
    this.#deps = deps;
    // A listing can walk all keys, so a fixed limit would end every round of a large partition.
    const timeouts = 1 + Math.floor(deps.store.keyCount(partition) / KEYS_PER_TIMEOUT);
    this.#roundDeadline = now + timeouts * deps.config.roundTimeoutMs;
    this.#lastResponseAt = now;
    const { hi, lo } = tree.root;
    this.#send(now, {
      kind: "root-request",
      id,
      epoch,
      gcEpoch: deps.gcEpoch(),
      partition,
      rootHigh: hi,
      rootLow: lo,
    });
  }

  get nextDeadline(): Instant {
    return Math.min(this.#wakeAt, this.#responseDeadline, this.#roundDeadline);
  }

  /** The local scan. `AntiEntropy` advances it in paced slices. */
  get listing(): LeafListing | undefined {
    return this.#keys?.listing;
  }

  /** Ends the round, unless it has already ended. */
  end(result: AntiEntropyResult): void {
    this.result ??= result;
  }

  /** Call this once the round has a result. */
  close(now: Instant): void {
    this.#offers?.close(now);
  }

  /** Merges a block of the responder's push. */
  onReturned(now: Instant, rows: readonly BlockRow[], done: (now: Instant) => void): void {
    if (this.result !== undefined || this.#phase !== "syncing") return done(now);
    const awaited = rows.filter(({ key }) => this.#unreturned.delete(key));
    const changed = mergeInto(this.#deps.store, this.partition, awaited, done);
    this.keysMoved += awaited.length;
    const unchanged = awaited.map(({ key }) => key).filter((key) => !changed.has(key));
    this.#onMerged(now, unchanged);
  }

  onResponse(now: Instant, response: AntiEntropyResponse): void {
    if (this.result !== undefined) return;
    this.#lastResponseAt = now;
    switch (response.kind) {
      case "root-match":
        return this.#phase === "roots" ? this.end("in-sync") : undefined;
      case "branches-response":
        return this.#onBranches(now, response);
      case "leaves-response":
        return this.#onLeaves(now, response);
      case "leaf-keys-response":
        return this.#onKeys(now, response);
      case "round-rejected":
        return this.end(response.reason);
      default:
        return unreachable(response);
    }
  }

  /** Before `readyAt`, the round handles timeouts and resends but starts no new step. */
  advance(now: Instant, readyAt: Instant): void {
    if (this.result !== undefined) return;
    if (now >= this.#roundDeadline) return this.end("late");
    // Rule A10: a round that waited forever would keep this node from comparing any other pair.
    if (now >= this.#responseDeadline) return this.end("unresponsive");
    if (now < this.#wakeAt) return;
    if (this.#request !== undefined) return this.#send(now, this.#request);
    this.#keepAlive(now);
    if (this.#phase === "keys") this.#pauseUntil(this.#keepAliveAt);
    else if (now < readyAt) this.#pauseUntil(readyAt);
    else this.#compare(now, this.#keys!);
  }

  /** Call this after the local listing has advanced. */
  onListed(now: Instant): void {
    if (this.#phase === "keys" && this.#keys?.isComplete === true) this.#compare(now, this.#keys);
  }

  get #responseDeadline(): Instant {
    const isAwaiting = this.#request !== undefined || this.#phase === "syncing";
    return isAwaiting
      ? this.#lastResponseAt + this.#deps.config.responseTimeoutMs
      : Number.POSITIVE_INFINITY;
  }

  #send(now: Instant, request: AntiEntropyRequest): void {
    if (this.#request === undefined) this.#lastResponseAt = now;
    this.#request = request;
    this.#wakeAt = this.#keepAliveAt = now + this.#deps.config.resendMs;
    this.#deps.send(request);
  }

  /** Stops waiting for a response and schedules the next local step. */
  #pauseUntil(at: Instant): void {
    this.#request = undefined;
    this.#wakeAt = at;
  }

  #onBranches(now: Instant, { hashes }: BranchesResponse): void {
    const tree = this.#tree();
    if (this.#phase !== "roots" || tree === undefined) return;
    const differing = differingIndexes(tree.branchHashes(), hashes);
    if (differing.length === 0) return this.end("unstable");
    this.#phase = "first";
    this.#branches = differing;
    this.#send(now, { kind: "leaves-request", id: this.id, pass: 1, branches: differing });
  }

  #onLeaves(now: Instant, { pass, branches, hashes }: LeavesResponse): void {
    const isAwaited = this.#phase === (pass === 1 ? "first" : "second");
    const tree = this.#tree();
    // Rule A2: the hashes must be those of the awaited pass and branches.
    if (!isAwaited || tree === undefined || !isSameList(branches, this.#branches)) return;
    const differing = leafDifferences(branches, tree.leafHashes(branches), hashes);
    if (pass === 1) this.#onFirstPass(now, differing);
    else this.#onSecondPass(now, differing);
  }

  #onFirstPass(now: Instant, all: readonly LeafDifference[]): void {
    this.#deps.onCompared(all.map(({ leaf }) => leaf));
    const { isThorough } = this.#deps;
    // Rule A11: a thorough round also examines the leaves that are being written.
    const differing = all.filter(({ leaf }) => isThorough || !this.#deps.isLeafRecent(now, leaf));
    if (differing.length === 0) return this.end("unstable");
    const fraction = (Math.imul(this.id, ROTATION_STEP) >>> 0) / 2 ** 32;
    const start = Math.floor(fraction * differing.length);
    // Rule A12: a listing may cover only the first leaves, so each round starts at a different one.
    this.#differences = [...differing.slice(start), ...differing.slice(0, start)];
    // No hash has had time to change, so all of these differences count as persistent.
    if (isThorough) return this.#onSecondPass(now, differing);
    this.#branches = branchesOf(this.#differences);
    this.#phase = "second";
    this.#send(now, { kind: "leaves-request", id: this.id, pass: 2, branches: this.#branches });
  }

  #onSecondPass(now: Instant, differing: readonly LeafDifference[]): void {
    const leaves = persistentLeaves(this.#differences, differing);
    if (leaves.length === 0) return this.end("unstable");
    this.#keys = new KeyComparison(this.#deps, this.partition, leaves, this.id);
    this.#phase = "keys";
    this.#send(now, { kind: "leaf-keys-request", id: this.id, from: 0, leaves });
  }

  #onKeys(now: Instant, response: LeafKeysResponse): void {
    const keys = this.#keys;
    if (this.#phase !== "keys" || keys === undefined) return;
    const result = keys.add(response);
    if (result === "known") return;
    if (result === "wrong") return this.end("ended");
    if (!keys.hasAllPages) return this.#send(now, this.#keysRequest(keys));
    this.#pauseUntil(now + this.#deps.config.resendMs);
    this.onListed(now);
  }

  /** Keeps the peer's session open while this node lists, loads and compares its keys. */
  #keepAlive(now: Instant): void {
    if (now < this.#keepAliveAt) return;
    this.#keepAliveAt = now + this.#deps.config.resendMs;
    this.#deps.send(this.#keysRequest(this.#keys!));
  }

  #keysRequest({ receivedCount, listing }: KeyComparison): LeafKeysRequest {
    return { kind: "leaf-keys-request", id: this.id, from: receivedCount, leaves: listing.leaves };
  }

  #compare(now: Instant, keys: KeyComparison): void {
    this.#phase = "comparing";
    if (!keys.compareSlice(now)) return this.#pauseUntil(keys.isLoading ? now + LOAD_POLL_MS : now);
    this.keysCompared = keys.comparedCount;
    this.keysRecent = keys.recentCount;
    this.keysStuck = keys.stuckCount;
    this.#keys = undefined;
    if (keys.keysToSync.length === 0) this.end(this.#finalResult());
    else this.#sync(now, keys.keysToSync);
  }

  #sync(now: Instant, keys: readonly Key[]): void {
    assert(this.#offers === undefined, "a round offers its records once");
    const { pushes, store, job } = this.#deps;
    this.#phase = "syncing";
    this.#pauseUntil(Infinity);
    this.#lastResponseAt = now;
    this.#unreturned = new Set(keys);
    const address = { to: this.peer, subjectKind: "leaves", tag: this.id } as const;
    this.#offers = pushes.open<Key>(now, address, {
      job,
      read: (_now, key) => rowToSend(store, this.partition, key),
      onStored: (at, _stored, skipped) => this.#onMerged(at, skipped),
    });
    for (const key of keys) this.#offers.add(now, key);
  }

  /** Called when either side has merged a block. */
  #onMerged(now: Instant, unchanged: readonly Key[]): void {
    this.#lastResponseAt = now;
    for (const key of unchanged) {
      if (this.#unchanged.delete(key)) this.keysUnchanged++;
      else this.#unchanged.add(key);
    }
    if (this.#unreturned.size + this.#offers!.size > 0) return;
    this.end(this.#finalResult());
    this.#deps.onSynced(now);
  }

  #finalResult(): AntiEntropyResult {
    if (this.keysMoved > this.keysUnchanged) return "repaired";
    return this.keysMoved + this.keysStuck > 0 ? "stuck" : "unstable";
  }

  /** Returns the tree, or ends the round if this node has lost the partition. */
  #tree(): MerkleTree | undefined {
    const tree = this.#deps.tree(this.partition);
    if (tree === undefined) this.end("moved");
    return tree;
  }
}

function isSameList(left: readonly number[], right: readonly number[]): boolean {
  return left.length === right.length && left.every((item, index) => item === right[index]);
}

/**
 * A leaf whose local hash differs from the peer's.
 *
 * If both hashes are unchanged later, the difference is probably not a write in flight, because its
 * arrival would have changed one of them.
 */

interface LeafDifference {
  readonly leaf: number;
  /** The high and low half of the hash. */
  readonly ours: readonly [number, number];
  readonly theirs: readonly [number, number];
}

/** Returns the indexes at which two lists of hashes differ. Each hash takes two words. */
function differingIndexes(ours: Uint32Array, theirs: Uint32Array): readonly number[] {
  const indexes: number[] = [];
  for (let index = 0; index * 2 < ours.length; index++) {
    const isLow = ours[index * 2 + 1] === theirs[index * 2 + 1];
    if (!isLow || ours[index * 2] !== theirs[index * 2]) indexes.push(index);
  }
  return indexes;
}

/** Returns the differing leaves of these branches. */
function leafDifferences(
  branches: readonly number[],
  ours: Uint32Array,
  theirs: Uint32Array,
): readonly LeafDifference[] {
  return differingIndexes(ours, theirs).map((index) => {
    const branch = branches[Math.floor(index / LEAVES_PER_BRANCH)]!;
    const leaf = branch * LEAVES_PER_BRANCH + (index % LEAVES_PER_BRANCH);
    return { leaf, ours: hashAt(ours, index), theirs: hashAt(theirs, index) };
  });
}

/** Returns the leaves that differ in both comparisons, with the same pair of hashes. */
function persistentLeaves(
  before: readonly LeafDifference[],
  now: readonly LeafDifference[],
): readonly number[] {
  const again = new Map(now.map((difference) => [difference.leaf, difference]));
  const persistent = before.filter((difference) => {
    const { leaf, ours, theirs } = difference;
    const after = again.get(leaf);
    return after !== undefined && isSame(ours, after.ours) && isSame(theirs, after.theirs);
  });
  return persistent.map(({ leaf }) => leaf);
}

/** Returns the branches that contain these leaves, in ascending order. */
function branchesOf(differences: readonly LeafDifference[]): readonly number[] {
  const branches = new Set(differences.map(({ leaf }) => Math.floor(leaf / LEAVES_PER_BRANCH)));
  return [...branches].sort((left, right) => left - right);
}

function hashAt(hashes: Uint32Array, index: number): readonly [number, number] {
  return [hashes[index * 2]!, hashes[index * 2 + 1]!];
}

function isSame(left: readonly [number, number], right: readonly [number, number]): boolean {
  return left[0] === right[0] && left[1] === right[1];
}
