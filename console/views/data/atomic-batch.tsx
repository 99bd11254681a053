/** A form that writes several tuple keys with one atomic batch. */
import { useState } from "preact/hooks";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { Card } from "../../components/card.tsx";
import { Field } from "../../components/field.tsx";
import { plural } from "../../components/format.ts";
import { ErrorState } from "../../components/states.tsx";
import { type BatchWrite, type BucketRef, writeAtomicBatch } from "./requests.ts";

const BLANK: BatchWrite = { type: "put", tuple: "", value: "" };

export function AtomicBatchCard(props: {
  readonly bucket: BucketRef;
  readonly onChange: () => void;
}) {
  const [writes, setWrites] = useState<readonly BatchWrite[]>([]);
  const [storedCount, setStoredCount] = useState(0);
  const { run, isRunning, error } = useAction();
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    run(async () => {
      await writeAtomicBatch(props.bucket, writes);
      setStoredCount(writes.length);
      setWrites([]);
      props.onChange();
    });
  };
  const add = () => {
    setStoredCount(0);
    setWrites([...writes, BLANK]);
  };
  return (
    <Card title="Atomic batch">
      <form class="stack" onSubmit={submit}>
        <p class="muted">
          Writes tuple keys that have the same first part, all or none. The writes carry no context,
          so they apply to whatever the keys hold when you store them.
        </p>
        {writes.map((write, index) => (
          <WriteRow
            key={index}
            number={index + 1}
            write={write}
            onChange={(next) => setWrites(writes.toSpliced(index, 1, ...(next ? [next] : [])))}
          />
        ))}
        <ErrorState error={error} />
        <div class="row">
          <Button onClick={add}>Add a write</Button>
          {writes.length > 0 && (
            <Button type="submit" variant="primary" disabled={isRunning}>
              Store atomically
            </Button>
          )}
          {storedCount > 0 && <p role="status">Stored {plural(storedCount, "write")}.</p>}
        </div>
      </form>
    </Card>
  );
}

function WriteRow(props: {
  readonly number: number;
  readonly write: BatchWrite;
  /** Receives undefined to remove the row. */
  readonly onChange: (write: BatchWrite | undefined) => void;
}) {
  const { number, write, onChange } = props;
  const edit = (field: keyof BatchWrite) => (event: Event) => {
    onChange({ ...write, [field]: (event.currentTarget as HTMLInputElement).value });
  };
  return (
    <div class="row bottom">
      <Field label={`Write ${number}`}>
        <select value={write.type} onChange={edit("type")}>
          <option value="put">Put</option>
          <option value="delete">Delete</option>
        </select>
      </Field>
      <Field label={`Tuple ${number}`}>
        <input
          class="mono"
          required
          placeholder='["ada",17]'
          spellcheck={false}
          value={write.tuple}
          onInput={edit("tuple")}
        />
      </Field>
      {write.type === "put" && (
        <Field label={`Text ${number}`}>
          <input class="mono" spellcheck={false} value={write.value} onInput={edit("value")} />
        </Field>
      )}
      <Button variant="quiet" onClick={() => onChange(undefined)}>
        Remove write {number}
      </Button>
    </div>
  );
}
