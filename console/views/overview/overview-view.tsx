/** The Overview: the verdict, the totals, the traffic charts and the members. */
import { useContext, useMemo } from "preact/hooks";
import type { ClusterView } from "#src/core/node/cluster-view.ts";
import { useCluster } from "../../api/session.ts";
import { Card, Stat } from "../../components/card.tsx";
import { Chart } from "../../components/chart.tsx";
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatShort,
  plural,
} from "../../components/format.ts";
import { Loading } from "../../components/states.tsx";
import { NodesCard } from "./nodes-card.tsx";
import { RegionsCard, replicasOf } from "./regions-card.tsx";
import { TrafficContext, type TrafficSample } from "./traffic.ts";
import { Verdict } from "./verdict.tsx";

export function OverviewView() {
  const { data: cluster, error } = useCluster();
  const samples = useContext(TrafficContext);
  if (cluster === undefined) return error ? null : <Loading />;
  return (
    <>
      <Verdict cluster={cluster} isStale={error !== undefined} />
      <Totals cluster={cluster} />
      {cluster.regions.length > 0 && <RegionsCard cluster={cluster} />}
      <Charts samples={samples} />
      <NodesCard cluster={cluster} sample={samples.at(-1)} />
    </>
  );
}

function Totals({ cluster }: { readonly cluster: ClusterView }) {
  const { nodes, partitionCount, unavailablePartitions, hints, linksDown } = cluster;
  const total = (field: "keys" | "bytes" | "hints") =>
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
        value={formatBytes(total("bytes"))}
        detail={`${plural(total("keys"), "row")} on all replicas`}
      />
      <Stat
        label="Hints"
        value={formatCount(total("hints"))}
        detail={hints.length === 0 ? "None to deliver" : `For ${plural(hints.length, "node")}`}
      />
    </dl>
  );
}

function Charts({ samples }: { readonly samples: readonly TrafficSample[] }) {
  const times = useMemo(() => samples.map(({ time }) => time), [samples]);
  const line = (label: string, field: Exclude<keyof TrafficSample, "nodes">, color: string) => {
    return { label, color, values: samples.map((sample) => sample[field]) };
  };
  const perSecond = (rate: number) => `${formatShort(rate)}/s`;
  const throughput = [line("Reads", "reads", "--node-1"), line("Writes", "writes", "--node-2")];
  const latency = [
    line("p50", "p50", "--node-2"),
    line("p95", "p95", "--node-1"),
    line("p99", "p99", "--node-3"),
  ];
  return (
    <div class="columns">
      <Card title="Throughput">
        <Chart times={times} series={throughput} format={perSecond} />
      </Card>
      <Card title="Latency">
        <Chart times={times} series={latency} format={formatDuration} />
      </Card>
      <Card title="Errors">
        <Chart
          times={times}
          series={[line("Failed requests", "errors", "--danger")]}
          format={perSecond}
        />
      </Card>
    </div>
  );
}
