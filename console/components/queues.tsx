/** The statistics of queues. Each count links to its jobs in the Data view. */
import type { JobState } from "#src/client/api/queues/queue-contract.ts";
import type { QueueDocument } from "#src/gateway/http/key-documents.ts";
import { useGrants } from "../api/session.ts";
import { usePoll } from "../api/use-poll.ts";
import { hrefOf } from "../route.ts";
import { Badge } from "./badge.tsx";
import { formatCount, formatDuration } from "./format.ts";
import { type Column, Table } from "./table.tsx";

export const QUEUE_POLL_MS = 3_000;
export const JOB_STATE_TITLES: Readonly<Record<JobState, string>> = {
  delayed: "Delayed",
  waiting: "Waiting",
  ready: "Ready",
  running: "Running",
  stopping: "Stopping",
  dead: "Dead letters",
  scheduled: "Schedules",
};

export function isJobState(text: string): text is JobState {
  return Object.hasOwn(JOB_STATE_TITLES, text);
}

export function useQueues(): readonly QueueDocument[] {
  return usePoll<{ queues: QueueDocument[] }>("v1/queues", QUEUE_POLL_MS).data?.queues ?? [];
}

export function QueueTable({ queues }: { readonly queues: readonly QueueDocument[] }) {
  const { can } = useGrants();
  const link = (bucket: string, state: JobState, text: string) => {
    const href = hrefOf("data", { bucket, jobs: state });
    return can("read", `${bucket}/`) ? <a href={href}>{text}</a> : text;
  };
  const countColumn = (state: JobState): Column<QueueDocument> => ({
    header: JOB_STATE_TITLES[state],
    isNumeric: true,
    cell: ({ name, counts, capped = [] }) => {
      if (counts === undefined) return "?";
      const text = `${formatCount(counts[state])}${capped.includes(state) ? "+" : ""}`;
      return counts[state] === 0 ? text : link(name, state, text);
    },
  });
  const columns: readonly Column<QueueDocument>[] = [
    { header: "Queue", cell: ({ name }) => <strong>{name}</strong> },
    ...(Object.keys(JOB_STATE_TITLES) as JobState[]).map(countColumn),
    {
      header: "Oldest due job",
      isNumeric: true,
      cell: ({ name, counts, oldestDue }) => {
        if (counts === undefined) return <Badge>not read yet</Badge>;
        return oldestDue ? link(name, oldestDue.state, formatDuration(oldestDue.ageMs)) : "–";
      },
    },
  ];
  return (
    <Table label="Jobs by state" columns={columns} rows={queues} rowKey={({ name }) => name} />
  );
}
