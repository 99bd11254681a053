/**
 * Anti-entropy of a cluster, as its nodes tell it when all of them are asked at once, for a bounded
 * time.
 *
 * Each node speaks of pairs: a partition of its own and another owner of it. So most pairs are told
 * twice, from both ends, and each end must have seen the proof to say so.
 */
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type {
  PairState,
  PairStatus,
  RepairReport,
} from "../../core/replication/anti-entropy/admin.ts";
import type { LayoutNode } from "../../core/model/ring/layout.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";

/** A pair, and who tells of it. */
export interface NodePair extends PairStatus {
  readonly node: string;
}

/** What `--json` tells of a pair. */
export interface PairDocument {
  readonly partition: number;
  readonly node: string;
  readonly peer: string;
  readonly state: PairState;
  /** Null when it was never proven in sync in this life of the node. */
  readonly verifiedMs: number | null;
}

/** All pairs of these nodes, or those of a partition: ascending, with the nodes in their order. */
export async function listPairs(
  client: RemoteClient,
  nodes: readonly LayoutNode[],
  partition: number | undefined,
  timeoutMs: number,
): Promise<readonly NodePair[]> {
  const lists = await Promise.all(
    nodes.map((node) => listNodePairs(client, node, partition, timeoutMs)),
  );
  return lists.flat().toSorted((one, other) => one.partition - other.partition);
}

export function pairDocument({ partition, node, peer, state, verifiedMs }: NodePair): PairDocument {
  return { partition, node, peer, state, verifiedMs: verifiedMs ?? null };
}

async function listNodePairs(
  client: RemoteClient,
  node: LayoutNode,
  partition: number | undefined,
  timeoutMs: number,
): Promise<readonly NodePair[]> {
  const pairs: NodePair[] = [];
  let from: number | undefined = 0;
  while (from !== undefined) {
    const page: RepairReport | CallFailure = await client.admin(
      node.id,
      "repair.list",
      { partition, from },
      timeoutMs,
    );
    if ("kind" in page) break;
    for (const pair of page.pairStatuses) pairs.push({ ...pair, node: node.id });
    from = page.next;
  }
  return pairs;
}
