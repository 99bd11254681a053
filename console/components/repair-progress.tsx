/** The share of the replica pairs that anti-entropy has verified, and what the rest waits for. */
import type { RepairView } from "#src/core/node/reports/cluster-view.ts";
import { formatCount, plural } from "./format.ts";
import { Meter } from "./meter.tsx";
import { Pending } from "./pending.tsx";

export function RepairProgress({ repair }: { readonly repair: RepairView }) {
  const { pairs, verified } = repair;
  return (
    <>
      <p>
        <span class="stat-value">{formatCount(verified)}</span>
        {` of ${plural(pairs, "replica pair")} verified`}
      </p>
      <Meter label="Replica pairs verified" fraction={verified / pairs} />
      <Pending work={repair} />
    </>
  );
}
