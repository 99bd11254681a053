/** The keys of a bucket, a page at a time. */
import { useState } from "preact/hooks";
import type { GrantsView } from "#src/core/node/cluster-view.ts";
import { useGrants } from "../../api/session.ts";
import { usePoll } from "../../api/use-poll.ts";
import { Badge } from "../../components/badge.tsx";
import { Button } from "../../components/button.tsx";
import { Card } from "../../components/card.tsx";
import { Field } from "../../components/field.tsx";
import { EmptyState, ErrorState, Loading } from "../../components/states.tsx";
import { compareValues } from "../../components/table.tsx";
import { hrefOf } from "../../route.ts";
import { grantSubjectOf, isTupleName } from "./bytes.ts";
import { type BucketRef, type KeySearch, listKeys } from "./requests.ts";
import { useLoad } from "./use-load.ts";

interface KeyListProps {
  readonly bucket: BucketRef;
  readonly selected: string;
  /** The list is reloaded when this changes. */
  readonly revision: number;
}

type KeyPageProps = KeyListProps & KeySearch;

export function dataHref(
  { bucket, isLinearizable }: Omit<BucketRef, "consistency">,
  key = "",
): string {
  return hrefOf("data", {
    bucket,
    ...(isLinearizable && { mode: "linearizable" }),
    ...(key !== "" && { key }),
  });
}

export function KeyList(props: KeyListProps) {
  const [prefix, setPrefix] = useState("");
  const [isReversed, setReversed] = useState(false);
  const [searches, setSearches] = useState(0);
  const { bucket } = props.bucket;
  const canList = useGrants().can(
    "read",
    `${bucket}/${isTupleName(prefix) ? grantSubjectOf(prefix) : prefix}`,
  );
  const granted = `read ${bucket}/`;
  const prefixes = usePoll<GrantsView>(canList ? undefined : "v1/grants")
    .data?.grants.filter((grant) => grant.startsWith(granted))
    .map((grant) => grant.slice(granted.length).replace(/\*$/, ""));
  const search = (event: SubmitEvent) => {
    event.preventDefault();
    setPrefix(new FormData(event.currentTarget as HTMLFormElement).get("prefix") as string);
    setSearches(searches + 1);
  };
  return (
    <Card title="Keys">
      <form class="data-search" onSubmit={search}>
        <Field label="Prefix">
          <input
            name="prefix"
            defaultValue={prefix}
            placeholder='user: or ["ada"]'
            spellcheck={false}
          />
        </Field>
        <Button type="submit">List</Button>
      </form>
      {isTupleName(prefix) && (
        <label class="row data-check">
          <input type="checkbox" checked={isReversed} onChange={() => setReversed(!isReversed)} />
          Descending order
        </label>
      )}
      {canList ? (
        <KeyPage
          key={`${searches} ${isReversed} ${prefix}`}
          {...props}
          prefix={prefix}
          isReversed={isReversed}
        />
      ) : (
        <div class="row">
          <p class="muted">Your token may not read all of these keys.</p>
          {prefixes?.map((each) => (
            <Button key={each} isSmall onClick={() => setPrefix(each)}>
              List {each}…
            </Button>
          ))}
        </div>
      )}
    </Card>
  );
}

function KeyPage({ bucket, selected, revision, ...search }: KeyPageProps) {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const cursor = cursors.at(-1);
  const { data, error } = useLoad(
    () => listKeys(bucket, search, cursor),
    [bucket, cursor, revision],
  );
  const isRange = isTupleName(search.prefix);
  const keys = isRange
    ? data?.keys
    : data?.keys.toSorted((one, other) => compareValues(one.name, other.name));
  const next = data?.next ?? undefined;
  return (
    <>
      <ErrorState error={error} />
      {!data && !error && <Loading />}
      {data?.keys.length === 0 && <EmptyState title="No keys" />}
      <ul class="data-keys">
        {keys?.map(({ name, type }) => (
          <li key={name}>
            <a href={dataHref(bucket, name)} aria-current={name === selected}>
              <span class="mono">{name}</span>
              {type !== "value" && <Badge>{type}</Badge>}
            </a>
          </li>
        ))}
      </ul>
      {(cursor ?? next) !== undefined && (
        <div class="row">
          <Button isSmall disabled={!cursor} onClick={() => setCursors(cursors.slice(0, -1))}>
            Previous
          </Button>
          <Button isSmall disabled={!next} onClick={() => setCursors([...cursors, next!])}>
            Next
          </Button>
          <small class="muted">
            Page {cursors.length + 1}.{!isRange && " Pages are not in key order."}
          </small>
        </div>
      )}
    </>
  );
}
