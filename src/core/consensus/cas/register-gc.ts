/**
 * Garbage-collects registers without a value, so that no row of them remains.
 *
 *     first owner stores a tombstone ──▶ grace period ──▶ RegisterRemoval ──all accept──▶ removed
 *     a slow scan finds a leftover ────────▲                   └─ otherwise: until the next scan
 *
 * A removal needs all owners, so the first owner attempts it, and only while no layout change is in
 * progress. Candidates can be missed: they are not persisted, a removal is tried only once, and an
 * owner may miss the final message. Every owner therefore also scans all its registers
 * periodically.
 *
 * Removal is safe at any time (see `paxos/removal.ts`). An operation that is retried after its
 * record is gone finds the floor, and its outcome stays unknown. The grace period avoids such
 * retries.
 *
 * A promise that was never followed by a value also leaves a row, which is collected the same way.
 *
 * A partition's floor is the highest ballot of a removed tombstone. A register without a row counts
 * as having promised that ballot.
 */
import { Deadline, type DeadlineWheel, type DeadlineTarget } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import { type BackgroundJob, SLICE_ROWS } from "../../base/background-scheduler.ts";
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

/** The timing and limits of register garbage collection. */

export interface RegisterGcConfig {
  /**
   * How long a tombstone is kept. It records the operations that were applied, which must be
   * remembered as long as a waiting call may retry one of them.
   */
  readonly graceMs: number;
  /** The time from the end of one full scan to the start of the next. */
  readonly scanIntervalMs: number;
  /**
   * The maximum number of tombstones in their grace period. At the limit, the scan pauses, and new
   * tombstones are left for a later scan.
   */
  readonly candidatesMax: number;
  /** The maximum number of concurrent removals. */
  readonly removalsMax: number;
  /** The number of rows scanned per slice. `pauseMs` is the pause between slices. */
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
  /** Whether an operation on the key is running or queued on this node. */
  readonly hasPendingOperation: (key: Key) => boolean;
  readonly send: (to: NodeId, request: PaxosRequest) => void;
  readonly nextId: () => number;
  readonly job: BackgroundJob;
  /** Called after sending, so that messages to this node itself are handled. */
  readonly onSent: (now: Instant) => void;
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
  /** In insertion order, which is also the order in which the grace periods end. */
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

  /** Called with the state that this node has just stored for a register, if any. */
  onStored(now: Instant, partition: number, key: Key, vote: AcceptorState | undefined): void {
    this.#candidates.delete(key);
    const { self, layout } = this.#deps;
    const isPreferredCoordinator = layout().owners(partition)[0] === self;
    const isCandidate = vote !== undefined && isEmpty(vote) && !this.#isBeingRemoved(key);
    if (isPreferredCoordinator && isCandidate) this.#addCandidate(now, partition, key);
    this.#schedule(now);
  }

  /** Returns true if the response belongs to a removal attempt. */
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
    const { job, onSent } = this.#deps;
    for (const [id, { expiresAt }] of this.#attempts) {
      if (now >= expiresAt) this.#attempts.delete(id);
    }
    if (now >= job.readyAt) {
      this.#continueScan(now);
      this.#removeDueCandidates(now);
    }
    this.#schedule(now);
    onSent(now);
  }

  /**
   * A removal's own writes must not queue another removal. Otherwise removals would repeat forever
   * while an owner has lost its state, and their ever higher ballots would block its recovery.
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

  /** Scans the next slice, unless the candidate list is full. */
  #continueScan(now: Instant): void {
    const { config, job } = this.#deps;
    const { candidatesMax, sliceRows, scanIntervalMs } = config;
    if (now < this.#nextScanAt || this.#candidates.size >= candidatesMax) return;
    for (const { partition, key } of this.#scanner.next(sliceRows)) {
      this.#addCandidate(now, partition, key);
    }
    if (this.#scanner.isAtStart) this.#nextScanAt = now + scanIntervalMs;
    job.charge(now, SLICE_ROWS);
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
    const { acceptorSetOf, isUp, nextId, proposer, rows, send, job } = this.#deps;
    const id = nextId();
    const stored = rows.read(partition, key);
    // A ballot below the local promise would certainly be rejected.
    if (stored !== DAMAGED) proposer.onSeen(promiseOf(stored));
    const observedBallot = stored === DAMAGED ? NO_BALLOT : (stored.vote?.accepted ?? NO_BALLOT);
    const deps = { id, key, proposer, observedBallot, isUp, send };
    const removal = new RegisterRemoval(deps, acceptorSetOf(partition));
    this.#attempts.set(id, { partition, key, removal, expiresAt: now + REMOVAL_TIMEOUT_MS });
    removal.start();
    job.charge(now, SLICE_ROWS);
  }
}
