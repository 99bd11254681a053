/** Decides from the conditions of all members whether one node can be stopped now. */
import { allVoters } from "../../cluster/register/joint-quorum.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { type NodeId, nodeName, nodeOf } from "../../model/node-id.ts";
import { type NodeCondition, writeDefectOf } from "../condition.ts";
import {
  lacksQuorum,
  partitionsWhere,
  type QuorumRule,
  Replicas,
  type Requirement,
  requirementsOf,
} from "../quorums.ts";
import { formatCount } from "../../base/format-count.ts";

export interface StopVerdict {
  readonly safe: boolean;
  /** Empty if the node can be stopped. */
  readonly reasons: readonly string[];
}

/** `conditions` holds the members that responded. All others count as down. */
export function checkSafeToStop(
  layout: Layout,
  member: string,
  conditions: readonly NodeCondition[],
): StopVerdict {
  // All processes of a node stop together.
  const node = nodeOf(member);
  const remaining = new Replicas(conditions.filter(({ id }) => nodeOf(id) !== node));
  const reasons = partitionReasons(layout, node, remaining, requirementsOf(layout, conditions));
  const voters: readonly string[] = allVoters(layout.voters);
  const voting = remaining.running.filter(({ id, hasVote }) => {
    return hasVote && voters.includes(id) && !remaining.isStalled(id);
  });
  if (voters.includes(node) && 2 * voting.length <= voters.length) {
    reasons.push(`only ${voting.length} of ${voters.length} layout voters would remain`);
  }
  if (layout.change !== undefined) reasons.push("a layout change is in progress");
  const own = conditions.filter(({ id }) => nodeOf(id) === node);
  const hints = own.reduce((sum, { volatileHints }) => sum + volatileHints, 0);
  if (hints > 0) {
    reasons.push(
      `${nodeName(node)} would lose ${hints} undelivered hints, which are only in memory`,
    );
  }
  return { safe: reasons.length === 0, reasons };
}

function partitionReasons(
  layout: Layout,
  node: NodeId,
  remaining: Replicas,
  requirements: readonly Requirement[],
): string[] {
  const { links } = remaining;
  const counts: QuorumRule["counts"] = (id, partition) =>
    defectOf(remaining, id, partition) === undefined;
  const rules = requirements.map((each) => remaining.ruleOf(each, counts));
  // Even in a sloppy bucket, a read could miss a write without a majority, and a scan would fail.
  rules.push({ level: "quorum", counts, links });
  if (layout.regions.length > 1) {
    rules.push({ level: "quorum", region: layout.regionOf(node), counts, links });
  }
  const causes = new Set<string>();
  let [withoutCopy, withoutQuorum] = [0, 0];
  const isOwned = (partition: number): boolean =>
    layout.owners(partition).some((owner) => nodeOf(owner) === node);
  for (const partition of partitionsWhere(layout, isOwned)) {
    const others = layout.owners(partition).filter((owner) => nodeOf(owner) !== node);
    const isShort = rules.some((rule) => lacksQuorum(layout, partition, rule));
    if (!others.some((id) => remaining.reads(id, partition))) withoutCopy++;
    else if (isShort) withoutQuorum++;
    for (const id of others) {
      const peer = others.find((each) => remaining.writes(each) && !links.connects(id, each));
      const defect =
        defectOf(remaining, id, partition) ??
        (peer === undefined ? undefined : `is not connected to ${nodeName(peer)}`);
      // A refill skips a replica that stays down, and may then miss writes.
      const needsNode = (remaining.get(id)?.refilling.length ?? 0) > 0;
      if (defect !== undefined && (isShort || needsNode)) causes.add(`${nodeName(id)} ${defect}`);
    }
  }
  const reasons: string[] = [];
  if (withoutCopy > 0) {
    reasons.push(
      `${nodeName(node)} has the only usable copy of ${formatCount(withoutCopy, "partition")}`,
    );
  }
  if (withoutQuorum > 0) {
    reasons.push(`${formatCount(withoutQuorum, "partition")} would have no quorum`);
  }
  return [...reasons, ...causes];
}

/** Returns undefined for a member that can do all that a replica of the partition must do. */
function defectOf(replicas: Replicas, id: string, partition: number): string | undefined {
  const member = replicas.get(id);
  if (member === undefined) return "is unreachable";
  if (member.state !== "running") return `is ${member.state}`;
  if (member.waitsFor.length > 0) return `is not ready (${member.waitsFor.join("; ")})`;
  if (!replicas.reads(id, partition)) return "is refilling";
  if (!replicas.writes(id)) return writeDefectOf(member);
  if (member.usesLogs && !replicas.votes(id, partition)) {
    return "is recovering the logs of linearizable buckets";
  }
  return member.damaged.some(([each]) => each === partition) ? "has damaged rows" : undefined;
}
