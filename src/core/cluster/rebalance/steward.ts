/**
 * Leads a change from step to step. Every voter is ready to; the first of them that can be reached
 * does. Two that both think they are it do no harm: the register takes one answer.
 *
 *     what members tell ──▶ next-step.ts ──▶ LayoutRegister ──agreed──▶ everybody is told
 */
import type { Instant } from "../../base/instant.ts";
import { withVoters } from "../../model/ring/change-steps.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { nextVoters } from "../../model/ring/voters.ts";
import type { Absences } from "./absences.ts";
import type { LayoutConfig } from "./layout-config.ts";
import type { Agreement, LayoutRegister } from "./layout-register.ts";
import type { ProgressTold } from "./messages.ts";
import { nextStep, type Progress, type Wait } from "./next-step.ts";

export interface StewardSetup {
  readonly self: NodeId;
  readonly config: LayoutConfig;
  readonly register: LayoutRegister;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly absences: Absences;
  /** Tells a member of the layout, which it seems not to know. */
  readonly remind: (member: NodeId) => void;
  /** This is the layout now. */
  readonly onAgreed: (now: Instant, layout: Layout) => void;
}

interface Told extends Progress {
  readonly isVoting: boolean;
}

const NEVER = Number.POSITIVE_INFINITY;
const AGREE_MS = 2_000;

export class Steward {
  readonly #setup: StewardSetup;
  readonly #told: Map<NodeId, Told> = new Map();
  #isProposing = false;
  /** What it has proposed last found no majority, and it tries again. */
  #lacksVotes = false;
  #at: Instant = NEVER;
  /** What can take a step meanwhile takes it with the next one. */
  #restsUntil: Instant = Number.NEGATIVE_INFINITY;
  #remindAt: Instant = 0;
  #waits: readonly Wait[] = [];

  constructor(setup: StewardSetup) {
    this.#setup = setup;
  }

  /** Why the change does not go on; of who leads it only. */
  get waits(): readonly Wait[] {
    if (!this.#lacksVotes) return this.#waits;
    return [{ node: this.#setup.self, reason: "voting", partitions: 0 }, ...this.#waits];
  }

  get nextDeadline(): Instant {
    return this.#isProposing ? NEVER : this.#at;
  }

  start(now: Instant): void {
    this.#at = now;
  }

  onTold(now: Instant, from: NodeId, told: ProgressTold): void {
    const { epoch, owed, isVoting } = told;
    const filled = new Set(told.filled);
    const leftovers = new Set(told.leftovers);
    this.#told.set(from, { epoch, filled, leftovers, owed, isVoting });
    this.#at = Math.min(this.#at, Math.max(now, this.#restsUntil));
  }

  advance(now: Instant): void {
    const { layout, config } = this.#setup;
    if (now < this.#at || this.#isProposing) return;
    this.#at = NEVER;
    this.#waits = [];
    const isLeading = this.#isLeading;
    const next = isLeading ? this.#next(now) : undefined;
    this.#lacksVotes &&= next !== undefined;
    if (!isLeading) return;
    if (next === undefined) {
      // Members tell again and again; who is away does not.
      const late = this.#late;
      if (layout().change === undefined && late.length === 0) return;
      this.#at = now + config.stepEveryMs;
      if (now >= this.#remindAt) this.#remind(now, late);
      return;
    }
    this.#isProposing = true;
    this.#setup.register.propose(now, next, AGREE_MS, (at, agreement) => {
      this.#isProposing = false;
      this.#onAgreement(at, agreement);
    });
  }

  /**
   * Who may not know the layout. Of a change it would have nothing to say, and nobody would go on.
   * Who knows it says so when it is told again. One that is away now may be back with the
   * connection that it had.
   */
  get #late(): readonly NodeId[] {
    const { layout, self } = this.#setup;
    const { nodes, epoch } = layout();
    const members = nodes.map(({ id }) => id).filter((id) => id !== self);
    return members.filter((id) => (this.#told.get(id)?.epoch ?? 0) < epoch);
  }

  #remind(now: Instant, late: readonly NodeId[]): void {
    const { remind, config, isUp } = this.#setup;
    this.#remindAt = now + config.repeatMs;
    for (const member of late) if (isUp(member)) remind(member);
  }

  get #isLeading(): boolean {
    const { layout, self, isUp } = this.#setup;
    const voters = layout().voters.flat().sort();
    return voters.find((voter) => voter === self || isUp(voter)) === self;
  }

  #next(now: Instant): Layout | undefined {
    const { absences, config, isUp, layout } = this.#setup;
    const current = layout();
    const isGone = (node: NodeId): boolean => absences.isGone(now, node);
    const voters = this.#nextVoters(current, isGone);
    if (voters !== undefined) return voters;
    const { next, waits } = nextStep(current, {
      progress: (node) => this.#told.get(node),
      isUp,
      isGone,
      fillsMax: config.fillsMax,
    });
    this.#waits = waits;
    return next;
  }

  /** Who leaves votes no more, and who has lost its vote gets a new one with a new election. */
  #nextVoters(layout: Layout, isGone: (node: NodeId) => boolean): Layout | undefined {
    const leaving = layout.change?.leaving ?? [];
    const members = layout.nodes.map(({ id }) => id).filter((id) => !leaving.includes(id));
    // Who has not told anything yet may not know this cluster, and could not vote at once.
    const { isUp } = this.#setup;
    const isReady = (id: NodeId): boolean =>
      isUp(id) && (this.#told.get(id)?.epoch ?? 0) >= layout.epoch;
    const before = layout.voters[0]!;
    const ready = members.filter((id) => before.includes(id) || isReady(id));
    const gone = members.filter((id) => !ready.includes(id) && isGone(id));
    const voters = nextVoters(layout.voters, members, ready, gone);
    if (voters !== undefined) return withVoters(layout, voters);
    const hasLost = (id: NodeId): boolean => {
      const told = this.#told.get(id);
      return told !== undefined && told.epoch >= layout.epoch && !told.isVoting;
    };
    return layout.voters.flat().some(hasLost) ? withVoters(layout, layout.voters) : undefined;
  }

  #onAgreement(now: Instant, agreement: Agreement): void {
    this.#restsUntil = now + this.#setup.config.stepEveryMs;
    this.#at = this.#restsUntil;
    this.#lacksVotes = agreement.kind !== "agreed";
    if (agreement.kind === "agreed") this.#setup.onAgreed(now, agreement.layout);
  }
}
