/** The Data view: `#/data?bucket=carts&key=alice`, and optionally `mode=linearizable`. */
import { useState } from "preact/hooks";
import type { BucketsDocument } from "#src/gateway/http/key-documents.ts";
import { getJson } from "../../api/client.ts";
import { Button } from "../../components/button.tsx";
import { Card } from "../../components/card.tsx";
import { Field } from "../../components/field.tsx";
import { EmptyState, ErrorState } from "../../components/states.tsx";
import { useRoute } from "../../route.ts";
import { BucketActions } from "./bucket-actions.tsx";
import { SettingsCard } from "./bucket-settings.tsx";
import { AtomicBatchCard } from "./atomic-batch.tsx";
import { dataHref, KeyList } from "./key-list.tsx";
import { KeyPanel } from "./key-panel.tsx";
import { type BucketRef, loadSettings } from "./requests.ts";
import { useLoad } from "./use-load.ts";

export function DataView() {
  const { params } = useRoute();
  const [consistency, setConsistency] = useState("");
  const [revision, setRevision] = useState(0);
  const [bucket, name] = [params.get("bucket") ?? "", params.get("key") ?? ""];
  const [settingsRevision, setSettingsRevision] = useState(0);
  const { data: settings } = useLoad(
    async () => (bucket === "" ? undefined : loadSettings(bucket)),
    [bucket, settingsRevision],
  );
  const isLinearizable = (settings?.mode ?? params.get("mode")) === "linearizable";
  const selected = { bucket, isLinearizable, consistency };
  const bucketId = `${selected.isLinearizable} ${bucket}`;
  return (
    <>
      <Card title="Buckets">
        <BucketList selected={selected} revision={settingsRevision} />
        <div class="data-tools">
          <OpenForm key={bucketId} {...selected} />
          <Field label="Consistency">
            <select value={consistency} onChange={(e) => setConsistency(e.currentTarget.value)}>
              <option value="">Default</option>
              <option value="one">One replica</option>
              <option value="all">All replicas</option>
            </select>
          </Field>
        </div>
        {bucket !== "" && (
          <BucketActions
            key={`${bucketId} ${revision}`}
            bucket={selected}
            onDropped={() => {
              location.hash = "#/data";
              setSettingsRevision((count) => count + 1);
            }}
          />
        )}
      </Card>
      {settings && (
        <SettingsCard
          key={bucket}
          bucket={bucket}
          settings={settings}
          onChange={() => setSettingsRevision((count) => count + 1)}
        />
      )}
      {bucket === "" ? (
        <EmptyState title="Choose a bucket">
          To create a key, enter a bucket and a key above.
        </EmptyState>
      ) : (
        <div class="data-browser">
          <KeyList key={bucketId} bucket={selected} selected={name} revision={revision} />
          {name === "" ? (
            <EmptyState title="Choose a key">Its value and replicas appear here.</EmptyState>
          ) : (
            <KeyPanel
              key={`${bucketId}/${name}`}
              target={{ ...selected, name }}
              onChange={() => setRevision((count) => count + 1)}
            />
          )}
        </div>
      )}
      {bucket !== "" && (
        <AtomicBatchCard
          key={bucket}
          bucket={selected}
          onChange={() => setRevision((count) => count + 1)}
        />
      )}
    </>
  );
}

interface BucketListProps {
  readonly selected: BucketRef;
  readonly revision: number;
}

function BucketList({ selected, revision }: BucketListProps) {
  const { bucket } = selected;
  const { data, error } = useLoad(() => getJson<BucketsDocument>("v1/buckets"), [revision]);
  const buckets = data?.buckets.map(({ name }) => name) ?? [];
  if (bucket !== "" && !buckets.includes(bucket)) buckets.push(bucket);
  return (
    <>
      <ErrorState error={error} />
      <nav class="row" aria-label="Bucket list">
        {buckets.map((each) => (
          <a
            key={each}
            class="data-bucket"
            href={dataHref({ bucket: each, isLinearizable: false })}
            aria-current={each === bucket}
          >
            {each}
          </a>
        ))}
        {buckets.length === 0 && !error && (
          <p class="muted">{data ? "No buckets were found." : "Loading…"}</p>
        )}
      </nav>
      {data?.isComplete === false && (
        <p class="muted">
          This list comes from a sample of the keys. You can open any other bucket by name.
        </p>
      )}
    </>
  );
}

function OpenForm({ bucket, isLinearizable }: BucketRef) {
  const open = (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    const typed = {
      bucket: (form.get("bucket") as string).trim(),
      isLinearizable: form.has("linearizable"),
    };
    location.hash = dataHref(typed, form.get("key") as string);
  };
  return (
    <form class="row bottom" onSubmit={open}>
      <Field label="Bucket">
        <input name="bucket" required defaultValue={bucket} spellcheck={false} />
      </Field>
      <Field label="Key">
        <input name="key" placeholder="New or existing" spellcheck={false} />
      </Field>
      <label class="row data-check">
        <input type="checkbox" name="linearizable" defaultChecked={isLinearizable} />
        Linearizable
      </label>
      <Button type="submit">Open</Button>
    </form>
  );
}
