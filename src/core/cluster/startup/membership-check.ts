/**
 * Confirms that a restarting node is still a member before it serves anything. Under an
 * orchestrator, nodes that were removed while they were down return routinely. Their stored layout
 * still lists them, so they would serve old rows and accept writes that no member ever reads.
 *
 *     serve only the status and the layout ─▶ poll the other nodes ─┬─▶ a later layout lacks it
 *                                                    ▲              ├─▶ most voters have responded
 *                                                    └──────────────┘
 *
 * Each later layout that the poll finds replaces the known one, and its voters count from then on.
 * An ordinary removal needs a majority of the voters, but members that were declared lost are
 * removed without one and can confirm each other. A majority therefore counts only at the end of a
 * poll, when every reachable node has had the chance to report a later layout.
 *
 * With several regions, most nodes of the own region are enough at the end of a poll. The node must
 * be able to restart while the voters in other regions are unreachable, and an ordinary removal
 * needs half of the replicas in its region.
 *
 * Nodes that run this check respond too, which lets a whole cluster restart.
 */
import type { Layout } from "../../model/ring/layout.ts";
import { type NodeId, nodeName } from "../../model/node-id.ts";
import { latestOf, type MemberReport, type PollResult } from "./poll.ts";

export class MembershipCheck {
  readonly phase = "membership-check";
  layout: Layout;
  readonly #self: NodeId;
  /** The nodes that have reported no later layout than `layout`. */
  readonly #responded: Set<NodeId>;
  /** The highest layout epoch that a node has reported during the last poll. */
  #reportedEpoch = 0;
  #hasPolled = false;

  constructor(self: NodeId, layout: Layout) {
    this.#self = self;
    this.layout = layout;
    this.#responded = new Set([self]);
  }

  get isRemoved(): boolean {
    return this.layout.node(this.#self) === undefined;
  }

  get isConfirmed(): boolean {
    const { voters, change, epoch } = this.layout;
    if (this.#reportedEpoch > epoch) return false;
    // During a handover every step needs both sets of voters, so a majority of one is enough.
    return [...voters, this.#localNodes].some((set) => {
      const voting = set.filter((id) => change?.lost.includes(id) !== true);
      return 2 * voting.filter((id) => this.#responded.has(id)).length > voting.length;
    });
  }

  /** Takes the responses of a poll that has not ended yet. */
  isDecidedBy(reports: readonly MemberReport[]): boolean {
    this.#record(reports);
    return this.isRemoved || (this.isConfirmed && this.#missingVoters.length === 0);
  }

  /** Returns the reason for polling again, which applies unless the check has a result. */
  onPoll({ members, failures }: PollResult): string {
    this.#record(members);
    this.#hasPolled = true;
    const incompatible = failures.find(({ code }) => code === "WRONG_VERSION");
    if (incompatible !== undefined) return incompatible.problem;
    if (this.#reportedEpoch > this.layout.epoch) {
      return `cannot fetch layout epoch ${this.#reportedEpoch}, which another node has reported`;
    }
    return (
      "a majority of the layout voters must confirm that this node is still a member; no " +
      `response from ${this.#missingVoters.map(nodeName).join(", ")}. If they are gone for good, ` +
      "restart once with --skip-membership-check"
    );
  }

  #record(reports: readonly MemberReport[]): void {
    const later = latestOf(reports)?.layout;
    if (later !== undefined && later.epoch > this.layout.epoch) this.layout = later;
    this.#reportedEpoch = Math.max(0, ...reports.map(({ layoutEpoch }) => layoutEpoch));
    for (const { id, layoutEpoch } of reports) {
      if (layoutEpoch <= this.layout.epoch) this.#responded.add(id);
    }
  }

  get #localNodes(): readonly NodeId[] {
    const { layout } = this;
    if (!this.#hasPolled || layout.regions.length < 2) return [];
    const region = layout.regionOf(this.#self);
    return [...layout.processCounts.keys()].filter((id) => layout.regionOf(id) === region);
  }

  get #missingVoters(): readonly NodeId[] {
    return [...new Set(this.layout.voters.flat())].filter((id) => !this.#responded.has(id));
  }
}
