/** Decides from the status of all members whether one of them can be stopped now. */
import { type NodeId, nodeName, nodeOf } from "../model/ring/node-id.ts";
import { allVoters } from "../consensus/paxos/joint-quorum.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeStatus } from "./status.ts";

/** The part of a member's status that the decision depends on. */
export type MemberHealth = Pick<
  NodeStatus,
  "id" | "state" | "notReady" | "hasVote" | "isRecoveringLogs" | "hints" | "quorum"
> & {
  readonly refill: Pick<NodeStatus["refill"], "remaining">;
  /** Null for a node that stores its data in memory. */
  readonly storage: object | null;
};

export interface StopVerdict {
  readonly safe: boolean;
  /** Empty if the node can be stopped. */
  readonly reasons: readonly string[];
}

/** `members` holds the members that responded. All others count as down. */
export function checkSafeToStop(
  layout: Layout,
  member: string,
  members: readonly MemberHealth[],
): StopVerdict {
  // All workers of a node stop together.
  const node: string = nodeOf(member);
  const byId = new Map(members.map((each) => [each.id, each]));
  const reasons = partitionReasons(layout, node, byId);
  const voters: readonly string[] = allVoters(layout.voters);
  const voting = voters.filter((id) => {
    const voter = byId.get(id);
    return id !== node && voter?.state === "running" && voter.hasVote;
  });
  if (voters.includes(node) && 2 * voting.length <= voters.length) {
    reasons.push(`only ${voting.length} of ${voters.length} layout voters would remain`);
  }
  if (layout.change !== undefined) reasons.push("a layout change is in progress");
  const volatile = members.filter(({ id, storage }) => nodeOf(id) === node && storage === null);
  const hints = volatile.reduce((sum, each) => sum + each.hints, 0);
  if (hints > 0) {
    reasons.push(
      `${nodeName(node)} would lose ${hints} undelivered hints, which are only in memory`,
    );
  }
  return { safe: reasons.length === 0, reasons };
}

function partitionReasons(
  layout: Layout,
  node: string,
  members: ReadonlyMap<string, MemberHealth>,
): string[] {
  const quorum = Math.max(1, ...[...members.values()].map((member) => member.quorum));
  const remains = (id: string): boolean =>
    nodeOf(id) !== node && problemOf(members.get(id)) === undefined;
  const causes = new Set<string>();
  let withoutCopy = 0;
  let withoutQuorum = 0;
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    const owners: readonly string[] = layout.owners(partition);
    const others = owners.filter((owner) => nodeOf(owner) !== node);
    if (others.length === owners.length) continue;
    const remaining = owners.filter(remains).length;
    // Linearizable buckets need a majority, however low R and W are.
    const isShort =
      remaining < Math.max(quorum, (owners.length >> 1) + 1) ||
      !layout.hasLocalQuorum(partition, layout.regionOf(node as NodeId), remains);
    if (remaining === 0) withoutCopy++;
    else if (isShort) withoutQuorum++;
    for (const id of others) {
      const problem = problemOf(members.get(id));
      // A refill skips a replica that stays down, and may then miss writes.
      const needsNode = (members.get(id)?.refill.remaining ?? 0) > 0;
      if (problem !== undefined && (isShort || needsNode)) causes.add(`${nodeName(id)} ${problem}`);
    }
  }
  const reasons: string[] = [];
  if (withoutCopy > 0) {
    reasons.push(`${nodeName(node)} has the only usable copy of ${withoutCopy} partitions`);
  }
  if (withoutQuorum > 0) reasons.push(`${withoutQuorum} partitions would lose their quorum`);
  return [...reasons, ...causes];
}

/** Returns undefined for a member that can serve as a replica. */
function problemOf(member: MemberHealth | undefined): string | undefined {
  if (member === undefined) return "is unreachable";
  if (member.state !== "running") return `is ${member.state}`;
  if (member.notReady.length > 0) return `is not ready (${member.notReady.join("; ")})`;
  return member.isRecoveringLogs ? "is recovering the logs of linearizable buckets" : undefined;
}
