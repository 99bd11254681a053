/** A form for a value, as text or as hex digits, and its TTL. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { TextOrBytes } from "#src/gateway/http/key-documents.ts";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { Field } from "../../components/field.tsx";
import { ErrorState } from "../../components/states.tsx";
import { type Bytes, bytesOf, fromHex, isPlainText, toHex } from "./bytes.ts";

interface ValueEditorProps {
  readonly initial: TextOrBytes;
  readonly hasTtl: boolean;
  /** `ttlMs` is undefined to keep the expiry time, and Infinity to remove it. */
  readonly onSave: (value: Bytes, ttlMs: number | undefined) => Promise<void>;
  readonly onCancel: () => void;
}

export function ValueEditor({ initial, hasTtl, onSave, onCancel }: ValueEditorProps) {
  const [isHex, setIsHex] = useState(!isPlainText(initial));
  const [text, setText] = useState(() =>
    isPlainText(initial) ? initial : toHex(bytesOf(initial)),
  );
  const [ttl, setTtl] = useState("");
  const field = useRef<HTMLTextAreaElement>(null);
  useLayoutEffect(() => field.current?.focus(), []);
  const { run, isRunning, error } = useAction();
  const save = (event: SubmitEvent) => {
    event.preventDefault();
    const ttlMs = ttl === "" ? undefined : Number(ttl) * 1_000 || Infinity;
    run(async () => onSave(isHex ? fromHex(text) : bytesOf(text), ttlMs));
  };
  const convert = async () => {
    setText(isHex ? textOf(fromHex(text)) : toHex(bytesOf(text)));
    setIsHex(!isHex);
  };
  return (
    <form class="stack" onSubmit={save}>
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
    </form>
  );
}

function textOf(bytes: Bytes): string {
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  if (isPlainText(text) && toHex(bytesOf(text)) === toHex(bytes)) return text;
  throw new Error("these bytes are not plain UTF-8 text, so they can only be edited as hex");
}
