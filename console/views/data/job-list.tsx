/** The jobs of a queue in one state, with buttons that replay and cancel them. */
import { useState } from "preact/hooks";
import type { JobState } from "#src/client/api/queues/queue-contract.ts";
import type { JobDocument, JobsDocument } from "#src/gateway/http/key-documents.ts";
import { useGrants } from "../../api/session.ts";
import { useAction } from "../../api/use-action.ts";
import { usePoll } from "../../api/use-poll.ts";
import { Button } from "../../components/button.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { formatDateTime, plural } from "../../components/format.ts";
import { JOB_STATE_TITLES, QUEUE_POLL_MS } from "../../components/queues.tsx";
import { EmptyState, ErrorState, Loading } from "../../components/states.tsx";
import { type Column, Table } from "../../components/table.tsx";
import { hrefOf, navigate } from "../../route.ts";
import { grantSubjectOf, nameOf } from "./bytes.ts";
import { cancelJob, jobsUrl, replayJob } from "./requests.ts";
import { previewOf } from "./values.tsx";

interface JobListProps {
  readonly queue: string;
  readonly state: JobState;
}

/** The meaning of a job's time depends on its state. */
const TIME_TITLES: Readonly<Partial<Record<JobState, string>>> = {
  running: "Lease ends",
  stopping: "Lease ends",
  dead: "Failed",
};

export function JobList({ queue, state }: JobListProps) {
  const { data, error, refresh } = usePoll<JobsDocument>(jobsUrl(queue, state), QUEUE_POLL_MS);
  const { can } = useGrants();
  const action = useAction();
  /** The key of the job whose removal awaits confirmation. */
  const [asked, setAsked] = useState<string>();
  const change = (send: () => Promise<void>) => action.run(() => send().finally(refresh));
  const mayChange = (job: JobDocument) => can("write", `${queue}/${grantSubjectOf(nameOf(job))}`);
  const isDead = state === "dead";
  const removal = isDead ? "Discard" : "Cancel";
  const button = (verb: string, job: JobDocument, onClick: (name: string) => void) => (
    <Button
      isSmall
      aria-label={`${verb} ${nameOf(job)}`}
      disabled={action.isRunning}
      onClick={() => onClick(nameOf(job))}
    >
      {verb}
    </Button>
  );
  const actions: Column<JobDocument> = {
    header: "Actions",
    cell: (job) =>
      mayChange(job) && (
        <div class="row">
          {isDead && button("Replay", job, (name) => change(() => replayJob(queue, name)))}
          {button(removal, job, setAsked)}
        </div>
      ),
  };
  // A stopping job is canceled already, and a schedule belongs to the program that declares it.
  const hasActions = state !== "stopping" && state !== "scheduled" && data?.jobs.some(mayChange);
  return (
    <>
      <StatePicker queue={queue} state={state} />
      <ErrorState error={action.error ?? error} />
      {!data && !error && <Loading />}
      {data?.jobs.length === 0 && <EmptyState title="No jobs are in this state" />}
      {data && data.jobs.length > 0 && (
        <>
          <Table
            label="Jobs"
            columns={[...columnsOf(state), ...(hasActions ? [actions] : [])]}
            rows={data.jobs}
            rowKey={nameOf}
          />
          <div class="data-footer muted">
            {data.hasMore
              ? `The first ${plural(data.jobs.length, "job")}. To see all, run gramme queue list.`
              : plural(data.jobs.length, "job")}
          </div>
        </>
      )}
      {asked !== undefined && (
        <ConfirmDialog
          title={`${removal} ${asked}?`}
          confirmLabel={isDead ? "Discard dead letter" : "Remove job"}
          onConfirm={() => change(() => cancelJob(queue, asked, state))}
          onClose={() => setAsked(undefined)}
        >
          {isDead
            ? "The dead letter is deleted, and can no longer be replayed."
            : "The job is removed with its successor. If it is running, its handler is aborted."}
        </ConfirmDialog>
      )}
    </>
  );
}

function StatePicker({ queue, state }: JobListProps) {
  return (
    <div class="row">
      <select
        aria-label="State"
        value={state}
        onChange={(event) => navigate("data", { bucket: queue, jobs: event.currentTarget.value })}
      >
        {Object.entries(JOB_STATE_TITLES).map(([value, title]) => (
          <option key={value} value={value}>
            {title}
          </option>
        ))}
      </select>
      <a href={hrefOf("data", { bucket: queue })}>List all keys</a>
    </div>
  );
}

function columnsOf(state: JobState): readonly Column<JobDocument>[] {
  const details: readonly Column<JobDocument>[] =
    state === "scheduled"
      ? [{ header: "Schedule", cell: ({ cron, timeZone }) => `${cron} (${timeZone})` }]
      : [
          { header: "Failures", isNumeric: true, cell: ({ failures }) => failures },
          { header: "Last error", cell: ({ error }) => <Clipped text={error ?? ""} /> },
        ];
  return [
    { header: "Key", cell: (job) => <code>{nameOf(job)}</code> },
    { header: TIME_TITLES[state] ?? "Due", cell: ({ at }) => timeOf(at) },
    ...details,
    { header: "Value", cell: ({ value }) => <Clipped text={previewOf(value)} /> },
  ];
}

/** An enqueue may set a time that is beyond the range of dates. */
function timeOf(at: number): string {
  return Number.isNaN(new Date(at).getTime()) ? `${at}` : formatDateTime(at);
}

function Clipped({ text }: { readonly text: string }) {
  return (
    <span class="data-clipped" title={text}>
      {text}
    </span>
  );
}
