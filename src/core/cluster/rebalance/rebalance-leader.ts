/**
 * Drives a layout change from step to step. Every voter runs this class, and the first reachable
 * voter in ID order acts as the leader. Two simultaneous leaders are harmless, because the register
 * accepts only one successor for each layout.
 *
 *     progress reports ──▶ next-step.ts ──▶ LayoutRegister ──agreed──▶ sent to all members
 */
import type { Instant } from "../../base/instant.ts";
import { withVoters } from "../../model/ring/changes/change-steps.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import { nextVoters } from "../../model/ring/layout-voters.ts";
import { BucketMoveLeader, type BucketMoveLeaderDeps } from "./bucket-moves/bucket-move-leader.ts";
import type { LayoutConfig } from "./layout-config.ts";
import type { LayoutAgreement } from "./layout-agreement.ts";
import type { LayoutRegister } from "./layout-register.ts";
import type { MoveReport, ProgressMessage, SurveyReport } from "./messages.ts";
import {
  nextStep,
  type MemberProgress,
  type RebalanceWait,
  type StepDecision,
} from "./next-step.ts";
import type { CreateTimer, PartTimer } from "./rebalance-deps.ts";
import { describeRemoval } from "./replacement/replacement-decision.ts";
import type { Replacer } from "./replacement/replacer.ts";

export interface RebalanceLeaderDeps extends BucketMoveLeaderDeps {
  readonly self: NodeId;
  readonly config: LayoutConfig;
  readonly register: LayoutRegister;
  readonly replacer: Replacer;
  readonly createTimer: CreateTimer;
  readonly layout: () => Layout;
  /** Sends the current layout to a member that seems to have missed it. */
  readonly resendLayout: (member: NodeId) => void;
  /** Called with the layout that the voters agreed on. */
  readonly onAgreed: (now: Instant, layout: Layout) => void;
}

interface ReportedProgress extends MemberProgress {
  readonly isVoting: boolean;
}

const NEVER = Number.POSITIVE_INFINITY;
/**
 * The share of all partitions that may be transferring to one node. Their writes go to more nodes,
 * so it bounds the additional load. It also fixes the number of steps, for a ring of any size.
 */
const TRANSFERRING_SHARE = 1 / 8;
const PROPOSAL_TIMEOUT_MS = 2_000;

export class RebalanceLeader {
  readonly #deps: RebalanceLeaderDeps;
  readonly #timer: PartTimer;
  readonly #progress: Map<NodeId, ReportedProgress> = new Map();
  readonly #moves: BucketMoveLeader;
  #isProposing = false;
  /** The last proposal found no majority and is being retried. */
  #lacksVotes = false;
  #at: Instant = NEVER;
  /** Partitions that become ready before this time advance together in the next step. */
  #throttledUntil: Instant = Number.NEGATIVE_INFINITY;
  #resendAt: Instant = 0;
  /** The bucket settings have changed, and some voter has not reported that it has them. */
  #isCatalogueUnconfirmed = false;
  #step: StepDecision | undefined = undefined;

  constructor(deps: RebalanceLeaderDeps) {
    this.#deps = deps;
    this.#timer = deps.createTimer(this);
    this.#moves = new BucketMoveLeader(deps);
  }

  /** The nodes that the change is waiting for. It is empty unless this node is the leader. */
  get waits(): readonly RebalanceWait[] {
    const waits = this.#step?.waits ?? [];
    if (!this.#lacksVotes) return waits;
    return [{ node: this.#deps.self, reason: "voting", partitions: 0 }, ...waits];
  }

  /** Like `Replacer.describe`, and also says why replaced nodes are not removed. */
  replacements(now: Instant): ReturnType<Replacer["describe"]> {
    if (!this.isLeading) return [];
    const waits = [...(this.#step?.removalWaits ?? [])];
    const removals = waits.map(([id, wait]) => [id, describeRemoval(id, wait), null] as const);
    return [...this.#deps.replacer.describe(now), ...removals];
  }

  get nextDeadline(): Instant {
    return this.#isProposing ? NEVER : Math.min(this.#at, this.#deps.replacer.nextDeadline);
  }

  start(now: Instant): void {
    this.#at = now;
    this.#moves.onLayout(now, this.#deps.layout());
    this.#timer.start(now);
  }

  /** Call this whenever a node may have become silent. */
  watchSilentNodes(now: Instant): void {
    this.#deps.replacer.watch(now);
    this.#timer.update(now);
  }

  onSurveyReport(now: Instant, from: NodeId, report: SurveyReport): void {
    this.#deps.replacer.onReport(now, from, report);
    this.#timer.update(now);
  }

  /** The steps of a move are not throttled, because writes wait for some of them. */
  onMoveReport(now: Instant, from: NodeId, report: MoveReport): void {
    this.#moves.onReport(from, report);
    if (!this.#lacksVotes) this.#stepBy(now, now);
  }

  onProgress(now: Instant, from: NodeId, reported: ProgressMessage): void {
    const transferred = new Set(reported.transferred);
    const stalePartitions = new Set(reported.stalePartitions);
    this.#progress.set(from, { ...reported, transferred, stalePartitions });
    this.#stepBy(now, Math.max(now, this.#throttledUntil));
  }

  onCatalogueChanged(now: Instant): void {
    this.#moves.onLayout(now, this.#deps.layout());
    this.#isCatalogueUnconfirmed = true;
    this.#resendAt = now + this.#deps.config.repeatMs;
    this.#stepBy(now, this.#resendAt);
  }

  #stepBy(now: Instant, at: Instant): void {
    this.#at = Math.min(this.#at, at);
    this.#timer.update(now);
  }

  advance(now: Instant): void {
    const { layout, config, replacer } = this.#deps;
    if (now < this.nextDeadline) return;
    const { isLeading } = this;
    const replacement = replacer.advance(now, isLeading);
    if (now < this.#at && replacement === undefined) return;
    this.#at = NEVER;
    this.#step = undefined;
    const next = isLeading ? (replacement ?? this.#next(now)) : undefined;
    this.#lacksVotes &&= next !== undefined;
    if (!isLeading) return this.#spreadCatalogue(now);
    if (next === undefined) {
      // Members that are down send no reports to trigger a step, so keep a timer running.
      const lagging = this.#lagging;
      const { change, catalogue } = layout();
      if (change === undefined && catalogue.moves.size === 0 && lagging.length === 0) return;
      this.#at = now + config.stepEveryMs;
      if (now >= this.#resendAt) this.#resendLayout(now, lagging);
      return;
    }
    this.#isProposing = true;
    this.#deps.register.propose(now, next, PROPOSAL_TIMEOUT_MS, (at, agreement) => {
      this.#isProposing = false;
      this.#onAgreement(at, agreement);
      this.#timer.update(at);
    });
  }

  /**
   * The members that have not reported the current epoch. A member that missed the layout would
   * never report progress and would stall the change. A member that has the layout reports again
   * when it is resent. Members that are down are included, because they may return without
   * reconnecting.
   */
  get #lagging(): readonly NodeId[] {
    const { layout, self } = this.#deps;
    const { nodes, epoch } = layout();
    const members = nodes.map(({ id }) => id).filter((id) => id !== self);
    return members.filter((id) => (this.#progress.get(id)?.epoch ?? 0) < epoch);
  }

  /**
   * Resends new bucket settings to voters that lack them, one of which may be the leader. They
   * change no partition's epoch, so no request would reveal them to it.
   */
  #spreadCatalogue(now: Instant): void {
    if (!this.#isCatalogueUnconfirmed) return;
    const { layout, self } = this.#deps;
    const voters = layout().voters.flat();
    // Only voters receive progress reports.
    const lagging = voters.includes(self) ? this.#lagging.filter((id) => voters.includes(id)) : [];
    this.#isCatalogueUnconfirmed = lagging.length > 0;
    if (lagging.length === 0) return;
    if (now >= this.#resendAt) this.#resendLayout(now, lagging);
    this.#at = this.#resendAt;
  }

  #resendLayout(now: Instant, lagging: readonly NodeId[]): void {
    const { resendLayout, config, isUp } = this.#deps;
    this.#resendAt = now + config.repeatMs;
    for (const member of lagging) if (isUp(member)) resendLayout(member);
  }

  get isLeading(): boolean {
    const { layout, self, isUp, isSilent } = this.#deps;
    const voters = layout().voters.flat().sort();
    return voters.find((voter) => voter === self || (isUp(voter) && !isSilent(voter))) === self;
  }

  #next(now: Instant): Layout | undefined {
    const { downtime, isUp, layout } = this.#deps;
    const current = layout();
    const isLongDown = (node: NodeId): boolean => downtime.isLongDown(now, node);
    const first = this.#moves.next(now, current) ?? this.#nextVoters(current, isLongDown);
    if (first !== undefined) return first;
    // The reports of a closed bucket show that it is empty only if no partition changes its owners.
    if ([...current.catalogue.moves.values()].some(({ stage }) => stage !== "copying")) {
      return undefined;
    }
    this.#step = nextStep(current, {
      progress: (node) => this.#progress.get(node),
      isUp,
      isLongDown,
      transfersMax: Math.ceil(TRANSFERRING_SHARE * current.partitionCount),
    });
    return this.#step.next;
  }

  /** Replaces leaving voters, and holds a new election for voters that lost their state. */
  #nextVoters(layout: Layout, isLongDown: (node: NodeId) => boolean): Layout | undefined {
    const leaving = layout.change?.leaving ?? [];
    const members = [...layout.processCounts.keys()].filter((id) => !leaving.includes(id));
    // A member that has not reported yet may not know this cluster and could not vote at once.
    const { isUp } = this.#deps;
    const isReady = (id: NodeId): boolean => {
      const { epoch = 0, isVoting = false } = this.#progress.get(id) ?? {};
      return isUp(id) && epoch >= layout.epoch && isVoting;
    };
    const before = layout.voters[0]!;
    const ready = members.filter((id) => before.includes(id) || isReady(id));
    const gone = members.filter((id) => !ready.includes(id) && isLongDown(id));
    const voters = nextVoters(layout.voters, members, ready, gone, (id) => layout.regionOf(id));
    if (voters !== undefined) return withVoters(layout, voters);
    const hasLost = (id: NodeId): boolean => {
      const reported = this.#progress.get(id);
      return reported !== undefined && reported.epoch >= layout.epoch && !reported.isVoting;
    };
    return layout.voters.flat().some(hasLost) ? withVoters(layout, layout.voters) : undefined;
  }

  #onAgreement(now: Instant, agreement: LayoutAgreement): void {
    this.#throttledUntil = now + this.#deps.config.stepEveryMs;
    this.#at = this.#throttledUntil;
    this.#lacksVotes = agreement.kind !== "agreed";
    if (agreement.kind !== "agreed") return;
    // If another proposal has won, the reports for its layout may have arrived already.
    const { epoch, catalogue } = this.#deps.layout();
    if (epoch >= agreement.layout.epoch && catalogue.moves.size > 0) this.#at = now;
    this.#deps.onAgreed(now, agreement.layout);
  }
}
