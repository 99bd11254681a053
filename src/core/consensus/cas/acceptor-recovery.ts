/**
 * Restores an owner's acceptor state after it lost its disk or found a damaged row.
 *
 *     lost ─▶ fence ─▶ persist the loss ─▶ recover each partition ─▶ vote on it again
 *              │                           list its keys, and recover each (paxos/recovery.ts)
 *              └─ the cluster agrees on a new epoch for all partitions of this node
 *
 * No proposer counts a promise from before the fence in a later epoch, so the promises that this
 * node forgot no longer matter. Progress is persisted per partition, and recovery resumes after a
 * restart. Until a partition is recovered, this node does not vote on it, and other recovering
 * nodes do not count its key listings. The partition's floor is stored last, before the first vote.
 *
 * A partition's floor is the highest ballot of a removed tombstone.
 */
import { Deadline, type DeadlineWheel, type DeadlineTarget } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { PaxosResponse, PaxosRequest } from "../paxos/messages.ts";
import type { Proposer } from "../paxos/proposer.ts";
import { RegisterRecovery } from "../paxos/recovery.ts";
import { copiesNeeded } from "../paxos/rejoin.ts";
import type { AcceptorSet } from "../paxos/round.ts";
import type { CasRecoveryCommand, CasRecoveryReport } from "./admin.ts";
import { SurvivingCopies, type ListResponses } from "./surviving-copies.ts";
import type { VoterRegistry } from "./voter-registry.ts";
import type { VoterState } from "./voter-state.ts";
import type { RegisterSweep } from "./register-sweep.ts";
import type { AcceptorStore } from "./acceptor-store.ts";

/** Starts a new epoch for all partitions of this node. Yields the layout, or nothing on failure. */
export type Fence = (now: Instant, done: (now: Instant, layout?: Layout) => void) => void;

export interface AcceptorRecoveryDeps {
  readonly self: NodeId;
  readonly rows: AcceptorStore;
  readonly registry: VoterRegistry;
  readonly voterState: VoterState;
  readonly sweep: RegisterSweep;
  readonly proposer: Proposer;
  readonly deadlines: DeadlineWheel;
  readonly layout: () => Layout;
  readonly acceptorSetOf: (partition: number) => AcceptorSet;
  readonly isUp: (peer: NodeId) => boolean;
  readonly send: (to: NodeId, request: PaxosRequest) => void;
  readonly fence: Fence;
  readonly nextId: () => number;
}

/** A register to recover. `survivors` is set if recovery was forced with too few intact owners. */
interface LostRegister {
  readonly partition: number;
  readonly key: Key;
  readonly survivors: ReadonlySet<NodeId> | undefined;
}

/** The recovery of one register. It ends when the state is durable or the attempt expires. */
interface RecoveryAttempt {
  readonly partition: number;
  readonly key: Key;
  readonly recovery: RegisterRecovery;
  readonly expiresAt: Instant;
  readonly done: (now: Instant, isDone: boolean) => void;
}

interface Loss {
  readonly epoch: number;
  readonly partitions: ReadonlySet<number>;
}

const POLL_INTERVAL_MS = 500;
const ATTEMPT_TIMEOUT_MS = 1_000;

export class AcceptorRecovery implements DeadlineTarget {
  readonly #deps: AcceptorRecoveryDeps;
  readonly #deadline: Deadline = new Deadline(this);
  /** Partitions with an unreadable row, until that loss is persisted. */
  readonly #damaged: Set<number> = new Set();
  /** The epoch in which each partition is being recovered. */
  readonly #recovering: Map<number, number> = new Map();
  readonly #attempts: Map<number, RecoveryAttempt> = new Map();
  readonly #survivingCopies: SurvivingCopies;
  #isFencing = false;
  /** The fence epoch and the lost partitions, until they are persisted. */
  #loss: Loss | undefined = undefined;

  constructor(deps: AcceptorRecoveryDeps) {
    this.#deps = deps;
    this.#survivingCopies = new SurvivingCopies(deps.self, deps.isUp);
  }

  /** Runs an admin command. `force` stops waiting for state that no owner has any more. */
  execute(command: CasRecoveryCommand): CasRecoveryReport {
    const { lost } = this.#deps.voterState;
    if (command === "force") this.#survivingCopies.force(lost);
    return { isRecovering: this.isRecovering, ...this.#survivingCopies.report(lost) };
  }

  /**
   * Whether state is or may be lost. This includes peers knowing another voter ID for this node.
   */
  get isRecovering(): boolean {
    const { registry, voterState } = this.#deps;
    return registry.isLost || voterState.lost.size + this.#damaged.size > 0;
  }

  /** Call this whenever there may be recovery or enrollment work to do. */
  schedule(now: Instant): void {
    const { deadlines, registry } = this.#deps;
    if (this.isRecovering || registry.needsEnrollment) deadlines.set(this.#deadline, now);
  }

  /** Whether this node must not vote on the partition. New votes there would be unreliable too. */
  hasLost(partition: number): boolean {
    return this.#deps.voterState.hasLost(partition) || this.#damaged.has(partition);
  }

  /**
   * Starts recovery for a damaged row. That is pointless if the disk lost rows with unknown keys,
   * because every key that is not recovered would still read as damaged.
   */
  onDamaged(now: Instant, partition: number): void {
    if (this.hasLost(partition) || !this.#deps.rows.isComplete(partition)) return;
    this.#damaged.add(partition);
    this.schedule(now);
  }

  onDeadline(now: Instant): void {
    for (const [id, { expiresAt }] of this.#attempts) {
      if (now >= expiresAt) this.#finishAttempt(now, id, false);
    }
    const { deadlines, registry } = this.#deps;
    if (this.isRecovering || registry.needsEnrollment) {
      deadlines.set(this.#deadline, now + POLL_INTERVAL_MS);
    }
    registry.retryEnrollment(now);
    if (this.#loss !== undefined) this.#persistLoss(this.#loss);
    else if (registry.isLost || this.#damaged.size > 0) this.#fence(now);
    else for (const partition of this.#deps.voterState.lost) this.#recoverPartition(now, partition);
  }

  /** Returns true if the response belongs to a recovery attempt. */
  onResponse(now: Instant, from: NodeId, response: PaxosResponse): boolean {
    const attempt = this.#attempts.get(response.id);
    if (attempt === undefined) return false;
    if (attempt.recovery.outcome === undefined) {
      attempt.recovery.onResponse(from, response);
      this.#checkOutcome(now, response.id);
    }
    return true;
  }

  #fence(now: Instant): void {
    const { fence, registry, self, voterState } = this.#deps;
    if (this.#isFencing || voterState.voterId === undefined) return;
    this.#isFencing = true;
    fence(now, (_at, layout) => {
      this.#isFencing = false;
      if (layout === undefined) return;
      const partitions = new Set<number>();
      for (let partition = 0; partition < layout.partitionCount; partition++) {
        if (!layout.isHolder(self, partition)) this.#damaged.delete(partition);
        else if (registry.isLost || this.hasLost(partition)) partitions.add(partition);
      }
      this.#persistLoss((this.#loss = { epoch: layout.epoch, partitions }));
    });
  }

  #persistLoss(loss: Loss): void {
    const { registry, voterState } = this.#deps;
    voterState.markLost(loss.epoch, loss.partitions, registry.isLost, (now) => {
      this.#loss = undefined;
      for (const partition of loss.partitions) this.#damaged.delete(partition);
      this.#recovering.clear();
      registry.onLossPersisted(now);
      this.schedule(now);
    });
  }

  #recoverPartition(now: Instant, partition: number): void {
    const { layout, registry, rows, self, voterState, sweep } = this.#deps;
    const epoch = layout().epochOf(partition);
    if (layout().epoch < voterState.since || this.#recovering.get(partition) === epoch) return;
    const markRecovered = (): void =>
      voterState.markRecovered(partition, (at) => {
        this.#survivingCopies.clear(partition);
        this.schedule(at);
      });
    // A partition that this node no longer holds needs no recovery. It starts empty if it returns.
    if (!layout().isHolder(self, partition)) return markRecovered();
    this.#recovering.set(partition, epoch);
    const { voters } = this.#deps.acceptorSetOf(partition);
    const ownSets = voters.filter((set) => set.includes(self));
    // List this node's own keys too: a restored disk may hold values that others have removed.
    const owners = [...new Set(ownSets.flat())];
    let survivors: ReadonlySet<NodeId> | undefined;
    sweep.start(now, {
      partition,
      owners,
      hasEnoughResponses: (responses) => {
        const hasQuorum = ownSets.every((set) => hasEnoughCopies(set, responses));
        if (hasQuorum) this.#survivingCopies.onQuorum(partition);
        survivors = hasQuorum
          ? undefined
          : this.#survivingCopies.survivors(partition, owners, responses);
        return responses.has(self) && (hasQuorum || survivors !== undefined);
      },
      visit: (at, key, done) => this.#recoverRegister(at, { partition, key, survivors }, done),
      finish: (at, floor) => {
        // This node must know the other holders' voter IDs, to notice if one loses its disk next.
        const isKnown = registry.knowsAll(layout().holders(partition).all);
        if (isKnown) rows.raiseFloor(at, partition, floor, markRecovered);
        // If a full disk rejects these writes, the partition is recovered again.
        if (isKnown) this.#recovering.delete(partition);
        return isKnown;
      },
    });
  }

  #recoverRegister(
    now: Instant,
    { partition, key, survivors }: LostRegister,
    done: (now: Instant, isDone: boolean) => void,
  ): void {
    const { acceptorSetOf, isUp, nextId, proposer, self, send } = this.#deps;
    const id = nextId();
    const acceptorSet = acceptorSetOf(partition);
    const recovery = new RegisterRecovery(
      { id, key, proposer, self, survivors, isUp, send },
      acceptorSet,
    );
    this.#attempts.set(id, { partition, key, recovery, expiresAt: now + ATTEMPT_TIMEOUT_MS, done });
    recovery.start();
    this.#checkOutcome(now, id);
  }

  #checkOutcome(now: Instant, id: number): void {
    const { partition, key, recovery } = this.#attempts.get(id)!;
    const { outcome } = recovery;
    if (outcome === undefined) return;
    if (outcome === "failed") return this.#finishAttempt(now, id, false);
    // This node already votes on the partition again, and the result would undo its newer votes.
    if (!this.#deps.voterState.hasLost(partition)) return this.#finishAttempt(now, id, true);
    this.#deps.rows.store(partition, key, outcome, (at) => this.#finishAttempt(at, id, true));
  }

  #finishAttempt(now: Instant, id: number, isDone: boolean): void {
    const attempt = this.#attempts.get(id);
    this.#attempts.delete(id);
    attempt?.done(now, isDone);
  }
}

/** Whether enough intact owners responded to intersect every majority that included this node. */
function hasEnoughCopies(set: readonly NodeId[], responses: ListResponses): boolean {
  const intact = set.filter((owner) => responses.get(owner)?.isIntact === true);
  return intact.length >= copiesNeeded(set.length);
}
