/** The regions, with their nodes, local quorums and replication lag. */
import type { ClusterView, RegionOverview } from "#src/core/node/reports/cluster-view.ts";
import { Badge } from "../../components/badge.tsx";
import { Card } from "../../components/card.tsx";
import { formatCount, formatDuration, plural } from "../../components/format.ts";
import { type Column, Table } from "../../components/table.tsx";

/** Returns the number of replicas of a key in all regions together. */
export function replicasOf({ regions, replicas }: ClusterView): number {
  return regions.reduce((sum, region) => sum + region.replicas, 0) || replicas;
}

const COLUMNS: readonly Column<RegionOverview>[] = [
  { header: "Region", cell: ({ name }) => <strong>{name}</strong> },
  {
    header: "Local quorum",
    cell: ({ nodesUp, partitionsWithoutQuorum: count }) => (
      <Badge tone={count === 0 ? "good" : "danger"}>
        {count === 0
          ? "available"
          : nodesUp === 0
            ? "unreachable"
            : `none for ${plural(count, "partition")}`}
      </Badge>
    ),
  },
  { header: "Nodes up", isNumeric: true, cell: ({ nodesUp, nodes }) => `${nodesUp} of ${nodes}` },
  { header: "Replicas", isNumeric: true, cell: ({ replicas }) => formatCount(replicas) },
  {
    header: "Replication lag",
    isNumeric: true,
    cell: ({ lagMs }) => (lagMs === null ? "–" : formatDuration(lagMs)),
  },
];

export function RegionsCard({ cluster }: { readonly cluster: ClusterView }) {
  return (
    <Card
      title="Regions"
      description="The lag shows how far a region is behind the writes of the others."
    >
      <Table
        label="All regions"
        columns={COLUMNS}
        rows={cluster.regions}
        rowKey={({ name }) => name}
      />
    </Card>
  );
}
