/** The hot keys, large keys and slow requests of the cluster, or of the node in `?node=`. */
import type { ComponentChildren } from "preact";
import type { KeyName, SlowRequest, TopReport } from "#src/core/node/reports/top-report.ts";
import { useCluster } from "../../api/session.ts";
import { usePoll } from "../../api/use-poll.ts";
import { Card } from "../../components/card.tsx";
import { Field } from "../../components/field.tsx";
import {
  formatAgo,
  formatBytes,
  formatShort,
  formatTime,
  plural,
} from "../../components/format.ts";
import { Members } from "../../components/member.tsx";
import { EmptyState, ErrorState, Loading, Notice } from "../../components/states.tsx";
import { type Column, Table } from "../../components/table.tsx";
import { navigate, useRoute } from "../../route.ts";

const INTERVAL_MS = 2_000;

const KEY_COLUMNS: readonly Column<KeyName>[] = [
  { header: "Key", cell: ({ key }) => <code>{key}</code> },
  { header: "Bucket", cell: ({ bucket }) => bucket },
];

const HOT_COLUMNS: readonly Column<TopReport["hotKeys"][number]>[] = [
  ...KEY_COLUMNS,
  { header: "Reads/s", isNumeric: true, cell: (row) => formatShort(row.readsPerSecond) },
  { header: "Writes/s", isNumeric: true, cell: (row) => formatShort(row.writesPerSecond) },
  { header: "Received by", cell: ({ nodes }) => <Members ids={nodes} /> },
];

const LARGE_COLUMNS: readonly Column<TopReport["largeKeys"][number]>[] = [
  ...KEY_COLUMNS,
  { header: "Size", isNumeric: true, cell: ({ bytes }) => formatBytes(bytes) },
  { header: "Stored on", cell: ({ nodes }) => <Members ids={nodes} /> },
];

const SLOW_COLUMNS: readonly Column<SlowRequest>[] = [
  { header: "Time", cell: ({ time }) => <span class="muted">{formatTime(time)}</span> },
  {
    header: "Request",
    cell: ({ client, operation, scopes, reruns }) => (
      <>
        {client.command?.toUpperCase() ?? operation}
        {scopes > 0 && <div class="muted">across {scopes} scopes</div>}
        {reruns > 0 && <div class="muted">with {plural(reruns, "rerun")}</div>}
      </>
    ),
  },
  ...KEY_COLUMNS,
  { header: "Took", isNumeric: true, cell: ({ elapsedMs }) => `${Math.round(elapsedMs)} ms` },
  {
    header: "Time spent",
    cell: ({ spent }) =>
      spent.slice(0, 2).map(({ ms, cause, nodes }, at) => (
        <div key={at} class={at > 0 ? "muted" : undefined}>
          {ms} ms {cause} <Members ids={nodes} />
        </div>
      )),
  },
  { header: "Outcome", cell: ({ outcome }) => outcome },
  {
    header: "Client",
    cell: ({ client: { protocol, address, name, token } }) => (
      <>
        {protocol} {address}
        <div class="muted">{[name, token && `token ${token}`].filter(Boolean).join(", ")}</div>
      </>
    ),
  },
];

export function TopView() {
  const node = useRoute().params.get("node") ?? "";
  const nodes = useCluster().data?.nodes ?? [];
  const path = node === "" ? "v1/top" : `v1/top?node=${encodeURIComponent(node)}`;
  const { data, error } = usePoll<TopReport>(path, INTERVAL_MS);
  return (
    <>
      <div class="row">
        <Field label="Node">
          <select
            value={node}
            onChange={({ currentTarget: { value } }) =>
              navigate("top", value ? { node: value } : {})
            }
          >
            <option value="">All nodes</option>
            {nodes.map(({ id, state }) => (
              <option key={id} value={id}>
                {state === "up" ? id : `${id} (${state})`}
              </option>
            ))}
          </select>
        </Field>
      </div>
      <ErrorState error={error} />
      {data === undefined ? error === undefined && <Loading /> : <Lists report={data} />}
    </>
  );
}

function Lists({ report }: { readonly report: TopReport }) {
  const { hotKeys, largeKeys, slowRequests, surveyedShare, surveyAgeMs, unreachable } = report;
  const survey =
    surveyedShare < 1
      ? `The nodes have read ${Math.floor(surveyedShare * 100)} % of their keys so far.`
      : `The sizes were measured ${formatAgo(surveyAgeMs)}.`;
  return (
    <>
      {unreachable.length > 0 && (
        <Notice tone="warning" title="Some nodes did not respond.">
          The lists lack the reports of <Members ids={unreachable} />
        </Notice>
      )}
      <List title="Hot keys" columns={HOT_COLUMNS} rows={hotKeys} empty="There are no requests">
        The keys with the most requests in the last 5 to 10 seconds.
      </List>
      <List title="Large keys" columns={LARGE_COLUMNS} rows={largeKeys} empty="There are no keys">
        {survey}
      </List>
      <List
        title="Slow requests"
        columns={SLOW_COLUMNS}
        rows={slowRequests}
        empty="There are no slow requests"
      >
        The latest requests that took at least <code>log.slowMs</code>.
      </List>
    </>
  );
}

interface ListProps<Row> {
  readonly title: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly empty: string;
  readonly children: ComponentChildren;
}

function List<Row>({ title, columns, rows, empty, children }: ListProps<Row>) {
  return (
    <Card title={title} description={children}>
      {rows.length === 0 ? (
        <EmptyState title={empty} />
      ) : (
        <Table<Row>
          label={`List of ${title.toLowerCase()}`}
          columns={columns}
          rows={rows}
          rowKey={(row) => rows.indexOf(row)}
        />
      )}
    </Card>
  );
}
