/**
 * The initiator's side of one anti-entropy round. It checks whether a peer stores the same data for
 * a partition, and syncs the keys that differ.
 *
 *     roots ─▶ first ─▶ second ─▶ keys ─▶ comparing ─▶ sync-request ─▶ done
 *       └─ equal: in sync
 *
 * Most differences between two replicas are writes in flight, and repairing those would double the
 * write traffic. The round therefore skips leaves that this node wrote in the last few seconds. To
 * exclude writes on their way to this node, it compares the other leaves twice, and examines only
 * those that differ with the same two hashes both times. Even then, it skips keys that either side
 * wrote in the last few seconds. A round never waits for writes to arrive.
 *
 * Records flow in both directions, and the receiver merges them. The initiator offers its record.
 * The responder merges it, and returns its own record if that still differs:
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
import { unreachable } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { DAMAGED } from "../../storage/engine.ts";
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
  type SyncOffer,
  type SyncResponse,
  ROUND_LEAVES_MAX,
} from "./messages.ts";
import { mergeInto } from "./store.ts";

export interface AntiEntropyRoundDeps extends AntiEntropyEnv {
  readonly id: number;
  readonly peer: NodeId;
  readonly partition: number;
  readonly epoch: number;
  readonly gcEpoch: () => number;
  /** Whether this node wrote a key of the leaf in the last few seconds. */
  isLeafRecent(now: Instant, leaf: number): boolean;
  /** Whether background work has to share this node with clients. */
  isThrottled(now: Instant): boolean;
  /** Reports by how much a batch took longer than the fastest response of this round. */
  onBatchDelay(now: Instant, delayMs: number): void;
  /** Reports all leaves that differ in the first pass. */
  onCompared(leaves: readonly number[]): void;
  send(request: AntiEntropyRequest): void;
}

/** A batch is merged without interruption, so it is smaller while clients may be waiting. */
const SYNC_KEYS = { idle: 64, throttled: 8 };

/** 2^32 divided by the golden ratio, whose multiples spread the first leaves of rounds evenly. */
const ROTATION_STEP = 0x9e3779b9;

type Phase = "roots" | "first" | "second" | "keys" | "comparing" | "sync-request";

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
  #phase: Phase = "roots";
  /** The request that awaits a response, or undefined if the next step is local. */
  #request: AntiEntropyRequest | undefined = undefined;
  /** When to resend the request or take the next step. */
  #wakeAt: Instant = Number.POSITIVE_INFINITY;
  #lastResponseAt: Instant;
  #sentAt: Instant = 0;
  #fastestMs = Number.POSITIVE_INFINITY;
  #branches: readonly number[] = [];
  #differences: readonly LeafDifference[] = [];
  #keys: KeyComparison | undefined = undefined;
  #keysToSync: readonly Key[] = [];
  #syncedCount = 0;
  #step = 0;

  constructor(now: Instant, deps: AntiEntropyRoundDeps, tree: MerkleTree) {
    const { id, peer, partition, epoch } = deps;
    this.id = id;
    this.peer = peer;
    this.partition = partition;
    this.epoch = epoch;
    this.startedAt = now;
    this.#deps = deps;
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

  /**
   * Whether records from before this GC epoch may be in flight. Only a `sync-request` and its
   * response carry records, and both are read after the request is stamped. The round itself may
   * therefore last any number of epochs.
   */
  hasRecordsBefore(gcEpoch: number): boolean {
    return this.#request?.kind === "sync-request" && this.#request.gcEpoch < gcEpoch;
  }

  /** Ends the round, unless it has already ended. */
  end(result: AntiEntropyResult): void {
    this.result ??= result;
  }

  onResponse(now: Instant, response: AntiEntropyResponse): void {
    if (this.result !== undefined) return;
    this.#lastResponseAt = now;
    this.#fastestMs = Math.min(this.#fastestMs, now - this.#sentAt);
    switch (response.kind) {
      case "root-match":
        return this.#phase === "roots" ? this.end("in-sync") : undefined;
      case "branches-response":
        return this.#onBranches(now, response);
      case "leaves-response":
        return this.#onLeaves(now, response);
      case "leaf-keys-response":
        return this.#onKeys(now, response);
      case "sync-response":
        return this.#onSyncResponse(now, response);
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
    if (now >= this.#responseDeadline) return this.end("unresponsive");
    if (now < this.#wakeAt) return;
    if (this.#request !== undefined) return this.#send(now, this.#request);
    if (this.#phase === "keys") this.#keepAlive(now);
    else if (now < readyAt) this.#pauseUntil(readyAt);
    else if (this.#keys !== undefined) this.#compare(now, this.#keys);
    else this.#syncNext(now);
  }

  /** Call this after the local listing has advanced. */
  onListed(now: Instant): void {
    if (this.#phase === "keys" && this.#keys?.isComplete === true) this.#compare(now, this.#keys);
  }

  get #roundDeadline(): Instant {
    return this.startedAt + this.#deps.config.roundTimeoutMs;
  }

  get #responseDeadline(): Instant {
    const isAwaiting = this.#request !== undefined;
    return isAwaiting
      ? this.#lastResponseAt + this.#deps.config.responseTimeoutMs
      : Number.POSITIVE_INFINITY;
  }

  #send(now: Instant, request: AntiEntropyRequest): void {
    if (this.#request === undefined) this.#lastResponseAt = now;
    this.#request = request;
    this.#sentAt = now;
    this.#wakeAt = now + this.#deps.config.resendMs;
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
    if (!isAwaited || tree === undefined || !isSameList(branches, this.#branches)) return;
    const differing = leafDifferences(branches, tree.leafHashes(branches), hashes);
    if (pass === 1) this.#onFirstPass(now, differing);
    else this.#onSecondPass(now, differing);
  }

  /**
   * If too many leaves differ, each round selects a different subset, so that leaves that cannot be
   * repaired do not starve the others.
   */
  #onFirstPass(now: Instant, all: readonly LeafDifference[]): void {
    this.#deps.onCompared(all.map(({ leaf }) => leaf));
    const differing = all.filter(({ leaf }) => !this.#deps.isLeafRecent(now, leaf));
    if (differing.length === 0) return this.end("unstable");
    const fraction = (Math.imul(this.id, ROTATION_STEP) >>> 0) / 2 ** 32;
    const start = Math.floor(fraction * differing.length);
    const rotated = [...differing.slice(start), ...differing.slice(0, start)];
    this.#differences = rotated.slice(0, ROUND_LEAVES_MAX);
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

  /** Keeps the peer's session open while the local scan is still running. */
  #keepAlive(now: Instant): void {
    if (this.#keys !== undefined) this.#deps.send(this.#keysRequest(this.#keys));
    this.#pauseUntil(now + this.#deps.config.resendMs);
  }

  #keysRequest({ receivedCount, listing }: KeyComparison): LeafKeysRequest {
    return { kind: "leaf-keys-request", id: this.id, from: receivedCount, leaves: listing.leaves };
  }

  #compare(now: Instant, keys: KeyComparison): void {
    this.#phase = "comparing";
    if (!keys.compareSlice(now)) return this.#pauseUntil(keys.isLoading ? now + LOAD_POLL_MS : now);
    this.#keysToSync = keys.keysToSync;
    this.keysCompared = keys.comparedCount;
    this.keysRecent = keys.recentCount;
    this.keysStuck = keys.stuckCount;
    this.#keys = undefined;
    this.#phase = "sync-request";
    this.#syncNext(now);
  }

  #syncNext(now: Instant): void {
    const left = this.#keysToSync.length - this.#syncedCount;
    if (left === 0) return this.end(this.#finalResult());
    const { config } = this.#deps;
    const keysMax = this.#deps.isThrottled(now) ? SYNC_KEYS.throttled : SYNC_KEYS.idle;
    const offers: SyncOffer[] = [];
    let bytes = 0;
    for (const key of this.#keysToSync.slice(this.#syncedCount, this.#syncedCount + keysMax)) {
      const stored = this.#deps.store.record(this.partition, key);
      const record = stored === undefined || stored === DAMAGED ? EMPTY_BYTES : stored;
      bytes += key.length + record.length;
      if (offers.length > 0 && bytes > config.messageBytesMax) break;
      offers.push({ key, record });
    }
    this.#send(now, {
      kind: "sync-request",
      id: this.id,
      gcEpoch: this.#deps.gcEpoch(),
      step: ++this.#step,
      offers,
    });
  }

  #onSyncResponse(now: Instant, { step, results }: SyncResponse): void {
    const request = this.#request;
    if (request?.kind !== "sync-request" || step !== this.#step) return;
    const { offers } = request;
    const { store } = this.#deps;
    if (results.length === 0 || results.length > offers.length) return this.end("ended");
    for (const [index, { changed, record }] of results.entries()) {
      const changedHere = mergeInto(store, this.partition, offers[index]!.key, record);
      if (!changed && !changedHere) this.keysUnchanged++;
      this.keysMoved++;
    }
    this.#syncedCount += results.length;
    this.#deps.onBatchDelay(now, now - this.#sentAt - this.#fastestMs);
    this.#pauseUntil(now);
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
