/** The recent events of the nodes, and the controls that filter them. */
import { useEffect, useRef, useState } from "preact/hooks";
import type { EventEntry, EventFilter, EventsView } from "#src/core/node/reports/cluster-view.ts";
import { useCluster } from "../../api/session.ts";
import { type Polled, usePoll } from "../../api/use-poll.ts";
import { Badge } from "../../components/badge.tsx";
import { Card } from "../../components/card.tsx";
import { Field } from "../../components/field.tsx";
import { formatDateTime } from "../../components/format.ts";
import { MemberLink, Members } from "../../components/member.tsx";
import { EmptyState, ErrorState, Loading } from "../../components/states.tsx";
import { type Column, compareValues, Table } from "../../components/table.tsx";
import { pathOf } from "../../route.ts";

const INTERVAL_MS = 3_000;
/** Each filter is a query of all nodes, so the text applies only after a pause in the typing. */
const TYPING_MS = 300;
const TONES = { info: "neutral", warn: "warning", error: "danger" } as const;

const COLUMNS: readonly Column<EventEntry & { readonly index: number }>[] = [
  { header: "Time", cell: ({ time }) => <span class="muted">{formatDateTime(time)}</span> },
  { header: "Level", cell: ({ level }) => <Badge tone={TONES[level]}>{level}</Badge> },
  { header: "Recorded by", cell: ({ node }) => <MemberLink id={node} /> },
  { header: "Kind", cell: ({ kind }) => <span class="muted">{kind}</span> },
  { header: "Event", cell: ({ message }) => message },
];

export function useEvents(filter: EventFilter): Polled<EventsView> {
  return usePoll<EventsView>(pathOf("v1/events", { ...filter }), INTERVAL_MS);
}

interface EventLogProps {
  readonly title: string;
  readonly filter: EventFilter;
  readonly onFilter: (filter: EventFilter) => void;
  /** Hides the choice of the node. */
  readonly isNodeFixed?: boolean;
}

export function EventLog({ title, filter, onFilter, isNodeFixed }: EventLogProps) {
  const { data: cluster } = useCluster();
  const events = useEvents(filter);
  // The choices must not vanish while another filter loads.
  const kinds = useRef<readonly string[]>([]);
  kinds.current = events.data?.kinds ?? kinds.current;
  const [text, setText] = useState(filter.text ?? "");
  useEffect(() => setText(filter.text ?? ""), [filter.text]);
  useEffect(() => {
    if (text === (filter.text ?? "")) return undefined;
    const timer = setTimeout(() => onFilter({ ...filter, text: text || undefined }), TYPING_MS);
    return () => clearTimeout(timer);
  }, [text, JSON.stringify(filter)]);
  const choice = (label: string, field: keyof EventFilter, options: readonly Option[]) => (
    <Choice
      label={label}
      value={filter[field]}
      options={options}
      onChange={(value) => onFilter({ ...filter, [field]: value })}
    />
  );
  const nodes = (cluster?.nodes ?? [])
    .toSorted((one, other) => compareValues(one.id, other.id))
    .map(({ id, state }): Option => [id, state === "up" ? id : `${id} (${state})`]);
  return (
    <Card title={title} description="Each node keeps its recent events until it restarts.">
      <div class="event-filters" role="search">
        {!isNodeFixed && choice("Node", "node", nodes)}
        {choice("Level", "level", LEVEL_OPTIONS)}
        {choice(
          "Kind",
          "kind",
          kinds.current.map((kind) => [kind, kind]),
        )}
        <Field label="Text">
          <input
            type="search"
            maxLength={256}
            value={text}
            onInput={(event) => setText(event.currentTarget.value)}
          />
        </Field>
      </div>
      <EventTable events={events} emptyTitle="No event matches" />
      {events.data !== undefined && events.data.unreachable.length > 0 && (
        <p class="muted">
          The list lacks the events recorded by <Members ids={events.data.unreachable} />
        </p>
      )}
    </Card>
  );
}

type Option = readonly [value: string, label: string];

const LEVEL_OPTIONS: readonly Option[] = [
  ["warn", "Warnings and errors"],
  ["error", "Errors"],
];

interface ChoiceProps {
  readonly label: string;
  readonly value: string | undefined;
  readonly options: readonly Option[];
  readonly onChange: (value: string | undefined) => void;
}

function Choice({ label, value = "", options, onChange }: ChoiceProps) {
  // A link may name a value that is not among the options.
  const isListed = value === "" || options.some(([each]) => each === value);
  return (
    <Field label={label}>
      <select value={value} onChange={(event) => onChange(event.currentTarget.value || undefined)}>
        <option value="">All</option>
        {!isListed && <option value={value}>{value}</option>}
        {options.map(([each, text]) => (
          <option key={each} value={each}>
            {text}
          </option>
        ))}
      </select>
    </Field>
  );
}

interface EventTableProps {
  readonly events: Polled<EventsView>;
  readonly emptyTitle: string;
}

export function EventTable({ events: { data, error }, emptyTitle }: EventTableProps) {
  const cluster = useCluster();
  const rows = data?.events.map((event, index) => ({ ...event, index }));
  return (
    <>
      {cluster.error === undefined && <ErrorState error={error} />}
      {rows === undefined && error === undefined && <Loading />}
      {rows?.length === 0 && <EmptyState title={emptyTitle} />}
      {rows !== undefined && rows.length > 0 && (
        <div class="events">
          <Table label="Events" columns={COLUMNS} rows={rows} rowKey={({ index }) => index} />
        </div>
      )}
    </>
  );
}
