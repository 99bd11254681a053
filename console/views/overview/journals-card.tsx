/** The journals, with their sizes and the lag of their named consumers. */
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import { Card } from "../../components/card.tsx";
import { formatBytes, formatDuration } from "../../components/format.ts";
import { type Column, Table } from "../../components/table.tsx";

const COLUMNS: readonly Column<ClusterView["journals"][number]>[] = [
  { header: "Bucket", cell: ({ name }) => <strong>{name === "*" ? "All buckets" : name}</strong> },
  { header: "Size on all replicas", isNumeric: true, cell: ({ bytes }) => formatBytes(bytes) },
  {
    header: "Consumers",
    cell: ({ consumers }) =>
      consumers.length === 0
        ? "–"
        : consumers.map(({ name, lagMs }) => (
            <div key={name}>{`${name} is ${formatDuration(lagMs)} behind`}</div>
          )),
  },
];

export function JournalsCard({ cluster }: { readonly cluster: ClusterView }) {
  return (
    <Card title="Journals" description="Change feeds and backups read the writes from them.">
      <Table
        label="All journals"
        columns={COLUMNS}
        rows={cluster.journals}
        rowKey={({ name }) => name}
      />
    </Card>
  );
}
