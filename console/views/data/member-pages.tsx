/** The members of a collection, a page at a time. */
import { useState } from "preact/hooks";
import type { InspectedKey } from "#src/gateway/http/key-documents.ts";
import { Button } from "../../components/button.tsx";
import { ErrorState, Loading } from "../../components/states.tsx";
import { MemberEditor } from "./member-editor.tsx";
import { type KeyTarget, readMembers } from "./requests.ts";
import { useLoad } from "./use-load.ts";
import { Members } from "./values.tsx";

interface MemberPagesProps {
  readonly target: KeyTarget;
  readonly first: InspectedKey;
  /** Undefined if the token may not write the key. */
  readonly onChange: (() => void) | undefined;
}

export function MemberPages({ target, first, onChange }: MemberPagesProps) {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const cursor = cursors.at(-1);
  const loaded = useLoad(
    async () => (cursor === undefined ? undefined : readMembers(target, cursor)),
    [cursor],
  );
  const page = cursor === undefined ? first : loaded.data;
  const next = page?.next;
  // Only Redis commands change a stream.
  const isEditable = onChange !== undefined && page?.type !== "stream";
  return (
    <>
      <ErrorState error={loaded.error} />
      {!page && !loaded.error && <Loading />}
      {page && !isEditable && <Members label="Members" contents={page} />}
      {page && isEditable && <MemberEditor target={target} contents={page} onChange={onChange} />}
      {(cursor ?? next) !== undefined && (
        <div class="row">
          <Button isSmall disabled={!cursor} onClick={() => setCursors(cursors.slice(0, -1))}>
            Previous members
          </Button>
          <Button isSmall disabled={!next} onClick={() => setCursors([...cursors, next!])}>
            Next members
          </Button>
          <small class="muted">Page {cursors.length + 1}</small>
        </div>
      )}
    </>
  );
}
