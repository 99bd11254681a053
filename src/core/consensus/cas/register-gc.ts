/**
 * How registers without a value are forgotten in the end: no row of them is left.
 *
 *     the home of a key stores a tombstone ──▶ resting ──▶ Removal: do all owners hold it? ──▶ gone
 *     a slow walk finds one that was left ──────▲                 └─ no: until the next walk
 *
 * All owners have to be there, so it is tried by the first of them, and only while no partition
 * moves. Everything else is missed, and found again: what rests is not written down, a removal is
 * tried once, and an owner may miss the last word of it. So each of them walks over all it holds.
 *
 * That is safe at any moment (`register/removal.ts`): an operation that comes once more when
 * nothing of it is left finds the floor, and stays unknown. The rest is there so that none comes.
 *
 * A promise for a value that never came leaves a row too, and goes the same way.
 */
import { Deadline, type DeadlineWheel, type DeadlineTarget } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { PaxosResponse, PaxosRequest } from "../paxos/messages.ts";
import type { Proposer } from "../paxos/proposer.ts";
import { RegisterRemoval } from "../paxos/removal.ts";
import type { AcceptorSet } from "../paxos/round.ts";
import { isEmpty, promiseOf, type AcceptorState } from "../paxos/acceptor-state.ts";
import type { AcceptorStore } from "./acceptor-store.ts";
import { TombstoneScanner } from "./tombstone-scanner.ts";

/** How deleted registers are forgotten: when, and how many at a time. */

export interface RegisterGcConfig {
  /**
   * A tombstone rests so long before. It knows which operations were done: as long as one of them
   * may be tried again by a call that still waits, that must be remembered.
   */
  readonly graceMs: number;
  /** From the end of one walk over all registers to the next. */
  readonly scanIntervalMs: number;
  /** Tombstones that are known to rest. Beyond that a walk has to wait, or to find them again. */
  readonly candidatesMax: number;
  /** Removals under way. */
  readonly removalsMax: number;
  /** Rows that are looked at in one go, and the pause after them. */
  readonly sliceRows: number;
  readonly pauseMs: number;
}

export const DEFAULT_REGISTER_GC_CONFIG: RegisterGcConfig = {
  graceMs: 60_000,
  scanIntervalMs: 3_600_000,
  candidatesMax: 16_384,
  removalsMax: 16,
  sliceRows: 64,
  pauseMs: 50,
};

export interface RegisterGcDeps {
  readonly self: NodeId;
  readonly config: RegisterGcConfig;
  readonly rows: AcceptorStore;
  readonly proposer: Proposer;
  readonly deadlines: DeadlineWheel;
  readonly layout: () => Layout;
  readonly acceptorSetOf: (partition: number) => AcceptorSet;
  readonly isUp: (peer: NodeId) => boolean;
  /** Somebody here waits for an operation on it. */
  readonly hasPendingOperation: (key: Key) => boolean;
  readonly send: (to: NodeId, request: PaxosRequest) => void;
  readonly nextId: () => number;
  readonly throttle: () => RegisterGcThrottle;
  /** What this node was sent by itself is to be heard. */
  readonly onSent: (now: Instant) => void;
}

/** What clients leave for work that nobody waits for. */
export interface RegisterGcThrottle {
  mayRunAntiEntropy(now: Instant): boolean;
  /** Some was done, after which it usually rests so long. */
  onAntiEntropySlice(now: Instant, defaultPauseMs: number): void;
}

interface GcCandidate {
  readonly partition: number;
  readonly eligibleAt: Instant;
}

interface RemovalAttempt {
  readonly partition: number;
  readonly key: Key;
  readonly removal: RegisterRemoval;
  readonly expiresAt: Instant;
}

const REMOVAL_TIMEOUT_MS = 1_000;

export class RegisterGc implements DeadlineTarget {
  readonly #deps: RegisterGcDeps;
  readonly #deadline: Deadline = new Deadline(this);
  /** In the order in which they came, which is that of their ends. */
  readonly #candidates: Map<Key, GcCandidate> = new Map();
  readonly #attempts: Map<number, RemovalAttempt> = new Map();
  readonly #scanner: TombstoneScanner;
  #nextScanAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(deps: RegisterGcDeps) {
    this.#deps = deps;
    this.#scanner = new TombstoneScanner(deps.self, deps.rows, deps.layout);
  }

  start(now: Instant): void {
    if (this.#deps.rows.isUsed) this.#schedule(now);
  }

  /** What this node holds of a register now, if anything. */
  onStored(now: Instant, partition: number, key: Key, vote: AcceptorState | undefined): void {
    this.#candidates.delete(key);
    const { self, layout } = this.#deps;
    const isPreferredCoordinator = layout().owners(partition)[0] === self;
    const isCandidate = vote !== undefined && isEmpty(vote) && !this.#isBeingRemoved(key);
    if (isPreferredCoordinator && isCandidate) this.#addCandidate(now, partition, key);
    this.#schedule(now);
  }

  /** Whether it was meant for this. */
  onResponse(now: Instant, from: NodeId, response: PaxosResponse): boolean {
    const attempt = this.#attempts.get(response.id);
    if (attempt === undefined) return false;
    const { partition, key, removal } = attempt;
    if (response.kind === "promised") removal.onPromised(from, response);
    else if (response.kind === "accepted") removal.onAccepted(from, response);
    else removal.onRejected(from, response);
    if (removal.outcome === undefined) return true;
    this.#attempts.delete(response.id);
    if (removal.outcome !== "renewed") return true;
    this.#addCandidate(now, partition, key);
    this.#schedule(now);
    return true;
  }

  onDeadline(now: Instant): void {
    const { throttle, onSent } = this.#deps;
    for (const [id, { expiresAt }] of this.#attempts) {
      if (now >= expiresAt) this.#attempts.delete(id);
    }
    if (throttle().mayRunAntiEntropy(now)) {
      this.#continueScan(now);
      this.#removeDueCandidates(now);
    }
    this.#schedule(now);
    onSent(now);
  }

  /**
   * What a removal stores itself is no reason for another one. They would never end while an owner
   * has lost its votes, and it could not learn them again: their ballots would be above its own.
   */
  #isBeingRemoved(key: Key): boolean {
    for (const attempt of this.#attempts.values()) if (attempt.key === key) return true;
    return false;
  }

  #schedule(now: Instant): void {
    const { config, deadlines } = this.#deps;
    const [oldest] = this.#candidates.values();
    const dueAt = Math.min(this.#nextScanAt, oldest?.eligibleAt ?? Number.POSITIVE_INFINITY);
    const at = Math.max(dueAt, now + config.pauseMs);
    if (!this.#deadline.isSet || at < this.#deadline.dueMs) deadlines.set(this.#deadline, at);
  }

  #addCandidate(now: Instant, partition: number, key: Key): void {
    const { graceMs, candidatesMax } = this.#deps.config;
    if (this.#candidates.size >= candidatesMax || this.#candidates.has(key)) return;
    this.#candidates.set(key, { partition, eligibleAt: now + graceMs });
  }

  /** It waits while there is no room for what it may find. */
  #continueScan(now: Instant): void {
    const { config, throttle } = this.#deps;
    const { pauseMs, candidatesMax, sliceRows, scanIntervalMs } = config;
    if (now < this.#nextScanAt || this.#candidates.size >= candidatesMax) return;
    for (const { partition, key } of this.#scanner.next(sliceRows)) {
      this.#addCandidate(now, partition, key);
    }
    if (this.#scanner.isAtStart) this.#nextScanAt = now + scanIntervalMs;
    throttle().onAntiEntropySlice(now, pauseMs);
  }

  #removeDueCandidates(now: Instant): void {
    for (const [key, { partition, eligibleAt }] of this.#candidates) {
      if (now < eligibleAt || this.#attempts.size >= this.#deps.config.removalsMax) return;
      this.#candidates.delete(key);
      if (this.#canRemove(partition, key)) this.#remove(now, partition, key);
    }
  }

  #canRemove(partition: number, key: Key): boolean {
    const { acceptorSetOf, isUp, hasPendingOperation, layout, rows, self } = this.#deps;
    if (layout().change !== undefined || hasPendingOperation(key)) return false;
    if (!layout().isHolder(self, partition)) return false;
    if (!acceptorSetOf(partition).voters.flat().every(isUp)) return false;
    const stored = rows.read(partition, key);
    return stored === DAMAGED || (stored.vote !== undefined && isEmpty(stored.vote));
  }

  #remove(now: Instant, partition: number, key: Key): void {
    const { config, acceptorSetOf, isUp, nextId, proposer, rows, send, throttle } = this.#deps;
    const id = nextId();
    const stored = rows.read(partition, key);
    // With a lower ballot it would be refused for certain.
    if (stored !== DAMAGED) proposer.onSeen(promiseOf(stored));
    const observedBallot = stored === DAMAGED ? NO_BALLOT : (stored.vote?.accepted ?? NO_BALLOT);
    const deps = { id, key, proposer, observedBallot, isUp, send };
    const removal = new RegisterRemoval(deps, acceptorSetOf(partition));
    this.#attempts.set(id, { partition, key, removal, expiresAt: now + REMOVAL_TIMEOUT_MS });
    removal.start();
    throttle().onAntiEntropySlice(now, config.pauseMs);
  }
}
