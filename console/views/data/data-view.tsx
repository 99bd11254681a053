/** The Data view: the list of buckets, the table of one bucket, and a side panel. */
import { useEffect, useState } from "preact/hooks";
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";
import type { BucketsDocument } from "#src/gateway/http/key-documents.ts";
import { useGrants } from "../../api/session.ts";
import { usePoll } from "../../api/use-poll.ts";
import { Badge } from "../../components/badge.tsx";
import { Button } from "../../components/button.tsx";
import { isJobState, QueueTable, useQueues } from "../../components/queues.tsx";
import { EmptyState, ErrorState, Loading } from "../../components/states.tsx";
import { hrefOf, navigate } from "../../route.ts";
import { BucketList } from "./bucket-list.tsx";
import { SettingsPanel, summaryOf } from "./bucket-settings.tsx";
import { grantSubjectOf } from "./bytes.ts";
import { useDataRoute } from "./data-route.ts";
import { JobList } from "./job-list.tsx";
import { KeyPanel, NewKeyPanel } from "./key-panel.tsx";
import { KeyResults } from "./key-results.tsx";
import { QueryBar } from "./query-bar.tsx";
import { loadSettings } from "./requests.ts";
import { useLoad } from "./use-load.ts";

interface BucketPageProps {
  readonly bucket: string;
  readonly settings: BucketSettings;
  /** Counts the changes that were made on this page. */
  readonly revision: number;
  readonly onChange: () => void;
}

const BUCKETS_INTERVAL_MS = 3_000;

export function DataView() {
  const { bucket } = useDataRoute();
  const [revision, setRevision] = useState(0);
  const buckets = usePoll<BucketsDocument>("v1/buckets", BUCKETS_INTERVAL_MS);
  const { data: settings, error } = useLoad(
    async () => (bucket === "" ? undefined : loadSettings(bucket)),
    [bucket],
    revision,
  );
  // Gramme's own buckets start with an underscore.
  const first = buckets.data?.buckets.find(({ name }) => !name.startsWith("_"))?.name;
  useEffect(() => {
    if (bucket !== "" || first === undefined || buckets.isLoading) return;
    location.replace(hrefOf("data", { bucket: first }));
  }, [bucket, first, buckets.isLoading]);
  const onChange = () => {
    setRevision((count) => count + 1);
    buckets.refresh();
  };
  return (
    <div class="card data-browser">
      <BucketList selected={bucket} {...buckets} />
      <div class="data-bucket">
        <ErrorState error={error} />
        {bucket === "" && buckets.data && first === undefined && (
          <EmptyState title="No buckets">
            To create one, type its name into the search field.
          </EmptyState>
        )}
        {bucket !== "" && !settings && !error && <Loading />}
        {settings && <BucketPage key={bucket} {...{ bucket, settings, revision, onChange }} />}
      </div>
    </div>
  );
}

function BucketPage({ bucket, settings, revision, onChange }: BucketPageProps) {
  const { query, key, panel, jobs, go } = useDataRoute();
  const [consistency, setConsistency] = useState("");
  const { kind, indexes = {} } = settings;
  const isLinearizable = kind === "linearizable";
  const ref = { bucket, isLinearizable, consistency: isLinearizable ? "" : consistency };
  const { can } = useGrants();
  const isQueue = Object.hasOwn(indexes, "queue");
  const showsJobs = isQueue && isJobState(jobs);
  // The bucket of a queue refuses plain writes.
  const canWrite = !isQueue && can("write", `${bucket}/${grantSubjectOf(query.prefix)}`);
  const onDropped = () => {
    navigate("data");
    onChange();
  };
  return (
    <>
      <div class="data-heading">
        <div class="row">
          <h2>{bucket}</h2>
          {summaryOf(settings).map((text) => (
            <Badge key={text}>{text}</Badge>
          ))}
        </div>
        <div class="row">
          <Button onClick={() => go({ panel: "settings" })}>Settings</Button>
          {canWrite && (
            <Button variant="primary" onClick={() => go({ panel: "new" })}>
              New key
            </Button>
          )}
        </div>
      </div>
      {isQueue && <QueueSummary bucket={bucket} />}
      {!showsJobs && <QueryBar key={JSON.stringify(query)} indexes={indexes} />}
      {showsJobs ? (
        <JobList key={jobs} queue={bucket} state={jobs} />
      ) : query.index !== "" && !Object.hasOwn(indexes, query.index) ? (
        <EmptyState title={`This bucket has no index ${query.index}`}>
          <a href={hrefOf("data", { bucket })}>List all keys</a>
        </EmptyState>
      ) : (
        <KeyResults bucket={ref} query={query} revision={revision}>
          {!isLinearizable && (
            <select
              aria-label="Consistency"
              value={consistency}
              onChange={(event) => setConsistency(event.currentTarget.value)}
            >
              <option value="">Default consistency</option>
              <option value="one">One replica</option>
              <option value="all">All replicas</option>
            </select>
          )}
        </KeyResults>
      )}
      {key !== "" && <KeyPanel key={key} target={{ ...ref, name: key }} onChange={onChange} />}
      {panel === "new" && <NewKeyPanel bucket={ref} onChange={onChange} />}
      {panel === "settings" && <SettingsPanel {...{ bucket, settings, onChange, onDropped }} />}
    </>
  );
}

function QueueSummary({ bucket }: { readonly bucket: string }) {
  const queues = useQueues().filter(({ name }) => name === bucket);
  if (queues.length === 0) return null;
  // Without the wrapper, a long list of jobs would shrink this table.
  return (
    <div>
      <QueueTable queues={queues} />
    </div>
  );
}
