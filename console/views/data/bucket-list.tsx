/** The buckets with their numbers of keys. The search field also opens a bucket that is new. */
import { useState } from "preact/hooks";
import type { BucketsDocument } from "#src/gateway/http/key-documents.ts";
import type { Polled } from "../../api/use-poll.ts";
import { formatCount } from "../../components/format.ts";
import { ErrorState } from "../../components/states.tsx";
import { hrefOf, navigate } from "../../route.ts";

export function BucketList(props: Polled<BucketsDocument> & { readonly selected: string }) {
  const { data, error, selected } = props;
  const [search, setSearch] = useState("");
  const typed = search.trim();
  const all = data?.buckets ?? [];
  const shown = all.filter(({ name }) => name.toLowerCase().includes(typed.toLowerCase()));
  const named = typed || selected;
  if (named !== "" && !all.some(({ name }) => name === named)) shown.push({ name: named });
  const open = (event: SubmitEvent) => {
    event.preventDefault();
    if (typed !== "") navigate("data", { bucket: typed });
    setSearch("");
  };
  return (
    <nav class="data-buckets" aria-label="Buckets">
      <form onSubmit={open}>
        <input
          type="search"
          aria-label="Find or create a bucket"
          placeholder="Find or create…"
          spellcheck={false}
          value={search}
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
      </form>
      <ul>
        {shown.map(({ name, keys, isExact }) => (
          <li key={name}>
            <a href={hrefOf("data", { bucket: name })} aria-current={name === selected}>
              <span>{name}</span>
              {keys !== undefined && <small>{`${isExact ? "" : "~"}${formatCount(keys)}`}</small>}
            </a>
          </li>
        ))}
      </ul>
      <ErrorState error={error} />
      {data?.isComplete === false && (
        <small class="muted">Some partitions were not counted, so buckets may be missing.</small>
      )}
      {shown.some(({ isExact }) => isExact === false) && (
        <small class="muted">~ marks an estimate.</small>
      )}
    </nav>
  );
}
