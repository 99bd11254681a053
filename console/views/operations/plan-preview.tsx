/** Shows what a layout change would move, and applies it after a confirmation. */
import { useState } from "preact/hooks";
import type { DesiredLayoutInput, LayoutPlan } from "#src/core/node/reports/cluster-view.ts";
import { postJson } from "../../api/client.ts";
import { useCluster } from "../../api/session.ts";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { formatBytes, formatCount, formatDuration, sentence } from "../../components/format.ts";
import { Member, Members } from "../../components/member.tsx";
import { ErrorState, Notice } from "../../components/states.tsx";
import { type Column, Table } from "../../components/table.tsx";

interface PlanPreviewProps {
  readonly plan: LayoutPlan;
  readonly desired: DesiredLayoutInput;
  readonly onApplied: () => void;
}

const COLUMNS: readonly Column<LayoutPlan["members"][number]>[] = [
  { header: "Node", cell: ({ id }) => <Member id={id} /> },
  { header: "Partitions", isNumeric: true, cell: ({ before, after }) => `${before} → ${after}` },
  { header: "Gains", isNumeric: true, cell: ({ gained }) => formatCount(gained) },
  { header: "Gives up", isNumeric: true, cell: ({ lost }) => formatCount(lost) },
  { header: "Receives", isNumeric: true, cell: ({ incomingBytes }) => formatBytes(incomingBytes) },
];

export function PlanPreview({ plan, desired, onApplied }: PlanPreviewProps) {
  const { refresh } = useCluster();
  const action = useAction();
  const [isConfirming, setConfirming] = useState(false);
  if (plan.isNoop) return <Notice tone="info" title="The cluster already has this layout." />;
  const apply = () =>
    action.run(async () => {
      await postJson("v1/layout/apply", { desired, epoch: plan.epoch });
      onApplied();
      refresh();
    });
  const copies = `${formatCount(plan.moved)} partition ${plan.moved === 1 ? "copy" : "copies"}`;
  const eta = formatDuration(Math.max(1_000, plan.etaMs));
  const summary = `The change moves ${copies} (${formatBytes(plan.movedBytes)}) in about ${eta}.`;
  const kept = new Set(desired.members.map(({ id }) => id));
  const removed = plan.members.map(({ id }) => id).filter((id) => !kept.has(id));
  return (
    <div class="stack plan">
      <strong role="status">{summary}</strong>
      <Table label="Planned moves" columns={COLUMNS} rows={plan.members} rowKey={({ id }) => id} />
      {plan.risks.map((risk) => (
        <Notice key={risk} tone="warning" title={sentence(risk)} />
      ))}
      <ErrorState error={action.error} />
      <div class="row end">
        <Button variant="primary" disabled={action.isRunning} onClick={() => setConfirming(true)}>
          Apply
        </Button>
      </div>
      {isConfirming && (
        <ConfirmDialog
          title="Apply the layout change?"
          confirmLabel="Apply change"
          onConfirm={apply}
          onClose={() => setConfirming(false)}
        >
          {summary}{" "}
          {removed.length > 0 && (
            <>
              It removes <Members ids={removed} /> from the cluster.{" "}
            </>
          )}
          You can pause or revert it until it completes.
        </ConfirmDialog>
      )}
    </div>
  );
}
