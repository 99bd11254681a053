/** The table of members, with those that need attention first. */
import { useState } from "preact/hooks";
import type {
  ClusterView,
  MemberOverview,
  MemberStats,
} from "#src/core/node/reports/cluster-view.ts";
import type { HistoryView } from "#src/core/node/reports/history.ts";
import { Card } from "../../components/card.tsx";
import {
  formatAgo,
  formatBytes,
  formatCount,
  formatDuration,
  formatPercent,
  formatShort,
  locationOf,
} from "../../components/format.ts";
import { Meter } from "../../components/meter.tsx";
import { MemberLink, MemberWarning, NodeState } from "../../components/member.tsx";
import { EmptyState } from "../../components/states.tsx";
import { type Column, compareValues, Table } from "../../components/table.tsx";

interface NodesCardProps {
  readonly cluster: ClusterView;
  readonly loads: HistoryView["nodes"];
}

/** A smaller cluster fits on the screen, so it keeps its order and needs no filter. */
const MANY_NODES = 9;

export function NodesCard({ cluster, loads }: NodesCardProps) {
  const [filter, setFilter] = useState("");
  const isLarge = cluster.nodes.length >= MANY_NODES;
  const troubled = new Set(cluster.problems.flatMap(({ nodes }) => nodes));
  const rank = ({ id, state }: MemberOverview) =>
    !isLarge || state !== "up" ? 0 : troubled.has(id) ? 1 : 2;
  const matches = ({ id, region, zone, state, address, stats }: MemberOverview) =>
    [id, region, zone, state, address, stats?.version].join(" ").toLowerCase().includes(filter);
  const rows = cluster.nodes
    .filter((node) => !isLarge || matches(node))
    .toSorted((one, other) => rank(one) - rank(other) || compareValues(one.id, other.id));
  const search = (
    <input
      type="search"
      aria-label="Filter nodes"
      placeholder="Filter by ID, zone or state"
      onInput={(event) => setFilter(event.currentTarget.value.trim().toLowerCase())}
    />
  );
  return (
    <Card title="Nodes" actions={isLarge && search}>
      {rows.length === 0 ? (
        <EmptyState title="No node matches the filter" />
      ) : (
        <Table
          label="Members"
          columns={columnsOf(cluster, loads)}
          rows={rows}
          rowKey={({ id }) => id}
        />
      )}
    </Card>
  );
}

function numeric(
  header: string,
  valueOf: (node: MemberOverview) => number | undefined,
  format: (value: number) => string,
): Column<MemberOverview> {
  const cell = (node: MemberOverview) => {
    const value = valueOf(node);
    return value === undefined ? "–" : format(value);
  };
  return { header, isNumeric: true, cell, sortBy: (node) => valueOf(node) ?? -1 };
}

function columnsOf(
  { regions }: ClusterView,
  loads: HistoryView["nodes"],
): Column<MemberOverview>[] {
  const byId = new Map(loads.map((load) => [load.id, load]));
  const loadOf = ({ id, stats }: MemberOverview) => (stats ? byId.get(id) : undefined);
  const requestsOf = (node: MemberOverview) => {
    const load = loadOf(node);
    return load && load.readsPerSecond + load.writesPerSecond;
  };
  return [
    {
      header: "Node",
      sortBy: ({ id }) => id,
      cell: ({ id, address }) => (
        <span class="node-address">
          <MemberLink id={id} /> <small class="muted">{address}</small>
        </span>
      ),
    },
    {
      header: "State",
      sortBy: ({ state }) => state,
      cell: (node) => <State node={node} />,
    },
    {
      header: regions.length > 0 ? "Region" : "Zone",
      sortBy: locationOf,
      cell: (node) => locationOf(node) || "–",
    },
    {
      header: "Version",
      sortBy: ({ stats }) => stats?.version ?? "",
      cell: ({ stats }) => stats?.version ?? "–",
    },
    numeric("Uptime", ({ stats }) => stats?.uptimeMs, formatDuration),
    numeric("Requests/s", requestsOf, formatShort),
    numeric("CPU", (node) => loadOf(node)?.cpuShare, formatPercent),
    {
      header: "Memory",
      isNumeric: true,
      sortBy: ({ stats }) => stats?.residentBytes ?? -1,
      cell: ({ id, stats }) => (stats ? <Memory id={id} stats={stats} /> : "–"),
    },
    numeric("Rows", ({ stats }) => stats?.keys, formatCount),
    numeric("Data", ({ stats }) => stats?.bytes, formatBytes),
    numeric("Disk free", ({ stats }) => stats?.disk?.freeBytes, formatBytes),
  ];
}

function State({ node }: { readonly node: MemberOverview }) {
  const { id, state, stats, lastSeenMs } = node;
  return (
    <>
      <span class="member">
        <NodeState state={state} />
        {state === "up" && <MemberWarning id={id} />}
      </span>
      {stats === null && lastSeenMs !== null && (
        <small class="node-note muted">Last seen {formatAgo(lastSeenMs)}</small>
      )}
    </>
  );
}

function Memory({ id, stats }: { readonly id: string; readonly stats: MemberStats }) {
  const { residentBytes, memoryLimitBytes } = stats;
  return (
    <span class="with-meter" title={`The limit is ${formatBytes(memoryLimitBytes)}.`}>
      {formatBytes(residentBytes)}
      <Meter label={`Memory of ${id}`} fraction={residentBytes / memoryLimitBytes} />
    </span>
  );
}
