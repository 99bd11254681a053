/** A form for a value, as text or as hex digits, and its TTL. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { TextOrBytes } from "#src/gateway/http/key-documents.ts";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { Field } from "../../components/field.tsx";
import { ErrorState } from "../../components/states.tsx";
import { type Bytes, bytesOf, fromHex, isPlainText, toHex } from "./bytes.ts";

interface ValueEditorProps {
  readonly initial: TextOrBytes;
  /** The number of values that a save replaces. */
  readonly siblingCount: number;
  readonly hasTtl: boolean;
  /** `ttlMs` is undefined to keep the expiry time, and Infinity to remove it. */
  readonly onSave: (value: Bytes, ttlMs: number | undefined) => Promise<void>;
  readonly onCancel: () => void;
}

export function ValueEditor(props: ValueEditorProps) {
  const { initial, siblingCount, hasTtl, onSave, onCancel } = props;
  const [isHex, setIsHex] = useState(!isPlainText(initial));
  const [text, setText] = useState(() =>
    isPlainText(initial) ? initial : toHex(bytesOf(initial)),
  );
  const [ttl, setTtl] = useState("");
  const [isConfirming, setConfirming] = useState(false);
  const field = useRef<HTMLTextAreaElement>(null);
  useLayoutEffect(() => field.current?.focus(), []);
  const { run, isRunning, error } = useAction();
  const save = () => {
    const ttlMs = ttl === "" ? undefined : Number(ttl) * 1_000 || Infinity;
    run(async () => onSave(isHex ? fromHex(text) : bytesOf(text), ttlMs));
  };
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    if (siblingCount > 1) setConfirming(true);
    else save();
  };
  const convert = async () => {
    setText(isHex ? textOf(fromHex(text)) : toHex(bytesOf(text)));
    setIsHex(!isHex);
  };
  return (
    <form class="stack" onSubmit={submit}>
      {siblingCount > 1 && (
        <p>The editor starts with the newest value. Saving replaces all {siblingCount} siblings.</p>
      )}
      <Field label={isHex ? "Value in hex" : "Value"}>
        <textarea
          ref={field}
          class="mono"
          rows={7}
          spellcheck={false}
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
        />
      </Field>
      <ErrorState error={error} />
      <div class="data-tools">
        <Field label={`TTL in seconds${hasTtl ? " (0 removes it)" : ""}`}>
          <input
            type="number"
            min={0}
            placeholder={hasTtl ? "Keep the expiry time" : "No expiry"}
            value={ttl}
            onInput={(event) => setTtl(event.currentTarget.value)}
          />
        </Field>
        <div class="row">
          <Button variant="quiet" onClick={() => run(convert)}>
            Edit as {isHex ? "text" : "hex"}
          </Button>
          <Button onClick={onCancel}>Cancel</Button>
          <Button type="submit" variant="primary" disabled={isRunning}>
            Save
          </Button>
        </div>
      </div>
      {isConfirming && (
        <ConfirmDialog
          title={`Replace all ${siblingCount} siblings?`}
          confirmLabel="Replace siblings"
          onConfirm={save}
          onClose={() => setConfirming(false)}
        >
          Only the value in the editor is kept. You cannot undo this.
        </ConfirmDialog>
      )}
    </form>
  );
}

function textOf(bytes: Bytes): string {
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  if (isPlainText(text) && toHex(bytesOf(text)) === toHex(bytes)) return text;
  throw new Error("these bytes are not plain UTF-8 text, so they can only be edited as hex");
}
