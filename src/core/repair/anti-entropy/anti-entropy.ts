/**
 * A node's anti-entropy service. It finds differences between the replicas of a partition in the
 * background, and repairs them in both directions.
 *
 *             Merkle trees                    one per partition, which the engine keeps current
 *                  │
 *     schedule ─▶ round ⇄ the peer's responder
 *                  └── records, merged on both sides
 *
 * A node initiates one round at a time and responds to a few. Rounds, scans and key transfers
 * run in slices, at the pace that the background scheduler allows.
 *
 * A round is one comparison of one partition with one peer (see `round.ts`). It only merges
 * records, so it can lose no write. The replicas converge because each pair is compared again until
 * its roots are equal, and no round skips the same keys forever. Other subsystems rely on a
 * verified pair to have had the same rows, so only equal roots verify it. A comment that starts
 * with a rule refers to docs/internals/safety-rules.md.
 */
import { assert, unreachable } from "../../base/assert.ts";
import type { BackgroundJob } from "../../base/background-scheduler.ts";
import type { DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import { WorkTimer } from "../../base/work-timer.ts";
import type { Key } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Subsystem } from "../../protocol/subsystem.ts";
import type { Pushes, PushSink } from "../../stream/pushes.ts";
import type { RepairCommand, RepairReport } from "./admin.ts";
import type { AntiEntropyResult, AntiEntropyEvent } from "./events.ts";
import type { AntiEntropyEnv } from "./env.ts";
import { AntiEntropyRound } from "./round.ts";
import type { LeafListing } from "./leaf-listing.ts";
import { LEAVES } from "../../storage/merkle-shape.ts";
import { keyHash, leafOf } from "../../storage/merkle-tree.ts";
import type { AntiEntropyResponse, AntiEntropyMessage } from "./messages.ts";
import { RecentWrites } from "./recent-writes.ts";
import type { AntiEntropyConfig } from "./config.ts";
import type { AntiEntropyStore } from "./store.ts";
import { AntiEntropyResponder } from "./responder.ts";
import { type Pair, type RepairProgress, RepairSchedule } from "./schedule.ts";

export interface AntiEntropyEffects {
  send(to: NodeId, message: AntiEntropyMessage): void;
  emit(event: AntiEntropyEvent): void;
}

export interface AntiEntropyDeps {
  readonly self: NodeId;
  readonly config: AntiEntropyConfig;
  readonly random: Random;
  readonly store: AntiEntropyStore;
  readonly effects: AntiEntropyEffects;
  readonly isUp: (peer: NodeId) => boolean;
  readonly job: BackgroundJob;
  readonly pushes: Pushes;
  readonly deadlines: DeadlineWheel;
  /** A partition is not compared while it is refilled, because that would send its rows twice. */
  readonly isRefilling: (partition: number) => boolean;
  readonly layout: () => Layout;
  readonly gcEpoch: () => number;
  /** Whether messages from this GC epoch are no longer accepted. If so, the sender is notified. */
  readonly isGcEpochExpired: (from: NodeId, gcEpoch: number) => boolean;
  /** Whether to examine recently written leaves too. Under load, there may be no others. */
  readonly isUrgent?: (partition: number) => boolean;
  /** Receives all leaves that differed from the peer's in one comparison. */
  readonly onCompared?: (partition: number, peer: NodeId, differing: readonly number[]) => void;
  /** Called when a round finds nothing to repair among the writes from before `asOf`. */
  readonly onRepaired?: (partition: number, asOf: Instant) => void;
}

const NEVER = Number.POSITIVE_INFINITY;
/** The cost, in rows, of handling a message and the tree hashes in it. */
const MESSAGE_ROWS = 16;
const ID_START_MAX: number = 2 ** 48;

export class AntiEntropy implements Subsystem {
  readonly #deps: AntiEntropyDeps;
  readonly #node: AntiEntropyEnv;
  /** Indexed by the second word of the key hash, because the first selects the leaf. */
  readonly #recentKeys: RecentWrites;
  readonly #recentLeaves: RecentWrites;
  readonly #schedule: RepairSchedule;
  readonly #responder: AntiEntropyResponder;
  readonly #timer: WorkTimer;
  #round: AntiEntropyRound | undefined = undefined;
  #nextId: number;
  /** The round-robin position among the active scans. */
  #scanCursor = 0;
  #keysListed = 0;

  constructor(deps: AntiEntropyDeps) {
    const { config, random, store, effects, pushes, job } = deps;
    this.#deps = deps;
    pushes.register("leaves", (now, from, id) => this.#sinkFor(now, from, id));
    this.#timer = new WorkTimer(deps.deadlines, {
      dueAt: () => this.#dueAt(),
      run: (now) => this.#run(now),
    });
    this.#nextId = random.integer(ID_START_MAX);
    this.#schedule = new RepairSchedule(config, random, deps.isUp);
    this.#recentKeys = new RecentWrites(config.recentMs);
    this.#recentLeaves = new RecentWrites(config.recentMs);
    this.#node = {
      store,
      config,
      pushes,
      job,
      // Rule A6: a partition that is being refilled is not compared.
      tree: (partition) => (deps.isRefilling(partition) ? undefined : store.tree(partition)),
      isRecent: (now, key) => this.#recentKeys.has(now, keyHash(key).second),
      partitionOf: (key) => deps.layout().partitioner.of(key),
    };
    this.#responder = new AntiEntropyResponder({
      ...this.#node,
      epoch: () => deps.layout().epoch,
      epochOf: (partition) => deps.layout().epochOf(partition),
      isGcEpochExpired: deps.isGcEpochExpired,
      areReplicas: (partition, peer) => this.#areReplicas(partition, peer),
      hasPriority: (partition, peer) => this.#hasPriority(partition, peer),
      send: (to, response) => effects.send(to, response),
      emit: (event) => effects.emit(event),
      onInSync: (now, partition, peer) => this.#onInSync(now, { partition, peer }, now),
    });
  }

  /** Call this right after the record of a key has changed. */
  onChanged(now: Instant, partition: number, key: Key): void {
    const hash = keyHash(key);
    this.#recentKeys.onWrite(now, hash.second);
    this.#recentLeaves.onWrite(now, partition * LEAVES + leafOf(hash));
  }

  start(now: Instant): void {
    this.onLayout(now);
    this.#timer.start(now);
  }

  onLayout(now: Instant): void {
    const layout = this.#deps.layout();
    const pairs: Pair[] = [];
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (!layout.isOwner(this.#deps.self, partition)) continue;
      const peers = layout.owners(partition).filter((owner) => owner !== this.#deps.self);
      for (const peer of peers) pairs.push({ partition, peer });
    }
    this.#schedule.setPairs(now, pairs);
    const round = this.#round;
    // Rule A5: the two nodes may no longer own the partition.
    if (round !== undefined && round.epoch !== layout.epochOf(round.partition)) {
      this.#endRound(now, "moved");
    }
    this.#timer.update(now);
  }

  onPeerUp(now: Instant, peer: NodeId): void {
    this.#schedule.onPeerUp(now, peer);
    this.#timer.update(now);
  }

  /** Discards the results for a peer that has lost its rows. */
  onPeerRefilling(now: Instant, peer: NodeId): void {
    this.#schedule.onPeerRefilling(now, peer);
    this.#timer.update(now);
  }

  onRefilled(now: Instant, partition: number): void {
    this.#schedule.onRefilled(now, partition);
    this.#timer.update(now);
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    this.#responder.onPeerLost(now, peer);
    if (this.#round?.peer === peer) this.#endRound(now, "moved");
  }

  receive(now: Instant, from: NodeId, message: AntiEntropyMessage): void {
    this.#deps.job.charge(now, MESSAGE_ROWS);
    this.#handle(now, from, message);
    this.#timer.update(now);
  }

  #handle(now: Instant, from: NodeId, message: AntiEntropyMessage): void {
    switch (message.kind) {
      case "root-request":
      case "leaves-request":
      case "leaf-keys-request":
        return this.#responder.onRequest(now, from, message);
      case "round-done":
        return this.#responder.onDone(now, from, message.id);
      case "root-match":
      case "branches-response":
      case "leaves-response":
      case "leaf-keys-response":
      case "round-rejected":
        return this.#onResponse(now, from, message);
      default:
        return unreachable(message);
    }
  }

  #run(now: Instant): void {
    this.#responder.advance(now);
    const { readyAt } = this.#deps.job;
    this.#round?.advance(now, readyAt);
    this.#finishRound(now);
    if (now < readyAt) return;
    if (this.#round === undefined) this.#startRound(now);
    if (now >= this.#nextSlice()) this.#slice(now);
  }

  onIntervalShortened(now: Instant): void {
    this.#schedule.onIntervalShortened(now);
    this.#timer.update(now);
  }

  #dueAt(): Instant {
    const { readyAt } = this.#deps.job;
    const own = this.#round?.nextDeadline ?? Math.max(this.#schedule.nextDue, readyAt);
    const background = Math.max(this.#nextSlice(), readyAt);
    return Math.min(own, this.#responder.nextDeadline, background);
  }

  /** The rounds in progress, as initiator or responder. Zero when the node is idle. */
  get openRounds(): number {
    return (this.#round === undefined ? 0 : 1) + this.#responder.openCount;
  }

  /** Schedules one partition, or all, for immediate comparison. Returns the number of pairs. */
  requestRepair(now: Instant, partition?: number): number {
    const count = this.#schedule.request(now, partition);
    this.#timer.update(now);
    return count;
  }

  /** Executes an admin command and returns the resulting status. */
  execute(now: Instant, generation: number, command: RepairCommand): RepairReport {
    if (command.kind === "compare") this.requestRepair(now, command.partition);
    return { ...this.#schedule.report(now, generation, command), keysListed: this.#keysListed };
  }

  progress(now: Instant): RepairProgress {
    return this.#schedule.progress(now);
  }

  verifiedAt(partition: number, peer: NodeId): Instant | undefined {
    return this.#schedule.verifiedAt(partition, peer);
  }

  /**
   * Returns the time since which all partitions that this node shares with the peer were verified.
   */
  peerVerifiedAt(peer: NodeId): Instant {
    const layout = this.#deps.layout();
    let oldestAt = Infinity;
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (!layout.isOwner(this.#deps.self, partition) || !layout.isOwner(peer, partition)) continue;
      oldestAt = Math.min(oldestAt, this.verifiedAt(partition, peer) ?? -Infinity);
    }
    return oldestAt;
  }

  /** Compares all partitions with the peer soon, because it may lack a write that has no hint. */
  onWriteMissed(now: Instant, peer: NodeId): void {
    this.#schedule.onWriteMissed(now, peer);
    this.#timer.update(now);
  }

  #nextSlice(): Instant {
    return this.#listings().length > 0 ? 0 : NEVER;
  }

  #listings(): readonly LeafListing[] {
    const own = this.#round?.listing;
    const others = this.#responder.listings();
    return own === undefined || own.isComplete ? others : [own, ...others];
  }

  #sinkFor(now: Instant, from: NodeId, id: number): PushSink | undefined {
    const round = this.#round;
    if (round?.id !== id || round.peer !== from) return this.#responder.sinkFor(now, from, id);
    return {
      job: this.#deps.job,
      store: (at, rows, done) => round.onReturned(at, rows, (doneAt) => done(doneAt, true)),
    };
  }

  #startRound(now: Instant): void {
    const { effects, layout } = this.#deps;
    const pair = this.#schedule.take(now);
    if (pair === undefined) return;
    const { partition, peer, isThorough } = pair;
    assert(this.#areReplicas(partition, peer), "the schedule has only pairs of current owners");
    const tree = this.#node.tree(partition);
    if (tree === undefined) return this.#schedule.onResult(now, pair, "no-tree");
    // The peer is already comparing this pair, and a second round would transfer the same records.
    if (this.#responder.isOpen(partition, peer)) return this.#schedule.onResult(now, pair, "busy");
    const deps = {
      ...this.#node,
      id: ++this.#nextId,
      peer,
      partition,
      isThorough,
      epoch: layout().epochOf(partition),
      gcEpoch: this.#deps.gcEpoch,
      onSynced: (at: Instant) => {
        this.#finishRound(at);
        this.#timer.update(at);
      },
      isLeafRecent: (at: Instant, leaf: number) =>
        this.#deps.isUrgent?.(partition) !== true &&
        this.#recentLeaves.has(at, partition * LEAVES + leaf),
      onCompared: (leaves: readonly number[]) => this.#deps.onCompared?.(partition, peer, leaves),
      send: (request: AntiEntropyMessage) => effects.send(peer, request),
    };
    this.#round = new AntiEntropyRound(now, deps, tree);
  }

  #slice(now: Instant): void {
    const { sliceRows } = this.#deps.config;
    this.#deps.job.charge(now, sliceRows);
    const listings = this.#listings();
    this.#keysListed += listings[this.#scanCursor++ % listings.length]!.work(sliceRows);
    this.#responder.onListed(now);
    this.#round?.onListed(now);
    this.#finishRound(now);
  }

  #onResponse(now: Instant, from: NodeId, response: AntiEntropyResponse): void {
    const round = this.#round;
    // Rule A2: a late response describes the rows of another time, partition or peer.
    if (round !== undefined && round.id === response.id && round.peer === from) {
      round.onResponse(now, response);
      return this.#finishRound(now);
    }
    // A delayed request reopened a finished round on the peer. Close it, since nothing will follow.
    if (response.kind === "root-match" || response.kind === "round-rejected") return;
    this.#deps.effects.send(from, { kind: "round-done", id: response.id });
  }

  #endRound(now: Instant, result: AntiEntropyResult): void {
    this.#round?.end(result);
    this.#finishRound(now);
    this.#timer.update(now);
  }

  #finishRound(now: Instant): void {
    const round = this.#round;
    if (round?.result === undefined) return;
    const { id, peer, partition, startedAt, result } = round;
    this.#round = undefined;
    round.close(now);
    if (result !== "in-sync") this.#deps.effects.send(peer, { kind: "round-done", id });
    this.#deps.effects.emit({
      kind: "anti-entropy-finished",
      partition,
      peer,
      result,
      keysCompared: round.keysCompared,
      keysMoved: round.keysMoved,
      keysUnchanged: round.keysUnchanged,
      keysRecent: round.keysRecent,
      keysStuck: round.keysStuck,
      elapsedMs: now - startedAt,
    });
    this.#schedule.onMoved(round, round.keysMoved, round.keysUnchanged);
    if (result === "unstable" || result === "stuck") {
      // The round has skipped the writes that still counted as recent.
      const recentMs = 2 * this.#deps.config.recentMs;
      this.#deps.onRepaired?.(partition, startedAt - recentMs);
    }
    // Rule A3: the match is that of the root which this node has read at the start of the round.
    if (result === "in-sync") this.#onInSync(now, round, startedAt);
    else this.#schedule.onResult(now, round, result);
  }

  #onInSync(now: Instant, pair: Pair, at: Instant): void {
    const { partition, peer } = pair;
    this.#deps.onCompared?.(partition, peer, []);
    this.#deps.onRepaired?.(partition, now);
    // Rule A4: equal hashes do not verify a partition that has unreadable rows.
    if (this.#deps.store.hasDamagedRows(partition)) {
      return this.#schedule.onResult(now, pair, "stuck");
    }
    this.#deps.effects.emit({ kind: "verified-in-sync", partition, peer });
    this.#schedule.onInSync(now, pair, at);
  }

  /**
   * Simultaneous rounds in both directions would transfer records twice, so the lower node ID wins.
   */
  #hasPriority(partition: number, peer: NodeId): boolean {
    const round = this.#round;
    const isSame = round?.partition === partition && round.peer === peer;
    return isSame && this.#deps.self < peer;
  }

  #areReplicas(partition: number, peer: NodeId): boolean {
    const layout = this.#deps.layout();
    if (partition >= layout.partitionCount) return false;
    return layout.isOwner(this.#deps.self, partition) && layout.isOwner(peer, partition);
  }
}
