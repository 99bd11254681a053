/**
 * Applies the rules of `restore-check.ts` to each poll. Responses are not carried over between
 * polls, so every response comes from a member that is currently reachable.
 *
 * The restored layout may predate a membership change. The later layout of a verified member
 * therefore replaces it.
 */
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import { latestOf, type PollResult } from "./poll.ts";
import {
  type GcEpochReport,
  type NodeReports,
  otherNodes,
  reportsByNode,
  RestoreCheck,
  type RestoreVerdict,
} from "./restore-check.ts";

export class RestorePhase {
  readonly phase = "restore-check";
  layout: Layout;
  readonly #self: NodeId;

  constructor(self: NodeId, layout: Layout) {
    this.#self = self;
    this.layout = layout;
  }

  get isAlone(): boolean {
    return otherNodes(this.#self, this.#members).length === 0;
  }

  /** `reason` applies if the node cannot act on the verdict. */
  onPoll(
    { members, problem }: PollResult,
    ownGcEpoch: number,
  ): { readonly verdict: RestoreVerdict; readonly reason: string } {
    const trusted = members.filter(({ id, isVerified }) => isVerified && this.layout.node(id));
    this.layout = latestOf(trusted)?.layout ?? this.layout;
    if (trusted.some(({ layoutEpoch }) => layoutEpoch > this.layout.epoch)) {
      return { verdict: "wait", reason: `cannot fetch the current layout: ${problem}` };
    }
    const responses = new Map<NodeId, GcEpochReport>();
    for (const { id, gcEpoch, isVerified } of members) {
      // A member responds twice if an old process still runs at a former address.
      const before = responses.get(id) ?? { gcEpoch, isVerified };
      responses.set(id, {
        gcEpoch: Math.max(before.gcEpoch, gcEpoch),
        isVerified: before.isVerified && isVerified,
      });
    }
    const reports = reportsByNode(this.#self, { others: this.#members, responses });
    const check = new RestoreCheck(ownGcEpoch, reports.others.length);
    const verdict = check.verdict([...reports.responses.values()]);
    return { verdict, reason: formatWaitReason(verdict, check, reports, problem) };
  }

  get #members(): readonly NodeId[] {
    return this.layout.nodes.map(({ id }) => id);
  }
}

/** Explains to the operator why the node is waiting and how to proceed. */
function formatWaitReason(
  verdict: RestoreVerdict,
  { needed, staleFromGcEpoch }: RestoreCheck,
  { others, responses: answers }: NodeReports,
  problem: string,
): string {
  const verified = [...answers.values()].filter(({ isVerified }) => isVerified).length;
  if (verdict !== "wait") {
    return (
      `the restored data is too old: it is from GC epoch ${staleFromGcEpoch - 2}, and ` +
      `another member is in GC epoch ${maxGcEpoch(answers.values())}; ${verified} of ` +
      `${others.length} other members have verified data. Keeping the data may ` +
      "resurrect deleted keys; discarding it loses keys that no other node has. If the " +
      "other nodes have all the data you need, restart with --discard-restored-data, " +
      "which moves the data aside. Otherwise restart with --trust-restored-data"
    );
  }
  const unresponsive = others.filter((other) => answers.get(other)?.isPartial ?? true);
  const unverified = others.length - unresponsive.length - verified;
  return (
    `the restored data must be checked with ${needed} of ${others.length} other ` +
    `members that have verified data, or else with all members: ${verified} verified ` +
    "responded" +
    (unverified === 0 ? "" : `, and ${unverified} unverified`) +
    `; no response from ${unresponsive.join(", ")}` +
    (problem === "" ? "" : ` (${problem})`) +
    ". To skip the check, restart with --trust-restored-data"
  );
}

function maxGcEpoch(answers: Iterable<GcEpochReport>): number {
  return Math.max(...[...answers].map(({ gcEpoch }) => gcEpoch));
}
