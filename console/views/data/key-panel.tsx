/** The side panels that create a key, and that edit one and compare its replicas. */
import { useMemo, useState } from "preact/hooks";
import type { SiblingDocument } from "#src/gateway/http/key-documents.ts";
import { ApiError } from "../../api/client.ts";
import { useGrants } from "../../api/session.ts";
import { useAction } from "../../api/use-action.ts";
import { Badge } from "../../components/badge.tsx";
import { Button } from "../../components/button.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { Field } from "../../components/field.tsx";
import { formatDateTime, formatDuration, plural } from "../../components/format.ts";
import { EmptyState, ErrorState, Loading, Notice } from "../../components/states.tsx";
import { type Bytes, bytesOf, grantSubjectOf, storedOf } from "./bytes.ts";
import { useDataRoute } from "./data-route.ts";
import { MemberPages } from "./member-pages.tsx";
import { ReplicaCopies } from "./replica-copies.tsx";
import {
  type BucketRef,
  deleteKey,
  type KeyRead,
  type KeyTarget,
  readCopies,
  readKey,
  writeKey,
} from "./requests.ts";
import { SidePanel } from "./side-panel.tsx";
import { type Loaded, settle, useLoad } from "./use-load.ts";
import { ValueEditor } from "./value-editor.tsx";
import { commonLines, Value } from "./values.tsx";

interface KeyPanelProps {
  readonly target: KeyTarget;
  readonly onChange: () => void;
}

interface ContentsProps extends KeyPanelProps {
  readonly loaded: Loaded<KeyRead>;
  /** Whether this is the read that follows a change. */
  readonly isSaved: boolean;
  readonly onRefresh: () => void;
}

interface SiblingsProps {
  readonly siblings: readonly SiblingDocument[];
  /** Undefined if the token may not write the key. */
  readonly onKeep: ((sibling: SiblingDocument) => void) | undefined;
}

/** A text field becomes too slow with larger values. */
const EDITABLE_BYTES_MAX = 256 * 1024;

export function NewKeyPanel(props: { readonly bucket: BucketRef; readonly onChange: () => void }) {
  const { go } = useDataRoute();
  const [name, setName] = useState("");
  const create = async (value: Bytes, ttlMs: number | undefined) => {
    const target = { ...props.bucket, name };
    const read = await readKey(target);
    if (read.type !== null) throw new Error(`the key ${name} exists already; open it to change it`);
    await writeKey(target, read, value, ttlMs);
    props.onChange();
    go({ key: name });
  };
  return (
    <SidePanel title="New key" subtitle={props.bucket.bucket}>
      <ValueEditor initial={undefined} siblingCount={0} hasTtl={false} onSave={create}>
        <Field label="Key">
          <input
            class="mono"
            required
            autofocus
            placeholder='ada or ["ada",17]'
            spellcheck={false}
            value={name}
            onInput={(event) => setName(event.currentTarget.value)}
          />
        </Field>
      </ValueEditor>
    </SidePanel>
  );
}

export function KeyPanel({ target, onChange }: KeyPanelProps) {
  const { isAdmin } = useGrants();
  const [{ reads, isSaved }, setState] = useState({ reads: 0, isSaved: false });
  const { data } = useLoad(async () => {
    // The replicas come first, because read repair would hide their differences.
    const copies = isAdmin ? await settle(readCopies(target)) : undefined;
    return { copies, key: await settle(readKey(target)) };
  }, [reads, isAdmin]);
  const onSaved = () => {
    setState({ reads: reads + 1, isSaved: true });
    onChange();
  };
  return (
    <SidePanel title={target.name} subtitle={target.bucket}>
      {data ? (
        <Contents
          {...{ target, isSaved, loaded: data.key, onChange: onSaved }}
          onRefresh={() => setState({ reads: reads + 1, isSaved: false })}
        />
      ) : (
        <Loading />
      )}
      {data?.copies && <ReplicaCopies {...data.copies} />}
    </SidePanel>
  );
}

function Contents({ target, loaded, isSaved, onChange, onRefresh }: ContentsProps) {
  const { data: read, error } = loaded;
  const [step, setStep] = useState<"merge" | "delete">();
  const action = useAction();
  const path = `${target.bucket}/${grantSubjectOf(target.name)}`;
  const canWrite = useGrants().can("write", path) && read !== undefined;
  const { type = null, siblings = [] } = read ?? {};
  const [newest] = siblings;
  const isEditable = type === "value" && newest!.bytes <= EDITABLE_BYTES_MAX;
  const isEditing = canWrite && isEditable && (siblings.length === 1 || step === "merge");
  const save = (value: Bytes, ttlMs?: number) =>
    writeKey(target, read!, value, ttlMs).then(onChange);
  const keep = (kept: SiblingDocument) => action.run(() => save(bytesOf(storedOf(kept))));
  const isDamaged = error instanceof ApiError && error.code === "DAMAGED";
  return (
    <>
      <div class="data-heading">
        <p class="muted" role="status">
          {isSaved && type !== null && <Badge tone="good">Saved</Badge>}{" "}
          {read && summaryOf(read, isEditable)}
        </p>
        <div class="row">
          <Button isSmall onClick={onRefresh}>
            Refresh
          </Button>
          {siblings.length === 1 && (
            <Button isSmall onClick={() => download(newest!)}>
              Download
            </Button>
          )}
          {canWrite && isEditable && !isEditing && (
            <Button isSmall onClick={() => setStep("merge")}>
              Merge
            </Button>
          )}
          {canWrite && type !== null && (
            <Button isSmall variant="danger" onClick={() => setStep("delete")}>
              Delete
            </Button>
          )}
        </div>
      </div>
      <ErrorState error={error ?? action.error} />
      {error && !isDamaged && !target.isLinearizable && (
        <p class="muted">
          If too few replicas are reachable, lower the consistency below the table.
        </p>
      )}
      {read?.type === null && <EmptyState title="This key does not exist" />}
      {read && read.memberCount > 0 && (
        <MemberPages target={target} first={read} onChange={canWrite ? onChange : undefined} />
      )}
      {siblings.length === 1 && !isEditing && <Value shown={newest!} />}
      {siblings.length > 1 && (
        <Siblings siblings={siblings} onKeep={canWrite && !isEditing ? keep : undefined} />
      )}
      {isEditing && (
        <ValueEditor
          initial={storedOf(newest!)}
          siblingCount={siblings.length}
          hasTtl={read.ttlMs !== null}
          onSave={save}
        />
      )}
      {step === "delete" && (
        <ConfirmDialog
          title="Delete this key?"
          confirmLabel="Delete key"
          onConfirm={() => action.run(() => deleteKey(target, read!).then(onChange))}
          onClose={() => setStep(undefined)}
        >
          This deletes the version of <code>{target.name}</code> that you see. You cannot undo it.
        </ConfirmDialog>
      )}
    </>
  );
}

function Siblings({ siblings, onKeep }: SiblingsProps) {
  const [kept, setKept] = useState<SiblingDocument>();
  const common = useMemo(() => commonLines(siblings), [siblings]);
  return (
    <>
      <Notice tone="warning" title={plural(siblings.length, "sibling")}>
        These values were written concurrently. Keep one of them, or merge them into a new value.
      </Notice>
      <ul class="data-columns" aria-label="Siblings">
        {siblings.map((sibling, at) => (
          <li key={at}>
            <div class="data-heading">
              <strong>{at === 0 ? "Newest" : "Older"}</strong>
              <small class="muted">{sibling.writtenMs && formatDateTime(sibling.writtenMs)}</small>
            </div>
            <Value shown={sibling} common={common} />
            <div class="row">
              {onKeep && (
                <Button isSmall onClick={() => setKept(sibling)}>
                  Keep this value
                </Button>
              )}
              <Button isSmall variant="quiet" onClick={() => download(sibling)}>
                Download
              </Button>
            </div>
          </li>
        ))}
      </ul>
      {kept && onKeep && (
        <ConfirmDialog
          title="Keep only this value?"
          confirmLabel="Resolve siblings"
          onConfirm={() => onKeep(kept)}
          onClose={() => setKept(undefined)}
        >
          This discards {plural(siblings.length - 1, "other sibling")}. You cannot undo it.
        </ConfirmDialog>
      )}
    </>
  );
}

function summaryOf({ type, ttlMs, memberCount }: KeyRead, isEditable: boolean): string {
  if (type === null) return "";
  const expiry = ttlMs === null ? "does not expire" : `expires in ${formatDuration(ttlMs)}`;
  const limit = type === "value" ? "It is too large to edit here." : "The console cannot edit it.";
  return `This ${type.replace("-", " ")} ${expiry}. ${isEditable || memberCount > 0 ? "" : limit}`;
}

/** The type prevents a browser from opening the value as a page of this origin. */
function download(sibling: SiblingDocument): void {
  const value = storedOf(sibling);
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([bytesOf(value)], { type: "application/octet-stream" }));
  link.download = "value.bin";
  link.click();
  URL.revokeObjectURL(link.href);
}
