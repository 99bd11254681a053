/** The Overview: the verdict, the problems, the totals, the traffic charts and the members. */
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import { useCluster } from "../../api/session.ts";
import { Card, Stat } from "../../components/card.tsx";
import { formatBytes, formatCount, formatDuration, plural } from "../../components/format.ts";
import { HistoryCharts, TRAFFIC_CHARTS, useHistory } from "../../components/history.tsx";
import { ProblemsCard } from "../../components/problems.tsx";
import { QueueTable, useQueues } from "../../components/queues.tsx";
import { Loading } from "../../components/states.tsx";
import { JournalsCard } from "./journals-card.tsx";
import { NodesCard } from "./nodes-card.tsx";
import { RegionsCard, replicasOf } from "./regions-card.tsx";
import { Verdict } from "./verdict.tsx";

export function OverviewView() {
  const { data: cluster, error } = useCluster();
  const history = useHistory();
  const queues = useQueues();
  if (cluster === undefined) return error ? null : <Loading />;
  return (
    <>
      <Verdict cluster={cluster} isStale={error !== undefined} />
      <ProblemsCard problems={cluster.problems} />
      <Totals cluster={cluster} />
      {cluster.regions.length > 0 && <RegionsCard cluster={cluster} />}
      <HistoryCharts history={history} charts={TRAFFIC_CHARTS} />
      <NodesCard cluster={cluster} loads={history.data?.nodes ?? []} />
      {queues.length > 0 && (
        <Card title="Queues" description="Select a number to list its jobs.">
          <QueueTable queues={queues} />
        </Card>
      )}
      {cluster.journals.length > 0 && <JournalsCard cluster={cluster} />}
    </>
  );
}

function Totals({ cluster }: { readonly cluster: ClusterView }) {
  const { nodes, partitionCount, unavailablePartitions, hints, linksDown, backupAgeMs } = cluster;
  const total = (field: "keys" | "hints") =>
    nodes.reduce((sum, { stats }) => sum + (stats?.[field] ?? 0), 0);
  const up = nodes.filter(({ state }) => state === "up").length;
  const available = partitionCount - unavailablePartitions.length;
  return (
    <dl class="stats">
      <Stat
        label="Nodes up"
        value={`${up} of ${nodes.length}`}
        detail={linksDown.length === 0 ? `Layout epoch ${cluster.epoch}` : "Some links are down"}
      />
      <Stat
        label="Partitions available"
        value={`${formatCount(available)} of ${formatCount(partitionCount)}`}
        detail={`${plural(replicasOf(cluster), "replica")} each`}
      />
      <Stat
        label="Stored data"
        value={formatBytes(cluster.totals.storedBytes)}
        detail={`${plural(total("keys"), "row")} on all replicas`}
      />
      <Stat
        label="Hints"
        value={formatCount(total("hints"))}
        detail={hints.length === 0 ? "None to deliver" : `For ${plural(hints.length, "node")}`}
      />
      {backupAgeMs !== null && (
        <Stat
          label="Backup age"
          value={formatDuration(backupAgeMs)}
          detail="Of the newest recoverable moment"
        />
      )}
    </dl>
  );
}
