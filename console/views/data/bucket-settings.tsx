/** The side panel that changes the settings of a bucket for all clients, and that drops it. */
import { useState } from "preact/hooks";
import type { BucketSettings, JournalSettings } from "#src/core/model/buckets/catalogue.ts";
import { useGrants } from "../../api/session.ts";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { Field } from "../../components/field.tsx";
import { formatDuration } from "../../components/format.ts";
import { ErrorState } from "../../components/states.tsx";
import { BucketIndexes } from "./bucket-indexes.tsx";
import { BucketUsage } from "./bucket-usage.tsx";
import { changeSettings, dropBucket } from "./requests.ts";
import { SidePanel } from "./side-panel.tsx";

type Name = Exclude<keyof BucketSettings, "indexes">;
type Value = string | number | boolean | JournalSettings | null;
type Change = Partial<Record<Name, Value>>;

interface SettingField {
  readonly name: Name;
  readonly label: string;
  /** A field without choices, except the group, is a number in multiples of `unit`. */
  readonly choices?: readonly string[];
  readonly unit?: number;
  readonly needsDynamo?: true;
}

const LEVELS = ["one", "quorum", "all", "local-one", "local-quorum", "each-quorum"];
const DATABASES = Array.from({ length: 16 }, (_, database) => String(database));
const FIELDS: readonly SettingField[] = [
  { name: "kind", label: "Kind", choices: ["dynamo", "linearizable"] },
  { name: "group", label: "Group" },
  { name: "conflicts", label: "Conflict rule", choices: ["newest", "siblings"], needsDynamo: true },
  { name: "quorums", label: "Quorums", choices: ["strict", "sloppy"], needsDynamo: true },
  { name: "r", label: "Read quorum", choices: LEVELS, needsDynamo: true },
  { name: "w", label: "Write quorum", choices: LEVELS, needsDynamo: true },
  { name: "ttlMs", label: "Default TTL (s)", unit: 1_000 },
  { name: "maxBytes", label: "Size limit (MiB)", unit: 2 ** 20 },
  { name: "maxKeys", label: "Key limit" },
  { name: "policy", label: "At the limit", choices: ["reject", "lru"] },
  { name: "journal", label: "Journal retention (h)", unit: 3_600_000 },
  { name: "database", label: "Redis database", choices: DATABASES },
];

interface SettingsProps {
  readonly bucket: string;
  readonly settings: BucketSettings;
  readonly onChange: () => void;
}

/** Returns short labels for the settings that matter to someone who browses the bucket. */
export function summaryOf({
  kind,
  conflicts,
  group,
  ttlMs,
  journal,
}: BucketSettings): readonly string[] {
  const labels = [
    kind === "dynamo" ? "Dynamo" : kind,
    conflicts === "siblings" && "keeps siblings",
    group && `group ${group}`,
    ttlMs && `TTL ${formatDuration(ttlMs)}`,
    journal && `journal ${formatDuration(journal.retentionMs)}`,
  ];
  return labels.filter((label) => typeof label === "string");
}

export function SettingsPanel(props: SettingsProps & { readonly onDropped: () => void }) {
  const { bucket, settings, onDropped } = props;
  const { canMonitor, can } = useGrants();
  const { run, isRunning, error } = useAction();
  const [isConfirming, setConfirming] = useState(false);
  const isLimited = (settings.maxKeys ?? settings.maxBytes) !== undefined;
  return (
    <SidePanel title="Settings" subtitle={bucket}>
      <SettingsForm {...props} />
      {isLimited && canMonitor && <BucketUsage bucket={bucket} settings={settings} />}
      <BucketIndexes {...props} />
      {can("write", `${bucket}/`) && (
        <section class="data-heading">
          <p class="muted">Dropping the bucket deletes all of its keys.</p>
          <Button variant="danger" disabled={isRunning} onClick={() => setConfirming(true)}>
            {isRunning ? "Dropping…" : "Drop bucket"}
          </Button>
        </section>
      )}
      <ErrorState error={error} />
      {isConfirming && (
        <ConfirmDialog
          title={`Drop ${bucket}?`}
          confirmLabel="Delete all keys"
          onConfirm={() => run(() => dropBucket(bucket).then(onDropped))}
          onClose={() => setConfirming(false)}
        >
          All keys of this bucket are deleted, and all settings except its kind, conflict rule,
          quorums and group. Keep this page open until it is done.
        </ConfirmDialog>
      )}
    </SidePanel>
  );
}

function SettingsForm({ bucket, settings, onChange }: SettingsProps) {
  const { isAdmin } = useGrants();
  const [saved, setSaved] = useState<object>();
  const { run, isRunning, error } = useAction();
  const [texts, setTexts] = useState<Partial<Record<Name, string>>>({});
  const [isConfirming, setConfirming] = useState(false);
  // Only edited fields are sent, so that a concurrent change of another setting is kept.
  const change: Change = {};
  const isDynamo = (texts.kind ?? settings.kind) === "dynamo";
  const fields = FIELDS.filter(({ needsDynamo }) => isDynamo || !needsDynamo);
  for (const field of FIELDS) {
    const text = texts[field.name];
    if (fields.includes(field)) {
      if (text !== undefined) change[field.name] = valueOf(text, field, settings);
    } else if (settings[field.name] !== undefined) change[field.name] = null;
  }
  const after = { ...settings, ...change };
  const isLimitEdited = "policy" in change || "maxBytes" in change || "maxKeys" in change;
  const mayEvict = isLimitEdited && after.policy === "lru" && (after.maxBytes ?? after.maxKeys);
  const defaultGroup = DATABASES.some((database) => bucket === `db${database}`) && bucket;
  const shown = { ...settings, group: settings.group ?? defaultGroup };
  const isMove = (after.group ?? defaultGroup) !== shown.group;
  const isKindChanged = after.kind !== settings.kind;
  const [title, confirmLabel] = mayEvict
    ? [`Evict keys from ${bucket}?`, "Evict keys"]
    : isKindChanged
      ? [`Change the kind of ${bucket}?`, "Change the kind"]
      : [`Move the keys of ${bucket}?`, "Move keys"];
  const save = () =>
    run(async () => {
      await changeSettings(bucket, change);
      setSaved(texts);
      onChange();
    });
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    if (mayEvict || isMove || isKindChanged) setConfirming(true);
    else save();
  };
  return (
    <form class="stack" onSubmit={submit}>
      <fieldset class="data-fields" disabled={!isAdmin}>
        {fields.map((field) => (
          <SettingInput
            key={field.name}
            field={field}
            text={texts[field.name] ?? textOf(shown, field)}
            onInput={(text) => setTexts((before) => ({ ...before, [field.name]: text }))}
          />
        ))}
      </fieldset>
      <ErrorState error={error} />
      <div class="row end">
        <span class="muted" role="status">
          {!isAdmin && "Changing the settings requires the admin grant."}
          {saved === texts && "The settings are saved."}
        </span>
        <Button type="submit" variant="primary" disabled={isRunning || !isAdmin}>
          Save settings
        </Button>
      </div>
      {isConfirming && (
        <ConfirmDialog
          title={title}
          confirmLabel={confirmLabel}
          onConfirm={save}
          onClose={() => setConfirming(false)}
        >
          {isKindChanged && "Clients that rely on the present kind then fail with KIND_MISMATCH. "}
          {isMove && "All keys are copied to other partitions, and writes pause briefly. "}
          {Boolean(mayEvict) &&
            "Whenever the bucket exceeds its limit, the least recently used keys are deleted."}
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

function SettingInput({ field: { name, label, choices }, text, onInput }: SettingInputProps) {
  const numeric = name === "group" ? {} : ({ type: "number", min: 0, step: "any" } as const);
  return (
    <Field label={label}>
      {choices === undefined ? (
        <input
          {...numeric}
          placeholder="None"
          value={text}
          onInput={(event) => onInput(event.currentTarget.value)}
        />
      ) : (
        <select value={text} onChange={(event) => onInput(event.currentTarget.value)}>
          {[...new Set([...(name === "kind" ? [] : [""]), ...choices, text])].map((choice) => (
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
  return typeof value === "number" ? String(value / unit) : String(value || "");
}

function valueOf(
  text: string,
  { name, unit = 1 }: SettingField,
  { journal }: BucketSettings,
): Value {
  if (name === "group") return text || false;
  if (text === "") return null;
  const number = Math.round(Number(text) * unit);
  if (name === "journal") return { ...journal, retentionMs: number };
  return Number.isNaN(number) ? text : number;
}
