/** The progress of a layout change, and its transfers in flight. */
import type { ClusterView, TransferView } from "#src/core/node/cluster-view.ts";
import { Badge } from "../../components/badge.tsx";
import { Card } from "../../components/card.tsx";
import { formatBytes, formatCount } from "../../components/format.ts";
import { Meter } from "../../components/meter.tsx";
import { NodeName } from "../../components/node-color.tsx";
import { Pending } from "../../components/pending.tsx";
import { type Column, Table } from "../../components/table.tsx";

const COLUMNS: readonly Column<TransferView>[] = [
  { header: "Partition", cell: ({ partition }) => partition },
  { header: "From", cell: ({ from }) => (from === null ? "–" : <NodeName id={from} />) },
  { header: "To", cell: ({ to }) => <NodeName id={to} /> },
  { header: "Rows", isNumeric: true, cell: ({ rows }) => formatCount(rows) },
  { header: "Received", isNumeric: true, cell: ({ bytes }) => formatBytes(bytes) },
];

export function ChangeCard({ cluster: { change } }: { readonly cluster: ClusterView }) {
  if (change === null) {
    return <Card title="Transfers" description="No layout change is in progress." />;
  }
  const { waiting, transferring, draining, moved } = change.stages;
  const total = waiting + transferring + draining + moved;
  return (
    <Card
      title="Transfers"
      description={`${formatCount(moved)} of ${formatCount(total)} partitions have moved.`}
      actions={
        <>
          {change.joining.length > 0 && <span>Joining: {change.joining.join(", ")}</span>}
          {change.leaving.length > 0 && <span>Leaving: {change.leaving.join(", ")}</span>}
          {change.isPaused && <Badge tone="warning">paused</Badge>}
        </>
      }
    >
      <Meter label="Partitions moved" fraction={moved / total} />
      <Pending work={change} />
      {change.transfers.length > 0 && (
        <Table
          label="Transfers in flight"
          columns={COLUMNS}
          rows={change.transfers}
          rowKey={({ partition, to }) => `${partition} ${to}`}
        />
      )}
    </Card>
  );
}
