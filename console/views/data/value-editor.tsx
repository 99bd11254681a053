/** A form for a value, as JSON, text or hex digits, and its TTL. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { TextOrBytes } from "#src/gateway/http/key-documents.ts";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { Field } from "../../components/field.tsx";
import { ErrorState } from "../../components/states.tsx";
import { type Bytes, bytesOf, fromHex, isPlainText, toHex } from "./bytes.ts";
import { compacted, indented } from "./values.tsx";

interface ValueEditorProps {
  /** Undefined for a new key. */
  readonly initial: TextOrBytes | undefined;
  /** The number of values that a save replaces. */
  readonly siblingCount: number;
  readonly hasTtl: boolean;
  /** `ttlMs` is undefined to keep the expiry time, and Infinity to remove it. */
  readonly onSave: (value: Bytes, ttlMs: number | undefined) => Promise<void>;
  /** The fields that precede the value. */
  readonly children?: ComponentChildren;
}

interface Draft {
  readonly format: (typeof FORMATS)[number];
  readonly text: string;
}

const FORMATS = ["JSON", "Text", "Hex"] as const;

export function ValueEditor({ initial, siblingCount, hasTtl, onSave, children }: ValueEditorProps) {
  const [draft, setDraft] = useState(() => draftOf(initial));
  const [ttl, setTtl] = useState("");
  const [isConfirming, setConfirming] = useState(false);
  const { run, isRunning, error } = useAction();
  const save = () => {
    const ttlMs = ttl === "" ? undefined : Number(ttl) * 1_000 || Infinity;
    run(async () => onSave(valueOf(draft), ttlMs));
  };
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    if (siblingCount > 1) setConfirming(true);
    else save();
  };
  const convert = (format: Draft["format"]) => run(async () => setDraft(converted(draft, format)));
  return (
    <form class="stack" onSubmit={submit}>
      {children}
      {siblingCount > 1 && (
        <p>The editor starts with the newest value. Saving replaces all {siblingCount} siblings.</p>
      )}
      <Field label="Value">
        <textarea
          class="mono"
          rows={14}
          spellcheck={false}
          value={draft.text}
          onInput={(event) => setDraft({ ...draft, text: event.currentTarget.value })}
        />
      </Field>
      <ErrorState error={error} />
      <div class="data-inline-form">
        <Field label="Format">
          <select
            value={draft.format}
            onChange={(event) => convert(event.currentTarget.value as Draft["format"])}
          >
            {FORMATS.map((format) => (
              <option key={format}>{format}</option>
            ))}
          </select>
        </Field>
        <Field label={`TTL in seconds${hasTtl ? " (0 removes it)" : ""}`}>
          <input
            type="number"
            min={0}
            placeholder={hasTtl ? "Keep the expiry time" : "Default"}
            value={ttl}
            onInput={(event) => setTtl(event.currentTarget.value)}
          />
        </Field>
        <Button type="submit" variant="primary" disabled={isRunning}>
          Save
        </Button>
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

function draftOf(value: TextOrBytes | undefined): Draft {
  if (value === undefined) return { format: "JSON", text: "" };
  if (!isPlainText(value)) return { format: "Hex", text: toHex(bytesOf(value)) };
  const json = indented(value);
  return { format: json === undefined ? "Text" : "JSON", text: json ?? value };
}

function converted(draft: Draft, format: Draft["format"]): Draft {
  if (format === "Hex") return { format, text: toHex(draft.text ? valueOf(draft) : bytesOf("")) };
  const text = draft.format === "Hex" ? textOf(fromHex(draft.text)) : draft.text;
  const json = indented(text);
  if (json === undefined) return { format, text };
  return {
    format,
    text: format === "JSON" ? json : draft.format === "JSON" ? compacted(json) : text,
  };
}

function valueOf({ format, text }: Draft): Bytes {
  if (format !== "JSON") return format === "Hex" ? fromHex(text) : bytesOf(text);
  try {
    JSON.parse(text);
  } catch (error) {
    const problem = `the value is not JSON: ${(error as Error).message}`;
    throw new Error(`${problem}. Correct it, or choose the format Text`, { cause: error });
  }
  return bytesOf(compacted(text));
}

function textOf(bytes: Bytes): string {
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  if (isPlainText(text) && toHex(bytesOf(text)) === toHex(bytes)) return text;
  throw new Error("these bytes are not plain UTF-8 text, so they can only be edited as hex");
}
