/** The controls that add, change and remove the members of a collection. */
import { useState } from "preact/hooks";
import type { KeyContents, PartDocument, ValueDocument } from "#src/gateway/http/key-documents.ts";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { Field } from "../../components/field.tsx";
import { ErrorState } from "../../components/states.tsx";
import { bytesOf } from "./bytes.ts";
import { changeCollection, type KeyTarget } from "./requests.ts";
import { Members } from "./values.tsx";

interface MemberEditorProps {
  readonly target: KeyTarget;
  readonly contents: KeyContents;
  readonly onChange: () => void;
}

export function MemberEditor({ target, contents, onChange }: MemberEditorProps) {
  const { type } = contents;
  const [{ name, value }, setDraft] = useState({ name: "", value: "" });
  const [removal, setRemoval] = useState<{ readonly subject: string; readonly change: object }>();
  const { run, isRunning, error } = useAction();
  const send = (change: object) => run(() => changeCollection(target, change).then(onChange));
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    if (type === "set") send({ op: "set.add", members: [name] });
    else if (type === "map") send({ op: "map.set", field: name, text: value });
    else if (type === "list") send({ op: "list.push", values: [{ text: value }] });
    else send({ op: "sorted-set.set", member: name, score: Number(value) });
  };
  const removeButton = (label: string, subject: string, change: object) => (
    <Button isSmall variant="quiet" onClick={() => setRemoval({ subject, change })}>
      {label}
    </Button>
  );
  const rowActions = (member: PartDocument) => {
    const [memberName, memberValue] = [lineOf(member.name), lineOf(member.value)];
    if (memberName === undefined) return undefined;
    const names = { set: { members: [memberName] }, map: { field: memberName } };
    const named = type === "set" || type === "map" ? names[type] : { member: memberName };
    return (
      <>
        {memberValue !== undefined && (
          <Button
            isSmall
            variant="quiet"
            onClick={() => setDraft({ name: memberName, value: memberValue })}
          >
            Change
          </Button>
        )}
        {removeButton("Remove", `"${memberName}"`, { op: `${type}.delete`, ...named })}
      </>
    );
  };
  return (
    <>
      <Members
        label="Members"
        contents={contents}
        actions={type === "list" ? undefined : rowActions}
      />
      <form class="row bottom" onSubmit={submit}>
        <MemberFields type={type} draft={{ name, value }} onInput={setDraft} />
        <Button type="submit" variant="primary" disabled={isRunning}>
          {type === "list" ? "Append" : type === "set" ? "Add" : "Add or change"}
        </Button>
        {type === "list" && removeButton("Remove first", "The first member", { op: "list.shift" })}
        {type === "list" && removeButton("Remove last", "The last member", { op: "list.pop" })}
      </form>
      <ErrorState error={error} />
      {removal && (
        <ConfirmDialog
          title="Remove this member?"
          confirmLabel="Remove member"
          onConfirm={() => send(removal.change)}
          onClose={() => setRemoval(undefined)}
        >
          {removal.subject} is removed from <code>{target.name}</code>. You cannot undo it.
        </ConfirmDialog>
      )}
    </>
  );
}

interface MemberFieldsProps {
  readonly type: KeyContents["type"];
  readonly draft: { readonly name: string; readonly value: string };
  readonly onInput: (draft: MemberFieldsProps["draft"]) => void;
}

function MemberFields({ type, draft: { name, value }, onInput }: MemberFieldsProps) {
  const isScore = type === "sorted-set";
  return (
    <>
      {type !== "list" && (
        <Field label={type === "map" ? "Field" : "Member"}>
          <input
            required
            spellcheck={false}
            value={name}
            onInput={(event) => onInput({ name: event.currentTarget.value, value })}
          />
        </Field>
      )}
      {type !== "set" && (
        <Field label={isScore ? "Score" : "Value"}>
          <input
            {...(isScore && { type: "number", step: "any", required: true })}
            spellcheck={false}
            value={value}
            onInput={(event) => onInput({ name, value: event.currentTarget.value })}
          />
        </Field>
      )}
    </>
  );
}

/** Returns undefined unless the whole value was received, and an input field would preserve it. */
function lineOf(shown: ValueDocument | undefined): string | undefined {
  if (shown === undefined || !("text" in shown) || /\p{Cc}/u.test(shown.text)) return undefined;
  return bytesOf(shown.text).length === shown.bytes ? shown.text : undefined;
}
