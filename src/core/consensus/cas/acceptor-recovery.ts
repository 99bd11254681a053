/**
 * How an owner votes again that has lost its votes: all of them with its disk, or a row of one.
 *
 *     lost ─▶ fence ─▶ note what is lost ─▶ learn partition after partition ─▶ vote there again
 *              │                               keys of the others, each learned as in recovery.ts
 *              └─ the cluster agrees on an epoch of its own for all that this node holds
 *
 * Nobody counts a promise of before the fence in an epoch after it, so whatever this node has said
 * and forgotten binds nobody any more. What is learned is written down partition by partition: it
 * goes on there after a restart. Until then it votes on none of it, and nobody who has to learn
 * something himself counts on what it tells. The floor of a partition comes last, before its first
 * vote.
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

/** The layout in which all that this node holds has an epoch that began just now, or nothing. */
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

/** One register, and those who know it when they are few. */
interface LostRegister {
  readonly partition: number;
  readonly key: Key;
  readonly survivors: ReadonlySet<NodeId> | undefined;
}

/** One register on its way here: until it is on the disk, or takes too long. */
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
  /** Partitions with a row that cannot be read, until that is written down. */
  readonly #damaged: Set<number> = new Set();
  /** By partition: the epoch in which it is being learned. */
  readonly #recovering: Map<number, number> = new Map();
  readonly #attempts: Map<number, RecoveryAttempt> = new Map();
  readonly #survivingCopies: SurvivingCopies;
  #isFencing = false;
  /** Since when which partitions are lost, until that is written down. */
  #loss: Loss | undefined = undefined;

  constructor(deps: AcceptorRecoveryDeps) {
    this.#deps = deps;
    this.#survivingCopies = new SurvivingCopies(deps.self, deps.isUp);
  }

  /** What no owner has any more is not waited for. */
  execute(command: CasRecoveryCommand): CasRecoveryReport {
    const { lost } = this.#deps.voterState;
    if (command === "force") this.#survivingCopies.force(lost);
    return { isRecovering: this.isRecovering, ...this.#survivingCopies.report(lost) };
  }

  /** Something is lost, or may be: others know another node of this name. */
  get isRecovering(): boolean {
    const { registry, voterState } = this.#deps;
    return registry.isLost || voterState.lost.size + this.#damaged.size > 0;
  }

  /** To be called whenever there may be something to do. */
  schedule(now: Instant): void {
    const { deadlines, registry } = this.#deps;
    if (this.isRecovering || registry.needsEnrollment) deadlines.set(this.#deadline, now);
  }

  /** It does not vote there: what it said from now on would be in doubt as well. */
  hasLost(partition: number): boolean {
    return this.#deps.voterState.hasLost(partition) || this.#damaged.has(partition);
  }

  /** Where rows of unknown keys were lost it is no use: what was not learned stays damaged. */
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

  /** Whether it was meant for this. */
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
    // What it does not hold any more it begins without, should it ever hold it again.
    if (!layout().isHolder(self, partition)) return markRecovered();
    this.#recovering.set(partition, epoch);
    const { voters } = this.#deps.acceptorSetOf(partition);
    const ownSets = voters.filter((set) => set.includes(self));
    // Also what it has itself: an older copy of its disk may know what was forgotten since.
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
        // Should one of them lose its disk next, this node has to notice.
        const isKnown = registry.knowsAll(layout().holders(partition).all);
        if (isKnown) rows.raiseFloor(at, partition, floor, markRecovered);
        // Should there be no room for that word, it begins anew.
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
    // It votes there by now, and what it has said since is not in what the others told.
    if (!this.#deps.voterState.hasLost(partition)) return this.#finishAttempt(now, id, true);
    this.#deps.rows.store(partition, key, outcome, (at) => this.#finishAttempt(at, id, true));
  }

  #finishAttempt(now: Instant, id: number, isDone: boolean): void {
    const attempt = this.#attempts.get(id);
    this.#attempts.delete(id);
    attempt?.done(now, isDone);
  }
}

/** So many others that have lost nothing themselves that any majority with this node had one. */
function hasEnoughCopies(set: readonly NodeId[], responses: ListResponses): boolean {
  const intact = set.filter((owner) => responses.get(owner)?.isIntact === true);
  return intact.length >= copiesNeeded(set.length);
}
