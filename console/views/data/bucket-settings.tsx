/** The settings of a bucket, and a form that changes them for all clients. */
import { useState } from "preact/hooks";
import type { BucketSettings, JournalSettings } from "#src/core/model/ring/catalogue.ts";
import { useGrants } from "../../api/session.ts";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { Card } from "../../components/card.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { Field } from "../../components/field.tsx";
import { ErrorState } from "../../components/states.tsx";
import { BucketUsage } from "./bucket-usage.tsx";
import { changeSettings } from "./requests.ts";

type Name = keyof BucketSettings;
type Value = string | number | boolean | JournalSettings | null;
type Change = Partial<Record<Name, Value>>;

interface SettingField {
  readonly name: Name;
  readonly label: string;
  /** A field without choices is a number, which is shown in multiples of `unit`. */
  readonly choices?: readonly string[];
  readonly unit?: number;
}

const LEVELS = ["one", "quorum", "all", "local-one", "local-quorum", "each-quorum"];
const FIELDS: readonly SettingField[] = [
  {
    name: "mode",
    label: "Conflict mode",
    choices: ["overwrite", "siblings", "lww", "linearizable"],
  },
  { name: "sharded", label: "Sharded", choices: ["true", "false"] },
  { name: "r", label: "Read quorum", choices: LEVELS },
  { name: "w", label: "Write quorum", choices: LEVELS },
  { name: "ttlMs", label: "Default TTL (s)", unit: 1_000 },
  { name: "maxBytes", label: "Size limit (MiB)", unit: 2 ** 20 },
  { name: "maxKeys", label: "Key limit" },
  { name: "policy", label: "At the limit", choices: ["reject", "lru"] },
  { name: "journal", label: "Journal retention (h)", unit: 3_600_000 },
];

interface SettingsProps {
  readonly bucket: string;
  readonly settings: BucketSettings;
  readonly onChange: () => void;
}

export function SettingsCard({ bucket, settings, onChange }: SettingsProps) {
  const { isAdmin, canMonitor } = useGrants();
  const isLimited = (settings.maxKeys ?? settings.maxBytes) !== undefined;
  const [isEditing, setEditing] = useState(false);
  const declared = FIELDS.filter(({ name }) => settings[name] !== undefined);
  const summary = declared.map((field) => `${field.label}: ${textOf(settings, field)}`).join(" · ");
  return (
    <Card
      title="Settings"
      description={summary || "This bucket has no settings and uses the defaults."}
      actions={
        isAdmin && !isEditing && <Button onClick={() => setEditing(true)}>Change settings</Button>
      }
    >
      {isLimited && canMonitor && <BucketUsage bucket={bucket} settings={settings} />}
      {isEditing && (
        <SettingsForm {...{ bucket, settings, onChange }} onClose={() => setEditing(false)} />
      )}
    </Card>
  );
}

function SettingsForm(props: SettingsProps & { readonly onClose: () => void }) {
  const { bucket, settings, onChange, onClose } = props;
  const { run, isRunning, error } = useAction();
  const [texts, setTexts] = useState<Partial<Record<Name, string>>>({});
  const [isConfirming, setConfirming] = useState(false);
  // Only edited fields are sent, so that a concurrent change of another setting is kept.
  const change: Change = {};
  for (const field of FIELDS) {
    const text = texts[field.name];
    if (text !== undefined) change[field.name] = valueOf(text, field, settings);
  }
  const after = { ...settings, ...change };
  const isLimitEdited = "policy" in change || "maxBytes" in change || "maxKeys" in change;
  const mayEvict = isLimitEdited && after.policy === "lru" && (after.maxBytes ?? after.maxKeys);
  const save = () =>
    run(async () => {
      await changeSettings(bucket, change);
      onClose();
      onChange();
    });
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    if (mayEvict) setConfirming(true);
    else save();
  };
  return (
    <form class="stack" onSubmit={submit}>
      <div class="data-settings">
        {FIELDS.map((field) => (
          <SettingInput
            key={field.name}
            field={field}
            text={texts[field.name] ?? textOf(settings, field)}
            onInput={(text) => setTexts((before) => ({ ...before, [field.name]: text }))}
          />
        ))}
      </div>
      <ErrorState error={error} />
      <div class="row">
        <Button onClick={onClose}>Cancel</Button>
        <Button type="submit" variant="primary" disabled={isRunning}>
          Save settings
        </Button>
      </div>
      {isConfirming && (
        <ConfirmDialog
          title={`Evict keys from ${bucket}?`}
          confirmLabel="Evict keys"
          onConfirm={save}
          onClose={() => setConfirming(false)}
        >
          Whenever the bucket exceeds its limit, the least recently used keys are deleted.
        </ConfirmDialog>
      )}
    </form>
  );
}

interface SettingInputProps {
  readonly field: SettingField;
  readonly text: string;
  readonly onInput: (text: string) => void;
}

function SettingInput({ field: { label, choices }, text, onInput }: SettingInputProps) {
  return (
    <Field label={label}>
      {choices === undefined ? (
        <input
          type="number"
          min={0}
          step="any"
          placeholder="None"
          value={text}
          onInput={(event) => onInput(event.currentTarget.value)}
        />
      ) : (
        <select value={text} onChange={(event) => onInput(event.currentTarget.value)}>
          {[...new Set(["", ...choices, text])].map((choice) => (
            <option key={choice} value={choice}>
              {choice || "Default"}
            </option>
          ))}
        </select>
      )}
    </Field>
  );
}

function textOf(settings: BucketSettings, { name, unit = 1 }: SettingField): string {
  const value = (name === "journal" ? settings.journal?.retentionMs : settings[name]) ?? "";
  return typeof value === "number" ? String(value / unit) : String(value);
}

function valueOf(
  text: string,
  { name, unit = 1 }: SettingField,
  { journal }: BucketSettings,
): Value {
  if (text === "") return null;
  if (name === "sharded") return text === "true";
  const number = Math.round(Number(text) * unit);
  if (name === "journal") return { ...journal, retentionMs: number };
  return Number.isNaN(number) ? text : number;
}
