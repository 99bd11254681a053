/** The Replication view: the background work that makes replicas converge, and what delays it. */
import type { ClusterView, TargetBacklog } from "#src/core/node/reports/cluster-view.ts";
import { useCluster } from "../../api/session.ts";
import { Badge, type Tone } from "../../components/badge.tsx";
import { Card } from "../../components/card.tsx";
import { CopyMeter, formatCopied } from "../../components/copy-meter.tsx";
import { ChangeCard } from "../../components/change-card.tsx";
import { formatBytes, formatCount, plural } from "../../components/format.ts";
import { Member } from "../../components/member.tsx";
import { Pending } from "../../components/pending.tsx";
import { EmptyState, Loading } from "../../components/states.tsx";
import { type Column, Table } from "../../components/table.tsx";
import { AntiEntropyCard } from "./anti-entropy-card.tsx";

interface Props {
  readonly cluster: ClusterView;
}

const HINT_TONES: Readonly<Record<TargetBacklog["state"], Tone>> = {
  waiting: "warning",
  delivering: "info",
  "backing-off": "warning",
  dropping: "danger",
};
const HOLDERS_SHOWN = 3;

const HINT_COLUMNS: readonly Column<TargetBacklog>[] = [
  { header: "Target", cell: ({ target }) => <Member id={target} /> },
  { header: "State", cell: ({ state }) => <Badge tone={HINT_TONES[state]}>{state}</Badge> },
  { header: "Reason", cell: (backlog) => <Pending work={backlog} /> },
  {
    header: "Stored on",
    cell: ({ holders }) =>
      holders.length > HOLDERS_SHOWN ? plural(holders.length, "node") : holders.join(", "),
  },
  { header: "Keys", isNumeric: true, cell: ({ keys }) => formatCount(keys) },
  { header: "Size", isNumeric: true, cell: ({ bytes }) => formatBytes(bytes) },
];

export function ReplicationView() {
  const { data: cluster, error } = useCluster();
  if (cluster === undefined) return error ? null : <Loading />;
  return (
    <>
      <HintsCard cluster={cluster} />
      <AntiEntropyCard repair={cluster.repair} />
      <div class="columns">
        <TombstonesCard cluster={cluster} />
        <RefillsCard cluster={cluster} />
      </div>
      {cluster.change && <ChangeCard title="Transfers" change={cluster.change} />}
      {cluster.bucketMoves.map((move) => (
        <Card
          key={move.bucket}
          title={`Move of bucket ${move.bucket}`}
          description={`The move has copied ${formatCopied(move)}.`}
        >
          <CopyMeter label="Bytes copied" of={move} />
        </Card>
      ))}
    </>
  );
}

function HintsCard({ cluster: { hints } }: Props) {
  return (
    <Card
      title="Hinted handoff"
      description="Writes that a replica misses are stored as hints until it returns."
    >
      {hints.length === 0 ? (
        <EmptyState title="No hints are waiting" />
      ) : (
        <Table
          label="Hints by target"
          columns={HINT_COLUMNS}
          rows={hints}
          rowKey={({ target }) => target}
        />
      )}
    </Card>
  );
}

function TombstonesCard({ cluster: { tombstones } }: Props) {
  return (
    <Card
      title="Tombstone GC"
      description="A deleted key leaves a tombstone until all of its replicas have the delete."
    >
      {tombstones.count === 0 ? (
        <EmptyState title="No tombstones are waiting" />
      ) : (
        <div>
          <p class="stat-value">{plural(tombstones.count, "tombstone")}</p>
          <Pending work={tombstones} />
        </div>
      )}
    </Card>
  );
}

function RefillsCard({ cluster: { nodes } }: Props) {
  const refills = nodes.flatMap(({ id, stats }) => (stats?.refill ? { id, ...stats.refill } : []));
  return (
    <Card
      title="Refills"
      description="An empty or restored node copies its partitions from other replicas."
    >
      {refills.length === 0 && <EmptyState title="No node is refilling" />}
      {refills.map((refill) => {
        const { id } = refill;
        return (
          <div key={id} class="refill">
            <p class="row">
              <Member id={id} />
              {formatCopied(refill)}
            </p>
            <CopyMeter label={`Refill of ${id}`} of={refill} />
            <Pending work={refill} />
          </div>
        );
      })}
    </Card>
  );
}
