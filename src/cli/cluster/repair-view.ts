/**
 * Lists the anti-entropy state of a cluster by querying all nodes in parallel with a timeout.
 *
 * Each node reports pairs: one of its partitions and another replica of that partition. Most pairs
 * therefore appear twice, and each side reports only the verification that it has seen itself.
 */
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { PairState, PairStatus, RepairReport } from "../../core/repair/anti-entropy/admin.ts";
import type { LayoutNode } from "../../core/model/ring/layout.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";

/** A pair and the node that reported it. */
export interface NodePair extends PairStatus {
  readonly node: string;
}

/** One pair in the `--json` output. */
export interface PairDocument {
  readonly partition: number;
  readonly node: string;
  readonly peer: string;
  readonly state: PairState;
  /** The time since the pair was last verified. Null if it has not been since the node started. */
  readonly verifiedMs: number | null;
}

/**
 * Returns these nodes' pairs, optionally for one partition, sorted by partition and then by node.
 */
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
