/** The layout change in progress, with controls to pause, resume and revert it. */
import { useState } from "preact/hooks";
import type { ChangeProgress } from "#src/core/node/reports/cluster-view.ts";
import { postJson } from "../../api/client.ts";
import { useCluster, useGrants } from "../../api/session.ts";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { ChangeCard } from "../../components/change-card.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { ErrorState } from "../../components/states.tsx";

export function ChangeControls({ change }: { readonly change: ChangeProgress }) {
  const { isPaused } = change;
  const { refresh } = useCluster();
  const { isAdmin } = useGrants();
  const action = useAction();
  // The change may be replaced while the dialog is open, and the node then rejects this ID.
  const [changeId, setChangeId] = useState<number>();
  const send = (command: string, body = {}) =>
    action.run(() => postJson(`v1/layout/${command}`, body).then(refresh));
  const controls = isAdmin && (
    <>
      <Button disabled={action.isRunning} onClick={() => send(isPaused ? "resume" : "pause")}>
        {isPaused ? "Resume" : "Pause"}
      </Button>
      <Button variant="danger" disabled={action.isRunning} onClick={() => setChangeId(change.id)}>
        Revert
      </Button>
    </>
  );
  return (
    <ChangeCard title="Layout change" change={change} controls={controls}>
      <ErrorState error={action.error} />
      {changeId !== undefined && (
        <ConfirmDialog
          title="Revert the layout change?"
          confirmLabel="Revert change"
          onConfirm={() => send("revert", { changeId })}
          onClose={() => setChangeId(undefined)}
        >
          The partitions that have moved return to their previous replicas.
        </ConfirmDialog>
      )}
    </ChangeCard>
  );
}
