/** The progress of a layout change, and its transfers in flight. */
import type { ComponentChildren } from "preact";
import type { ChangeProgress, TransferView } from "#src/core/node/reports/cluster-view.ts";
import { Badge } from "./badge.tsx";
import { Card } from "./card.tsx";
import { formatBytes, formatCount } from "./format.ts";
import { CopyMeter, formatCopied } from "./copy-meter.tsx";
import { Member, Members } from "./member.tsx";
import { Pending } from "./pending.tsx";
import { type Column, Table } from "./table.tsx";

interface ChangeCardProps {
  readonly title: string;
  readonly change: ChangeProgress;
  readonly controls?: ComponentChildren;
  readonly children?: ComponentChildren;
}

const COLUMNS: readonly Column<TransferView>[] = [
  { header: "Partition", cell: ({ partition }) => partition },
  { header: "From", cell: ({ from }) => (from === null ? "–" : <Member id={from} />) },
  { header: "To", cell: ({ to }) => <Member id={to} /> },
  { header: "Rows", isNumeric: true, cell: ({ rows }) => formatCount(rows) },
  { header: "Received", isNumeric: true, cell: ({ bytes }) => formatBytes(bytes) },
];

export function ChangeCard({ title, change, controls, children }: ChangeCardProps) {
  return (
    <Card
      title={title}
      description={`The change has copied ${formatCopied(change)}.`}
      actions={
        <>
          {change.joining.length > 0 && (
            <span>
              Joining: <Members ids={change.joining} />
            </span>
          )}
          {change.leaving.length > 0 && (
            <span>
              Leaving: <Members ids={change.leaving} />
            </span>
          )}
          {change.isPaused && <Badge tone="warning">paused</Badge>}
          {controls}
        </>
      }
    >
      <CopyMeter label="Bytes copied" of={change} />
      <Pending work={change} />
      {children}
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
