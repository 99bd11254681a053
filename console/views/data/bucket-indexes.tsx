/** The secondary indexes of a bucket: their progress, and the controls that add and remove one. */
import { useEffect, useState } from "preact/hooks";
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";
import { useGrants } from "../../api/session.ts";
import { useAction } from "../../api/use-action.ts";
import { type Polled, usePoll } from "../../api/use-poll.ts";
import { Badge } from "../../components/badge.tsx";
import { Button } from "../../components/button.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { Field } from "../../components/field.tsx";
import { formatPercent } from "../../components/format.ts";
import { Meter } from "../../components/meter.tsx";
import { ErrorState } from "../../components/states.tsx";
import { changeIndex, indexUrl } from "./requests.ts";

interface IndexStatus {
  readonly isReady: boolean;
  readonly progress: number;
}

interface IndexesProps {
  readonly bucket: string;
  readonly settings: BucketSettings;
  readonly onChange: () => void;
}

const POLL_MS = 1_000;

/** Polls until the index is ready. With an empty name, it loads nothing. */
export function useIndexStatus(bucket: string, index: string): Polled<IndexStatus> {
  const [isReady, setReady] = useState(false);
  const url = index === "" ? undefined : indexUrl({ bucket }, index);
  const polled = usePoll<IndexStatus>(url, isReady ? undefined : POLL_MS);
  useEffect(() => setReady(polled.data?.isReady === true), [polled.data]);
  return polled;
}

export function IndexProgress(props: { readonly name: string; readonly status: IndexStatus }) {
  const { isReady, progress } = props.status;
  if (isReady) return <Badge tone="good">ready</Badge>;
  return (
    <span class="with-meter">
      <Meter label={`Progress of ${props.name}`} fraction={progress} />
      {formatPercent(progress)}
    </span>
  );
}

export function BucketIndexes({ bucket, settings: { indexes = {} }, onChange }: IndexesProps) {
  const { isAdmin, can } = useGrants();
  const { run, isRunning, error } = useAction();
  const [removed, setRemoved] = useState<string>();
  const add = (event: SubmitEvent) => {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    const typed = new FormData(form);
    const paths = (typed.get("paths") as string).split(",").map((path) => path.trim());
    const index = { paths, ...(typed.has("unique") && { unique: true }) };
    run(async () => {
      await changeIndex(bucket, (typed.get("name") as string).trim(), index);
      form.reset();
      onChange();
    });
  };
  return (
    <section class="stack" aria-label="Indexes">
      <h3>Indexes</h3>
      {Object.keys(indexes).length === 0 && <p class="muted">This bucket has no indexes.</p>}
      {Object.entries(indexes).map(([name, { paths, unique }]) => (
        <div key={name} class="data-heading" role="group" aria-label={name}>
          <div class="row">
            <strong>{name}</strong>
            <code class="muted">{paths.join(", ")}</code>
            {unique && <Badge tone="info">unique</Badge>}
          </div>
          <div class="row">
            {can("read", `${bucket}/`) && <IndexState bucket={bucket} name={name} />}
            {isAdmin && (
              <Button isSmall variant="quiet" onClick={() => setRemoved(name)}>
                Remove
              </Button>
            )}
          </div>
        </div>
      ))}
      {isAdmin && (
        <form class="data-inline-form" onSubmit={add}>
          <Field label="Index name">
            <input name="name" required placeholder="byStatus" spellcheck={false} />
          </Field>
          <Field label="Fields">
            <input name="paths" required placeholder="status, createdAt" spellcheck={false} />
          </Field>
          <label class="row">
            <input type="checkbox" name="unique" />
            Unique
          </label>
          <Button type="submit" disabled={isRunning}>
            Add index
          </Button>
        </form>
      )}
      <ErrorState error={error} />
      {removed !== undefined && (
        <ConfirmDialog
          title={`Remove ${removed}?`}
          confirmLabel="Remove index"
          onConfirm={() => run(() => changeIndex(bucket, removed, null).then(onChange))}
          onClose={() => setRemoved(undefined)}
        >
          Queries of this index then fail. The keys and values are kept.
        </ConfirmDialog>
      )}
    </section>
  );
}

function IndexState({ bucket, name }: { readonly bucket: string; readonly name: string }) {
  const { data, error } = useIndexStatus(bucket, name);
  if (error) return <small class="muted">{error.message}</small>;
  return data ? <IndexProgress name={name} status={data} /> : null;
}
