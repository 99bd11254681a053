/** One key: its value or siblings, the controls that change it, and its replicas. */
import { useMemo, useState } from "preact/hooks";
import type { SiblingDocument } from "#src/gateway/http/key-documents.ts";
import { ApiError } from "../../api/client.ts";
import { useGrants } from "../../api/session.ts";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { Card } from "../../components/card.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { formatDateTime, formatDuration, plural } from "../../components/format.ts";
import { EmptyState, ErrorState, Loading, Notice } from "../../components/states.tsx";
import { type Bytes, bytesOf, grantSubjectOf, storedOf } from "./bytes.ts";
import { MemberPages } from "./member-pages.tsx";
import { ReplicaCopies } from "./replica-copies.tsx";
import {
  deleteKey,
  type KeyRead,
  type KeyTarget,
  readCopies,
  readKey,
  writeKey,
} from "./requests.ts";
import { type Loaded, settle, useLoad } from "./use-load.ts";
import { ValueEditor } from "./value-editor.tsx";
import { commonLines, Value } from "./values.tsx";

interface KeyPanelProps {
  readonly target: KeyTarget;
  readonly onChange: () => void;
}

interface KeyCardProps extends KeyPanelProps {
  readonly loaded: Loaded<KeyRead>;
}

interface SiblingsProps {
  readonly siblings: readonly SiblingDocument[];
  /** Undefined if the token may not write the key. */
  readonly onKeep: ((sibling: SiblingDocument) => void) | undefined;
}

/** A text field becomes too slow with larger values. */
const EDITABLE_BYTES_MAX = 256 * 1024;

export function KeyPanel({ target, onChange }: KeyPanelProps) {
  const { isAdmin } = useGrants();
  const [reads, setReads] = useState(0);
  const { data } = useLoad(async () => {
    // The replicas come first, because read repair would hide their differences.
    const copies = isAdmin ? await settle(readCopies(target)) : undefined;
    return { copies, key: await settle(readKey(target)) };
  }, [reads, isAdmin]);
  const reload = () => {
    setReads(reads + 1);
    onChange();
  };
  return (
    <div class="stack">
      <KeyCard key={reads} target={target} loaded={data?.key ?? {}} onChange={reload} />
      {data?.copies && <ReplicaCopies {...data.copies} />}
      {!isAdmin && <p class="muted">Comparing replicas requires the admin grant.</p>}
    </div>
  );
}

function KeyCard({ target, loaded: { data: read, error }, onChange }: KeyCardProps) {
  const [step, setStep] = useState<"edit" | "delete" | SiblingDocument>();
  const action = useAction();
  const path = `${target.bucket}/${grantSubjectOf(target.name)}`;
  const canWrite = useGrants().can("write", path) && read !== undefined;
  const { type = null, siblings = [] } = read ?? {};
  const [newest] = siblings;
  const isEditable = type === null || (type === "value" && newest!.bytes <= EDITABLE_BYTES_MAX);
  const editLabel = type === null ? "Create" : siblings.length > 1 ? "Merge" : "Edit";
  const save = (value: Bytes, ttlMs?: number) =>
    writeKey(target, read!, value, ttlMs).then(onChange);
  const isDamaged = error instanceof ApiError && error.code === "DAMAGED";
  const close = () => setStep(undefined);
  const actions = step !== "edit" && (
    <>
      <Button onClick={onChange}>Refresh</Button>
      {siblings.length === 1 && <Button onClick={() => download(newest!)}>Download</Button>}
      {canWrite && isEditable && (
        <Button variant="primary" onClick={() => setStep("edit")}>
          {editLabel}
        </Button>
      )}
      {canWrite && type !== null && (
        <Button variant="danger" disabled={action.isRunning} onClick={() => setStep("delete")}>
          Delete
        </Button>
      )}
    </>
  );
  return (
    <Card title={target.name} description={read && summaryOf(read, isEditable)} actions={actions}>
      <ErrorState error={error ?? action.error} />
      {error && !isDamaged && !target.isLinearizable && (
        <p class="muted">
          If too few replicas are reachable, choose a lower consistency and refresh.
        </p>
      )}
      {!read && !error && <Loading />}
      {read?.type === null && step !== "edit" && <EmptyState title="This key does not exist" />}
      {read && read.memberCount > 0 && (
        <MemberPages target={target} first={read} onChange={canWrite ? onChange : undefined} />
      )}
      {siblings.length === 1 && step !== "edit" && <Value shown={newest!} />}
      {siblings.length > 1 && (
        <Siblings siblings={siblings} onKeep={canWrite && step !== "edit" ? setStep : undefined} />
      )}
      {step === "edit" && (
        <ValueEditor
          initial={newest ? storedOf(newest) : ""}
          siblingCount={siblings.length}
          hasTtl={read!.ttlMs !== null}
          onSave={save}
          onCancel={close}
        />
      )}
      {step === "delete" && (
        <ConfirmDialog
          title="Delete this key?"
          confirmLabel="Delete key"
          onConfirm={() => action.run(() => deleteKey(target, read!).then(onChange))}
          onClose={close}
        >
          This deletes the version of <code>{target.name}</code> that you see. You cannot undo it.
        </ConfirmDialog>
      )}
      {typeof step === "object" && (
        <ConfirmDialog
          title="Keep only this value?"
          confirmLabel="Resolve siblings"
          onConfirm={() => action.run(() => save(bytesOf(storedOf(step))))}
          onClose={close}
        >
          This discards {plural(siblings.length - 1, "other sibling")}. You cannot undo it.
        </ConfirmDialog>
      )}
    </Card>
  );
}

function Siblings({ siblings, onKeep }: SiblingsProps) {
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
                <Button isSmall onClick={() => onKeep(sibling)}>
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
