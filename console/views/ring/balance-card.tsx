/** Each node's share of the partitions, compared with the share that its weight calls for. */
import type { LayoutView, NodeView } from "#src/client/api/layout-view.ts";
import { Button } from "../../components/button.tsx";
import { Card } from "../../components/card.tsx";
import { formatCount } from "../../components/format.ts";
import { MemberMark } from "../../components/member.tsx";
import { Meter } from "../../components/meter.tsx";
import { nodeColor, NodeName } from "../../components/node-color.tsx";
import { type Column, compareValues, Table } from "../../components/table.tsx";

interface BalanceCardProps {
  readonly layout: LayoutView;
  readonly highlighted: string | undefined;
  readonly onHighlight: (id: string | undefined) => void;
}

export function BalanceCard({ layout, highlighted, onHighlight }: BalanceCardProps) {
  const most = Math.max(...layout.nodes.map(({ partitions }) => partitions));
  const count = (header: string, valueOf: (node: NodeView) => number, unit = "") => {
    const cell = (node: NodeView) => `${formatCount(valueOf(node))}${unit}`;
    return { header, isNumeric: true, sortBy: valueOf, cell };
  };
  const columns: Column<NodeView>[] = [
    {
      header: "Node",
      sortBy: ({ id }) => id,
      cell: ({ id }) => (
        <span class="member">
          <Button
            variant="quiet"
            isSmall
            aria-pressed={id === highlighted}
            onClick={() => onHighlight(id === highlighted ? undefined : id)}
          >
            <NodeName id={id} />
          </Button>
          <MemberMark id={id} />
        </span>
      ),
    },
    { ...count("Weight", ({ weight }) => weight), cell: ({ weight }) => weight },
    {
      ...count("Partitions", ({ partitions }) => partitions),
      cell: ({ id, partitions }) => (
        <span class="with-meter">
          {formatCount(partitions)}
          <Meter label={`Partitions of ${id}`} fraction={partitions / most} color={nodeColor(id)} />
        </span>
      ),
    },
    count("Coordinates", ({ preferred }) => preferred),
    count("Of fair share", ({ share }) => 100 * share, "%"),
  ];
  const rows = layout.nodes.toSorted((one, other) => compareValues(one.id, other.id));
  return (
    <Card title="Balance" description="Select a node to highlight its partitions.">
      <Table label="Partitions by node" columns={columns} rows={rows} rowKey={({ id }) => id} />
    </Card>
  );
}
