/** Explains background work that is not finished: its reason and its ETA. */
import type { PendingWork } from "#src/core/node/reports/cluster-view.ts";
import { formatDuration } from "./format.ts";

export function Pending({ work: { reason, etaMs } }: { readonly work: PendingWork }) {
  if (reason === "") return null;
  return (
    <p>
      {reason}{" "}
      <span class="muted">
        {etaMs === null ? "No ETA yet." : `ETA ${formatDuration(Math.max(1_000, etaMs))}.`}
      </span>
    </p>
  );
}
