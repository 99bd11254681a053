/** The Ring view: the replicas of each partition, the balance, and transfers in flight. */
import { useEffect, useState } from "preact/hooks";
import type { LayoutView } from "#src/client/api/layout-view.ts";
import type { ClusterView, KeyLocation } from "#src/core/node/reports/cluster-view.ts";
import { useCluster } from "../../api/session.ts";
import { usePoll } from "../../api/use-poll.ts";
import { Card } from "../../components/card.tsx";
import { ChangeCard } from "../../components/change-card.tsx";
import { formatCount, plural } from "../../components/format.ts";
import { Ring } from "../../components/ring.tsx";
import { ErrorState, Loading } from "../../components/states.tsx";
import { BalanceCard } from "./balance-card.tsx";
import { LocateCard } from "./locate-card.tsx";

export function RingView() {
  const { data: cluster, error } = useCluster();
  const layout = usePoll<LayoutView>("v1/layout");
  // The layout is large, so it is loaded again only when it has changed or failed to load.
  const isOutdated =
    layout.error !== undefined || (layout.data && cluster && layout.data.epoch < cluster.epoch);
  useEffect(() => {
    if (isOutdated && !layout.isLoading) layout.refresh();
  }, [cluster?.time]);
  if (cluster !== undefined && layout.data !== undefined) {
    return <RingContent cluster={cluster} layout={layout.data} />;
  }
  if (error !== undefined) return null;
  return layout.error ? <ErrorState error={layout.error} /> : <Loading />;
}

interface RingContentProps {
  readonly cluster: ClusterView;
  readonly layout: LayoutView;
}

function RingContent({ cluster, layout }: RingContentProps) {
  const [selection, setSelection] = useState<number | KeyLocation | undefined>(undefined);
  const [highlighted, setHighlighted] = useState<string | undefined>(undefined);
  const missing = new Set(cluster.nodes.filter(({ stats }) => !stats).map(({ id }) => id));
  const transfers = cluster.change?.transfers ?? [];
  const marks = new Map([
    ...transfers.map(({ partition }) => [partition, "var(--accent)"] as const),
    ...cluster.unavailablePartitions.map((partition) => [partition, "var(--danger)"] as const),
  ]);
  const location = typeof selection === "object" ? selection : undefined;
  const partition = typeof selection === "object" ? selection.partition : selection;
  return (
    <>
      <div class="ring-columns">
        <Card
          title="Partitions"
          description="Each track is one replica. The outer track is the preferred coordinator."
        >
          <Ring
            label={`${layout.partitionCount} partitions on ${plural(layout.nodes.length, "node")}`}
            partitions={layout.owners}
            isFaded={(id) => (highlighted === undefined ? missing.has(id) : id !== highlighted)}
            marks={marks}
            selected={partition}
            position={location?.position}
            onSelect={setSelection}
          >
            <text y="2" class="ring-figure">
              {partition ?? formatCount(layout.partitionCount)}
            </text>
            <text y="26" class="ring-caption">
              {partition === undefined
                ? `partitions, ${plural(layout.owners[0]!.length, "replica")} each`
                : "selected partition"}
            </text>
          </Ring>
          <p class="key-list">
            {missing.size > 0 && highlighted === undefined && (
              <span>Faint replicas are on nodes that do not respond.</span>
            )}
            {transfers.length > 0 && <span class="key-color tone-info">Transfer in flight</span>}
            {cluster.unavailablePartitions.length > 0 && (
              <span class="key-color tone-danger">Some requests fail</span>
            )}
          </p>
        </Card>
        <div class="stack">
          <LocateCard
            cluster={cluster}
            layout={layout}
            partition={partition}
            location={location}
            onSelect={setSelection}
          />
          <BalanceCard layout={layout} highlighted={highlighted} onHighlight={setHighlighted} />
        </div>
      </div>
      {cluster.change === null ? (
        <Card title="Transfers" description="No layout change is in progress." />
      ) : (
        <ChangeCard title="Transfers" change={cluster.change} />
      )}
    </>
  );
}
