/** The recent events of all nodes. */
import type { EventEntry } from "#src/core/node/cluster-view.ts";
import { usePoll } from "../../api/use-poll.ts";
import { Badge } from "../../components/badge.tsx";
import { Card } from "../../components/card.tsx";
import { formatDateTime } from "../../components/format.ts";
import { EmptyState, ErrorState, Loading } from "../../components/states.tsx";
import { type Column, Table } from "../../components/table.tsx";

const INTERVAL_MS = 3_000;
const TONES = { info: "neutral", warn: "warning", error: "danger" } as const;

const COLUMNS: readonly Column<EventEntry>[] = [
  { header: "Time", cell: ({ time }) => <span class="muted">{formatDateTime(time)}</span> },
  { header: "Level", cell: ({ level }) => <Badge tone={TONES[level]}>{level}</Badge> },
  { header: "Event", cell: ({ message }) => message },
];

export function EventLog() {
  const { data, error } = usePoll<{ events: readonly EventEntry[] }>("v1/events", INTERVAL_MS);
  const rows = data?.events.map((event, index) => ({ ...event, index }));
  return (
    <Card title="Event log" description="Each node keeps its recent events until it restarts.">
      <ErrorState error={error} />
      {rows === undefined && error === undefined && <Loading />}
      {rows?.length === 0 && <EmptyState title="There are no events yet" />}
      {rows !== undefined && rows.length > 0 && (
        <div class="events">
          <Table<(typeof rows)[number]>
            label="Events"
            columns={COLUMNS}
            rows={rows}
            rowKey={({ index }) => index}
          />
        </div>
      )}
    </Card>
  );
}
