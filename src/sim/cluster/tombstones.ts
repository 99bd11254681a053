/**
 * Rows that are to go in the end: in which nothing is alive for anybody, and what is left of
 * registers without a value.
 *
 *     n1: x under 4    n2: a tombstone under 3    a value: n2 is behind, and may stay so
 *     n1: x under 4    n2: a tombstone under 6    deleted: both rows are to go
 */
import { isAbove } from "../../core/protocol/ballot.ts";
import { decodeVote, isEmpty, type Vote } from "../../core/consensus/paxos/vote.ts";
import { isOverRow } from "../../core/replication/replica/row.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { NodeHandle } from "./node-handle.ts";

export interface RowOfNode {
  readonly node: NodeId;
  readonly key: Key;
}

export function tombstonesOf(nodes: readonly NodeHandle[], wallMs: number): readonly RowOfNode[] {
  const rows = nodes.flatMap((node) =>
    node.rows
      .filter(({ row }) => isOverRow(row, wallMs))
      .map(({ key }) => ({ node: node.id, key })),
  );
  return [...rows, ...deletedRegisters(nodes)];
}

function deletedRegisters(nodes: readonly NodeHandle[]): readonly RowOfNode[] {
  const last = new Map<Key, Vote>();
  const rows = nodes.flatMap(({ id, votes }) => votes.map(({ key, row }) => ({ id, key, row })));
  for (const { key, row } of rows) {
    const vote = decodeVote(row)!;
    const known = last.get(key);
    if (known === undefined || isAbove(vote.accepted, known.accepted)) last.set(key, vote);
  }
  const left = rows.filter(({ key }) => isEmpty(last.get(key)!));
  return left.map(({ id, key }) => ({ node: id, key }));
}
