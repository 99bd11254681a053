/** States what background work is doing or waiting for, and how long it will take. */
import type { PendingWork } from "#src/core/node/cluster-view.ts";
import { formatDuration } from "../../components/format.ts";

export function WorkStatus({ work: { reason, etaMs } }: { readonly work: PendingWork }) {
  return (
    <p class="muted">
      {reason}
      {etaMs !== null && etaMs > 0 && ` About ${formatDuration(Math.max(1_000, etaMs))} left.`}
    </p>
  );
}
