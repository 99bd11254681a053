/** The layout change in progress, with controls to pause, resume and revert it. */
import { useState } from "preact/hooks";
import type { ChangeProgress } from "#src/core/node/cluster-view.ts";
import { postJson } from "../../api/client.ts";
import { useCluster, useGrants } from "../../api/session.ts";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { Card } from "../../components/card.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { formatCount, plural } from "../../components/format.ts";
import { Meter } from "../../components/meter.tsx";
import { ErrorState } from "../../components/states.tsx";
import { WorkStatus } from "./work-status.tsx";

export function ChangeCard({ change }: { readonly change: ChangeProgress }) {
  const { isPaused, joining, leaving, stages } = change;
  const { refresh } = useCluster();
  const { isAdmin } = useGrants();
  const action = useAction();
  const [isConfirming, setConfirming] = useState(false);
  const send = (command: string) =>
    action.run(() => postJson(`v1/layout/${command}`).then(refresh));
  const total = stages.waiting + stages.transferring + stages.draining + stages.moved;
  const description = [
    joining.length > 0 && `It adds ${joining.join(", ")}.`,
    leaving.length > 0 && `It removes ${leaving.join(", ")}.`,
    `${formatCount(stages.moved)} of ${plural(total, "partition")} are in place.`,
  ];
  const actions = isAdmin && (
    <>
      <Button disabled={action.isRunning} onClick={() => send(isPaused ? "resume" : "pause")}>
        {isPaused ? "Resume" : "Pause"}
      </Button>
      <Button variant="danger" disabled={action.isRunning} onClick={() => setConfirming(true)}>
        Revert
      </Button>
    </>
  );
  return (
    <Card
      title="Layout change"
      description={description.filter(Boolean).join(" ")}
      actions={actions}
    >
      <Meter label="Partitions in place" fraction={stages.moved / total} />
      <WorkStatus work={change} />
      <ErrorState error={action.error} />
      {isConfirming && (
        <ConfirmDialog
          title="Revert the layout change?"
          confirmLabel="Revert change"
          onConfirm={() => send("revert")}
          onClose={() => setConfirming(false)}
        >
          The partitions that have moved return to their previous replicas.
        </ConfirmDialog>
      )}
    </Card>
  );
}
