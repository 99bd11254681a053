/**
 * Garbage-collects deleted and expired registers, so that no row of them remains.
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
 * A value with a TTL costs no memory until it expires. The first owner requests a scan of its
 * partition for that time, but at most once per grace period.
 *
 * A promise that was never followed by a value also leaves a row, which is collected the same way.
 * However short the grace period is, a new promise gets the time for its accept. Otherwise every
 * prepare would start a removal, whose higher ballot would reject that accept.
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
import type { ExpiryCheck } from "../paxos/operation.ts";
import { DEFAULT_REGISTER_CONFIG } from "../paxos/proposal.ts";
import type { Proposer } from "../paxos/proposer.ts";
import { RegisterRemoval } from "../paxos/removal.ts";
import type { AcceptorSet } from "../paxos/round.ts";
import { promiseOf, type AcceptorState } from "../paxos/acceptor-state.ts";
import type { AcceptorStore } from "./acceptor-store.ts";
import { garbageFromMs } from "./cas-value.ts";
import { type CollectableRegister, TombstoneScanner } from "./tombstone-scanner.ts";

/** The timing and limits of register garbage collection. */

export interface RegisterGcConfig {
  /**
   * How long a tombstone is kept. It records the operations that were applied, which must be
   * remembered as long as a waiting call may retry one of them.
   */
  readonly graceMs: number;
  /** The time between the periodic scans of a partition. */
  readonly scanIntervalMs: number;
  /**
   * The maximum number of tombstones in their grace period. Above half of it, the oldest are
   * removed early. At the limit, the scan pauses, and new tombstones are left for a later scan.
   */
  readonly candidatesMax: number;
  /** The maximum number of concurrent removals. */
  readonly removalsMax: number;
  /** The number of rows scanned per slice. */
  readonly sliceRows: number;
}

export const DEFAULT_REGISTER_GC_CONFIG: RegisterGcConfig = {
  graceMs: 60_000,
  scanIntervalMs: 3_600_000,
  candidatesMax: 131_072,
  removalsMax: 128,
  sliceRows: SLICE_ROWS,
};

export interface RegisterGcDeps {
  readonly self: NodeId;
  readonly config: RegisterGcConfig;
  readonly rows: AcceptorStore;
  readonly proposer: Proposer;
  readonly deadlines: DeadlineWheel;
  readonly layout: () => Layout;
  readonly wallMs: () => number;
  readonly isExpired: ExpiryCheck;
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
/** The cost of a removal in rows: three rounds of messages and three writes. */
const REMOVAL_ROWS = 8;
const RESCAN_MS_MIN = 1_000;
const NEVER = Number.POSITIVE_INFINITY;

export class RegisterGc implements DeadlineTarget {
  readonly #deps: RegisterGcDeps;
  readonly #deadline: Deadline = new Deadline(this);
  /** In insertion order. A candidate waits for all earlier ones. */
  readonly #candidates: Map<Key, GcCandidate> = new Map();
  readonly #attempts: Map<number, RemovalAttempt> = new Map();
  /** The keys of `#attempts`. */
  readonly #removing: Set<Key> = new Set();
  readonly #scanner: TombstoneScanner;
  /** A lower bound on the end of the oldest candidate's grace period. */
  #nextEligibleAt: Instant = NEVER;

  constructor(deps: RegisterGcDeps) {
    this.#deps = deps;
    const { self, rows, layout, config } = deps;
    this.#scanner = new TombstoneScanner(self, rows, layout, config.scanIntervalMs);
  }

  /** Starts the periodic scans, unless they are running or this node has no registers. */
  start(now: Instant): void {
    if (!this.#deadline.isSet && this.#deps.rows.isUsed) this.#schedule(now);
  }

  /** Called with the state that this node has just stored for a register, if any. */
  onStored(
    now: Instant,
    partition: number,
    { kind, key }: PaxosRequest,
    vote: AcceptorState | undefined,
  ): void {
    this.#candidates.delete(key);
    // A removal's own writes must not queue another removal. Otherwise removals would repeat
    // forever while an owner has lost its state, and their ballots would block its recovery.
    if (vote !== undefined && this.#isFirstOwner(partition) && !this.#removing.has(key)) {
      const waitMsMin = kind === "prepare" ? DEFAULT_REGISTER_CONFIG.roundTimeoutMs : 0;
      this.#track(now, { partition, key, fromMs: garbageFromMs(vote) }, waitMsMin);
    }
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
    this.#endAttempt(response.id, key);
    if (removal.outcome === "renewed") this.#addCandidate(now, partition, key);
    this.#schedule(now);
    return true;
  }

  onDeadline(now: Instant): void {
    const { job, onSent } = this.#deps;
    for (const [id, { key, expiresAt }] of this.#attempts) {
      if (now >= expiresAt) this.#endAttempt(id, key);
    }
    if (now >= job.readyAt) {
      if (now >= this.#scanAt()) this.#scanSlice(now);
      this.#removeDueCandidates(now);
    }
    this.#schedule(now);
    onSent(now);
  }

  #isFirstOwner(partition: number): boolean {
    const { self, layout } = this.#deps;
    return layout().owners(partition)[0] === self;
  }

  /** Whether so many candidates wait that the oldest do not get their full grace period. */
  #isCrowded(): boolean {
    return this.#candidates.size > this.#deps.config.candidatesMax / 2;
  }

  #isFull(): boolean {
    return this.#candidates.size >= this.#deps.config.candidatesMax;
  }

  #scanAt(): Instant {
    return this.#isFull() ? NEVER : this.#scanner.dueAt;
  }

  #schedule(now: Instant): void {
    const { config, deadlines, job } = this.#deps;
    // Candidates beyond half of the limit are overdue, and all others only wait.
    job.setBacklog(this.#candidates.size / config.candidatesMax - 0.5);
    let removeAt = this.#isCrowded() ? now : this.#nextEligibleAt;
    if (this.#attempts.size >= config.removalsMax) removeAt = NEVER;
    const [oldest] = this.#attempts.values();
    const workAt = Math.max(Math.min(this.#scanAt(), removeAt), job.readyAt);
    const at = Math.max(now, Math.min(workAt, oldest?.expiresAt ?? NEVER));
    if (!this.#deadline.isSet || at < this.#deadline.dueMs) deadlines.set(this.#deadline, at);
  }

  /** Queues a register that is garbage, or requests a scan for the time when it will be. */
  #track(now: Instant, { partition, key, fromMs }: CollectableRegister, waitMsMin = 0): void {
    const { config, wallMs } = this.#deps;
    const remainingMs = fromMs - wallMs();
    if (remainingMs <= 0) this.#addCandidate(now, partition, key, waitMsMin);
    else if (fromMs !== NEVER && this.#isFirstOwner(partition)) {
      this.#scanner.request(partition, now + Math.max(remainingMs, config.graceMs));
    }
  }

  #addCandidate(now: Instant, partition: number, key: Key, waitMsMin = 0): void {
    if (this.#candidates.has(key)) return;
    const eligibleAt = now + Math.max(this.#deps.config.graceMs, waitMsMin);
    if (this.#isFull()) return this.#scanner.request(partition, eligibleAt);
    this.#candidates.set(key, { partition, eligibleAt });
    this.#nextEligibleAt = Math.min(this.#nextEligibleAt, eligibleAt);
  }

  #scanSlice(now: Instant): void {
    const { config, job } = this.#deps;
    for (const register of this.#scanner.next(now, config.sliceRows)) this.#track(now, register);
    job.charge(now, config.sliceRows);
  }

  #removeDueCandidates(now: Instant): void {
    const { config, job } = this.#deps;
    const rescanAt = now + Math.max(config.graceMs, RESCAN_MS_MIN);
    let rows = 0;
    this.#nextEligibleAt = NEVER;
    for (const [key, { partition, eligibleAt }] of this.#candidates) {
      const isBusy = rows >= SLICE_ROWS || this.#attempts.size >= config.removalsMax;
      if (isBusy || (now < eligibleAt && !this.#isCrowded())) {
        this.#nextEligibleAt = Math.min(this.#nextEligibleAt, eligibleAt);
        break;
      }
      this.#candidates.delete(key);
      const isBlocked = this.#isBlocked(partition, key);
      const canRemove = !isBlocked && this.#isGarbage(partition, key);
      if (canRemove) this.#remove(now, partition, key);
      if (isBlocked) this.#scanner.request(partition, rescanAt);
      rows += canRemove ? REMOVAL_ROWS : 1;
    }
    if (rows > 0) job.charge(now, rows);
  }

  /** Whether a removal must wait. A later scan then finds the register again. */
  #isBlocked(partition: number, key: Key): boolean {
    const { acceptorSetOf, isUp, hasPendingOperation, layout } = this.#deps;
    if (layout().change !== undefined || hasPendingOperation(key)) return true;
    return this.#removing.has(key) || !acceptorSetOf(partition).voters.flat().every(isUp);
  }

  #isGarbage(partition: number, key: Key): boolean {
    const { layout, rows, self, wallMs } = this.#deps;
    if (!layout().isHolder(self, partition)) return false;
    const stored = rows.read(partition, key);
    if (stored === DAMAGED) return true;
    return stored.vote !== undefined && garbageFromMs(stored.vote) <= wallMs();
  }

  #remove(now: Instant, partition: number, key: Key): void {
    const { acceptorSetOf, isExpired, isUp, nextId, proposer, rows, send } = this.#deps;
    const id = nextId();
    const stored = rows.read(partition, key);
    // A ballot below the local promise would certainly be rejected.
    if (stored !== DAMAGED) proposer.onSeen(promiseOf(stored));
    const observedBallot = stored === DAMAGED ? NO_BALLOT : (stored.vote?.accepted ?? NO_BALLOT);
    const deps = { id, key, proposer, observedBallot, isExpired, isUp, send };
    const removal = new RegisterRemoval(deps, acceptorSetOf(partition));
    this.#attempts.set(id, { partition, key, removal, expiresAt: now + REMOVAL_TIMEOUT_MS });
    this.#removing.add(key);
    removal.start();
  }

  #endAttempt(id: number, key: Key): void {
    this.#attempts.delete(id);
    this.#removing.delete(key);
  }
}
