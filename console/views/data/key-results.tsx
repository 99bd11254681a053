/** The keys of a query, a page at a time. The page is read again when the bucket changes. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { GrantsView } from "#src/core/node/reports/cluster-view.ts";
import { ApiError } from "../../api/client.ts";
import { useGrants } from "../../api/session.ts";
import { usePoll } from "../../api/use-poll.ts";
import { Button } from "../../components/button.tsx";
import { plural, sentence } from "../../components/format.ts";
import { EmptyState, ErrorState, Loading } from "../../components/states.tsx";
import { IndexProgress, useIndexStatus } from "./bucket-indexes.tsx";
import { grantSubjectOf, isTupleName } from "./bytes.ts";
import { useDataRoute } from "./data-route.ts";
import { KeyTable } from "./key-table.tsx";
import {
  type BucketRef,
  countKeys,
  isOrdered,
  type KeyQuery,
  listKeys,
  watchUrl,
} from "./requests.ts";
import { useChanges } from "./use-changes.ts";
import { useLoad } from "./use-load.ts";

interface KeyResultsProps {
  readonly bucket: BucketRef;
  readonly query: KeyQuery;
  /** The page is read again when this changes. */
  readonly revision: number;
  /** More controls for the footer. */
  readonly children: ComponentChildren;
}

export function KeyResults(props: KeyResultsProps) {
  const { bucket } = props.bucket;
  const { index, prefix } = props.query;
  const [isLive, setLive] = useState(true);
  const canRead = useGrants().can("read", `${bucket}/${index ? "" : grantSubjectOf(prefix)}`);
  const { data: status, error } = useIndexStatus(bucket, canRead ? index : "");
  const isReady = canRead && (index === "" || status?.isReady === true);
  const changes = useChanges(isReady && isLive ? watchUrl(props.bucket, props.query) : undefined);
  if (!canRead) return <GrantedPrefixes bucket={bucket} />;
  if (!isReady && error) return <ErrorState error={error} />;
  if (!isReady && !status) return <Loading />;
  if (!isReady) {
    return (
      <EmptyState title={`The index ${index} is being built`}>
        <IndexProgress name={index} status={status!} />
      </EmptyState>
    );
  }
  const problem = isLive ? changes.error : undefined;
  return (
    <KeyPage key={JSON.stringify(props.query)} {...props} revision={props.revision + changes.count}>
      {problem && <span role="status">Updates have stopped. {sentence(problem.message)}</span>}
      {props.children}
      <label class="row">
        <input type="checkbox" checked={isLive} onChange={() => setLive(!isLive)} />
        Live updates
      </label>
    </KeyPage>
  );
}

function KeyPage({ bucket, query, revision, children }: KeyResultsProps) {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const [countedAt, setCountedAt] = useState<number>();
  const cursor = cursors.at(-1);
  const { data, error } = useLoad(
    () => listKeys(bucket, query, cursor),
    [bucket, cursor],
    revision,
  );
  // A count reads all matching keys, so it runs only on request.
  const count = useLoad(async () => countedAt && countKeys(bucket, query), [countedAt]);
  const next = data?.next ?? undefined;
  const isCountable = query.index !== "" || query.start + query.end === "";
  const isPaged = (cursor ?? next) !== undefined;
  // A node refuses a string prefix that is the first part of tuple keys. `NoKeys` links to those.
  const isRefused = error instanceof ApiError && error.code === "INVALID_ARGUMENT";
  if (isRefused && !isOrdered(query) && query.prefix !== "") return <NoKeys query={query} />;
  return (
    <>
      <ErrorState error={error ?? data?.valuesError ?? count.error} />
      <div class="data-results">
        {!data && !error && <Loading />}
        {data?.keys.length === 0 && <NoKeys query={query} />}
        {data && data.keys.length > 0 && <KeyTable key={cursor} keys={data.keys} />}
      </div>
      <div class="data-footer muted">
        <div class="row">
          {isPaged && (
            <>
              <Button isSmall disabled={!cursor} onClick={() => setCursors(cursors.slice(0, -1))}>
                Previous
              </Button>
              <Button isSmall disabled={!next} onClick={() => setCursors([...cursors, next!])}>
                Next
              </Button>
              Page {cursors.length + 1}
              {!isOrdered(query) && ", in storage order"}
              {isCountable && (
                <Button isSmall variant="quiet" onClick={() => setCountedAt(Date.now())}>
                  {count.data === undefined ? "Count all" : `Counted ${plural(count.data, "key")}`}
                </Button>
              )}
            </>
          )}
          {data && !isPaged && plural(data.keys.length, "key")}
        </div>
        <div class="row">{children}</div>
      </div>
    </>
  );
}

function NoKeys({ query: { index, prefix } }: { readonly query: KeyQuery }) {
  const { hrefWith } = useDataRoute();
  const tuple = JSON.stringify([prefix]);
  return (
    <EmptyState title="No keys">
      {index === "" && prefix !== "" && !isTupleName(prefix) && (
        <>
          To find tuple keys, search for <a href={hrefWith({ prefix: tuple })}>{tuple}</a>.
        </>
      )}
    </EmptyState>
  );
}

function GrantedPrefixes({ bucket }: { readonly bucket: string }) {
  const { go } = useDataRoute();
  const granted = `read ${bucket}/`;
  const prefixes = usePoll<GrantsView>("v1/grants")
    .data?.grants.filter((grant) => grant.startsWith(granted))
    .map((grant) => grant.slice(granted.length).replace(/\*$/, ""));
  return (
    <EmptyState title="Your token may not read all of these keys">
      {prefixes?.map((prefix) => (
        <Button key={prefix} isSmall onClick={() => go({ index: "", prefix })}>
          List {prefix}…
        </Button>
      ))}
    </EmptyState>
  );
}
