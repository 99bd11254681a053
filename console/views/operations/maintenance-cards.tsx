/** Commands for all nodes: start a repair, and deliver or drop hints. */
import { useState } from "preact/hooks";
import type {
  ClusterCommandResult,
  RepairView,
  TargetBacklog,
} from "#src/core/node/reports/cluster-view.ts";
import { postJson } from "../../api/client.ts";
import { useCluster } from "../../api/session.ts";
import { useAction } from "../../api/use-action.ts";
import { Button } from "../../components/button.tsx";
import { Card } from "../../components/card.tsx";
import { ConfirmDialog } from "../../components/confirm-dialog.tsx";
import { formatBytes, plural } from "../../components/format.ts";
import { Member } from "../../components/member.tsx";
import { Pending } from "../../components/pending.tsx";
import { RepairProgress } from "../../components/repair-progress.tsx";
import { EmptyState, ErrorState, Notice } from "../../components/states.tsx";

/** `outcome` renders the result of the last command. */
function useClusterCommand() {
  const { refresh } = useCluster();
  const action = useAction();
  const [done, setDone] = useState<{ readonly title: string; readonly missed: string }>();
  const send = (path: string, params: object, title: string) =>
    action.run(async () => {
      setDone(undefined);
      const result = await postJson<ClusterCommandResult>(path, { ...params, allNodes: true });
      setDone({ title, missed: result.unreachable.join(", ") });
      refresh();
    });
  const outcome = done ? (
    <Notice tone={done.missed === "" ? "good" : "warning"} title={done.title}>
      {done.missed && `The command did not reach ${done.missed}.`}
    </Notice>
  ) : (
    <ErrorState error={action.error} />
  );
  return { send, outcome, isRunning: action.isRunning };
}

export function RepairCard({ repair }: { readonly repair: RepairView }) {
  const { send, outcome, isRunning } = useClusterCommand();
  const start = () => send("v1/repair", {}, "The repair was started.");
  return (
    <Card
      title="Repair"
      description="Anti-entropy runs by itself. A repair compares all replicas now."
      actions={
        <Button disabled={isRunning || repair.pairs === 0} onClick={start}>
          Start repair
        </Button>
      }
    >
      <RepairProgress repair={repair} />
      {outcome}
    </Card>
  );
}

export function HintsCard({ hints }: { readonly hints: readonly TargetBacklog[] }) {
  const { send, outcome, isRunning } = useClusterCommand();
  const [toDrop, setToDrop] = useState<string>();
  const deliver = () => send("v1/hints/deliver", {}, "Delivery to reachable nodes was started.");
  return (
    <Card
      title="Hints"
      description="Nodes store writes as hints while a replica is unavailable."
      actions={
        <Button disabled={isRunning || hints.length === 0} onClick={deliver}>
          Deliver now
        </Button>
      }
    >
      {hints.length === 0 && <EmptyState title="No hints are stored" />}
      {hints.map((backlog) => (
        <div key={backlog.target}>
          <div class="row hint-target">
            <Member id={backlog.target} />
            <span>{`${plural(backlog.keys, "hint")}, ${formatBytes(backlog.bytes)}`}</span>
            <Button
              isSmall
              variant="danger"
              aria-label={`Drop the hints for ${backlog.target}`}
              onClick={() => setToDrop(backlog.target)}
            >
              Drop
            </Button>
          </div>
          <Pending work={backlog} />
        </div>
      ))}
      {outcome}
      {toDrop !== undefined && (
        <ConfirmDialog
          title={`Drop the hints for ${toDrop}?`}
          confirmLabel="Drop hints"
          onConfirm={() =>
            send(
              "v1/hints/drop",
              { target: toDrop },
              `Dropping the hints for ${toDrop} was started.`,
            )
          }
          onClose={() => setToDrop(undefined)}
        >
          This cannot be undone. A write that is stored only in these hints is lost. Anti-entropy
          delivers the other writes later.
        </ConfirmDialog>
      )}
    </Card>
  );
}
