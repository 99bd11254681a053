/** The page of one node: its state, problems and resources, its history and its events. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type {
  ClusterView,
  EventFilter,
  MemberOverview,
  MemberStats,
} from "#src/core/node/reports/cluster-view.ts";
import { formatCopied } from "../../components/copy-meter.tsx";
import { useCluster, useGrants } from "../../api/session.ts";
import { Card, Stat } from "../../components/card.tsx";
import {
  formatAgo,
  formatBytes,
  formatCount,
  formatDuration,
  formatPercent,
  locationOf,
  plural,
} from "../../components/format.ts";
import {
  HistoryCharts,
  RESOURCE_CHARTS,
  TRAFFIC_CHARTS,
  useHistory,
} from "../../components/history.tsx";
import { Members, MemberWarning, NodeState } from "../../components/member.tsx";
import { Pending } from "../../components/pending.tsx";
import { ProblemsCard } from "../../components/problems.tsx";
import { EmptyState, Loading } from "../../components/states.tsx";
import { hrefOf, useRoute } from "../../route.ts";
import { EventLog } from "../events/event-log.tsx";

interface NodeProps {
  readonly cluster: ClusterView;
  readonly node: MemberOverview;
}

const CHARTS = [...TRAFFIC_CHARTS, ...RESOURCE_CHARTS];

export function NodeView() {
  const { data: cluster, error } = useCluster();
  const id = useRoute().params.get("id");
  const [filter, setFilter] = useState<EventFilter>({});
  if (cluster === undefined) return error ? null : <Loading />;
  const node = cluster.nodes.find((each) => each.id === id);
  if (node === undefined) {
    return (
      <EmptyState title="The cluster has no node with this ID">
        It may have been removed. The <a href={hrefOf("overview")}>Overview</a> lists the members.
      </EmptyState>
    );
  }
  return (
    <>
      <ProblemsCard problems={cluster.problems.filter(({ nodes }) => nodes.includes(node.id))} />
      <Properties cluster={cluster} node={node} />
      {node.stats && <Resources stats={node.stats} />}
      {node.stats && <History id={node.id} />}
      <EventLog
        title={`Events of ${node.id}`}
        filter={{ ...filter, node: node.id }}
        onFilter={setFilter}
        isNodeFixed
      />
    </>
  );
}

function Properties({ cluster, node }: NodeProps) {
  const { id, state, stats, lastSeenMs } = node;
  const cutOff = cluster.linksDown.filter((pair) => pair.includes(id)).flat();
  const backlog = cluster.hints.find(({ target }) => target === id);
  const refill = stats?.refill;
  const { isAdmin } = useGrants();
  const top = <a href={hrefOf("top", { node: id })}>Hot keys and slow requests</a>;
  return (
    <Card title="Details" actions={isAdmin && top}>
      <dl class="properties">
        <Property label="State">
          <NodeState state={state} /> {state === "up" && <MemberWarning id={id} />}
        </Property>
        {stats === null && lastSeenMs !== null && (
          <Property label="Last seen">{formatAgo(lastSeenMs)}</Property>
        )}
        <Property label="Address">{node.address}</Property>
        <Property label={node.region === "" ? "Zone" : "Region"}>
          {locationOf(node) || "–"}
        </Property>
        <Property label="Weight">{node.weight}</Property>
        {stats && <Property label="Version">{stats.version}</Property>}
        {stats && <Property label="Uptime">{formatDuration(stats.uptimeMs)}</Property>}
      </dl>
      {cutOff.length > 0 && (
        <p>
          <strong>Not connected to</strong> <Members ids={cutOff.filter((each) => each !== id)} />
        </p>
      )}
      {backlog && (
        <div>
          <strong>
            Other nodes store {plural(backlog.keys, "hint")} ({formatBytes(backlog.bytes)}) for {id}
            .
          </strong>
          <Pending work={backlog} />
        </div>
      )}
      {refill && (
        <div>
          <strong>The refill has copied {formatCopied(refill)}.</strong>
          <Pending work={refill} />
        </div>
      )}
    </Card>
  );
}

function Property(props: { readonly label: string; readonly children: ComponentChildren }) {
  return (
    <div>
      <dt class="muted">{props.label}</dt>
      <dd>{props.children}</dd>
    </div>
  );
}

function Resources({ stats }: { readonly stats: MemberStats }) {
  const { disk, keys, tombstones } = stats;
  return (
    <dl class="stats">
      <Stat
        label="Stored data"
        value={formatBytes(stats.bytes)}
        detail={`${plural(keys, "row")}, ${plural(tombstones, "tombstone")}`}
      />
      <Stat
        label="Disk free"
        value={disk ? formatBytes(disk.freeBytes) : "–"}
        detail={disk ? `Of ${formatBytes(disk.sizeBytes)}` : "The data is in memory"}
      />
      <Stat
        label="Memory for data"
        value={formatBytes(stats.rowBytes)}
        detail={`Of ${formatBytes(stats.rowBytesMax)}`}
      />
      <Stat
        label="Resident memory"
        value={formatBytes(stats.residentBytes)}
        detail={`The budget is ${formatBytes(stats.memoryLimitBytes)}`}
      />
      <Stat
        label="Open requests"
        value={formatCount(stats.openRequests)}
        detail={`The load pressure is ${formatPercent(stats.pressure)}`}
      />
    </dl>
  );
}

function History({ id }: { readonly id: string }) {
  return <HistoryCharts history={useHistory(id)} charts={CHARTS} />;
}
