/** Describes the progress of a layout change to an operator. */
import { formatCount } from "../../base/format-count.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { type NodeId, nodeName } from "../../model/node-id.ts";
import type { LayoutWait } from "./admin.ts";

const BLOCKING_REASONS: ReadonlySet<LayoutWait["reason"]> = new Set([
  "down",
  "too-few-owners",
  "only-copy",
  "voting",
]);

/** Whether the change needs a node that is down, so that its end is unknown. */
export function isBlocking({ reason }: LayoutWait): boolean {
  return BLOCKING_REASONS.has(reason);
}

/** Counts partitions by stage. */
export function countStages({
  change,
}: Layout): Readonly<Record<"waiting" | "transferring" | "draining" | "moved", number>> {
  const counts: [number, number, number, number] = [0, 0, 0, 0];
  for (const stage of change?.stages ?? []) counts[stage]! += 1;
  const [waiting, transferring, draining, moved] = counts;
  return { waiting, transferring, draining, moved };
}

export function formatWait(
  { node: id, reason, partitions }: LayoutWait,
  downVoters: readonly NodeId[],
): string {
  const node = nodeName(id);
  const count = formatCount(partitions, "partition");
  switch (reason) {
    case "down":
      return `${node} is unreachable, which blocks ${count}`;
    case "too-few-owners":
      return `start ${node}: more than half of the replicas of ${count} are unreachable`;
    case "only-copy":
      return `start ${node}: it may have the only copy of a write`;
    case "behind":
      return `${node} has not applied the latest step for ${count}`;
    case "receiving":
      return `${node} is receiving ${count}`;
    case "erasing":
      return `${node} is erasing stale data of ${count}`;
    case "voting": {
      const problem = `${node} cannot reach a majority of voters for the next step`;
      return downVoters.length === 0
        ? problem
        : `${problem}: start ${downVoters.map(nodeName).join(", ")}`;
    }
    case "handing-off":
      return `${node} is still handing off data`;
  }
}
