/** The progress of anti-entropy, and a map of when each partition was last verified. */
import { useState } from "preact/hooks";
import type { RepairView } from "#src/core/node/reports/cluster-view.ts";
import { Card } from "../../components/card.tsx";
import { formatAgo, formatCount } from "../../components/format.ts";
import { RepairProgress } from "../../components/repair-progress.tsx";
import { type Column, Table } from "../../components/table.tsx";

const AGES = [
  { name: "recent", label: "In the last 15 minutes", belowMs: 900_000 },
  { name: "today", label: "In the last day", belowMs: 86_400_000 },
  { name: "old", label: "Earlier", belowMs: Infinity },
  { name: "never", label: "Not verified", belowMs: undefined },
] as const;

const ROWS_MAX = 256;

type Row = readonly [partition: number, verifiedMs: number | null];

const COLUMNS: readonly Column<Row>[] = [
  { header: "Partition", cell: ([partition]) => partition },
  { header: "Last verified", cell: ([, ms]) => describe(ms) },
];

function describe(verifiedMs: number | null): string {
  return verifiedMs === null ? "not verified" : formatAgo(verifiedMs);
}

function ageOf(ms: number | null) {
  return AGES.find(({ belowMs }) => ms !== null && ms < belowMs!) ?? AGES[3];
}

export function AntiEntropyCard({ repair }: { readonly repair: RepairView }) {
  const { pairs, verifiedMs } = repair;
  const [isListed, setListed] = useState(false);
  const oldest = () =>
    [...verifiedMs.entries()]
      .sort(([, one], [, other]) => (other ?? Number.MAX_VALUE) - (one ?? Number.MAX_VALUE))
      .slice(0, ROWS_MAX);
  return (
    <Card
      title="Anti-entropy"
      description="Replicas compare Merkle trees in the background and exchange what differs."
    >
      {pairs === 0 ? (
        <p>No partition has a second replica to compare with.</p>
      ) : (
        <>
          <RepairProgress repair={repair} />
          <h3>When each partition was last verified</h3>
          <PartitionMap verifiedMs={verifiedMs} />
          <details onToggle={(event) => setListed(event.currentTarget.open)}>
            <summary>List the least recently verified partitions</summary>
            {isListed && (
              <Table label="Partitions" columns={COLUMNS} rows={oldest()} rowKey={([id]) => id} />
            )}
          </details>
        </>
      )}
    </Card>
  );
}

function PartitionMap({ verifiedMs }: Pick<RepairView, "verifiedMs">) {
  const [pointed, setPointed] = useState(-1);
  const columns = verifiedMs.length > 1_024 ? 256 : verifiedMs.length > 256 ? 128 : 64;
  const rows = Math.ceil(verifiedMs.length / columns);
  const groups = AGES.map((age) => {
    const partitions = [...verifiedMs.keys()].filter((id) => ageOf(verifiedMs[id]!) === age);
    const cell = (id: number) => `M${id % columns} ${Math.floor(id / columns)}h.84v.84h-.84Z`;
    return { ...age, count: partitions.length, path: partitions.map(cell).join("") };
  });
  const point = (event: MouseEvent) => {
    const box = (event.currentTarget as Element).getBoundingClientRect();
    const cellAt = (offset: number) => Math.floor((offset * columns) / box.width);
    setPointed(cellAt(event.clientY - box.top) * columns + cellAt(event.clientX - box.left));
  };
  const pointedMs = verifiedMs[pointed];
  return (
    <>
      <svg
        viewBox={`0 0 ${columns} ${rows}`}
        aria-hidden="true"
        onPointerMove={point}
        onPointerLeave={() => setPointed(-1)}
      >
        {groups.map(({ name, path }) => (
          <path key={name} class={`verified-${name}`} d={path} />
        ))}
      </svg>
      <p class="key-list">
        {groups.map(({ name, label, count }) => (
          <span key={name} class={`key-color verified-${name}`}>
            {label}: {formatCount(count)}
          </span>
        ))}
        {pointedMs !== undefined && (
          <strong>
            Partition {pointed}: {describe(pointedMs)}
          </strong>
        )}
      </p>
    </>
  );
}
