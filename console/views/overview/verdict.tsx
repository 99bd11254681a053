/** The state of the cluster in words, with the affected partitions. */
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import { formatCount, plural } from "../../components/format.ts";
import { Icon } from "../../components/icon.tsx";
import { hrefOf } from "../../route.ts";
import { replicasOf } from "./regions-card.tsx";

export const LEVELS = {
  healthy: { label: "Healthy", tone: "good", icon: "good" },
  degraded: { label: "Degraded", tone: "warning", icon: "warning" },
  unavailable: { label: "Unavailable", tone: "danger", icon: "danger" },
  unknown: { label: "Unknown", tone: "neutral", icon: "warning" },
} as const;

const PARTITIONS_SHOWN = 12;

interface VerdictProps {
  readonly cluster: ClusterView;
  /** Whether the last attempt to load the state has failed. */
  readonly isStale: boolean;
}

export function Verdict({ cluster, isStale }: VerdictProps) {
  const { level, headline } = cluster.verdict;
  const { tone, icon } = LEVELS[isStale ? "unknown" : level];
  const title = isStale ? `Last known state: ${level}` : LEVELS[level].label;
  return (
    <section class={`verdict tone-${tone}`} aria-label="Verdict">
      <Icon name={icon} />
      <div>
        <h2 aria-live="polite">
          {title}. {headline}
        </h2>
        {level === "healthy" && (
          <p>
            Each key is stored on {plural(replicasOf(cluster), "node")}, and a request needs{" "}
            {cluster.quorum} of them by default.
          </p>
        )}
        <UnavailableKeys cluster={cluster} />
      </div>
    </section>
  );
}

function UnavailableKeys({ cluster }: { readonly cluster: ClusterView }) {
  const { unavailablePartitions: partitions, partitionCount } = cluster;
  if (partitions.length === 0) return null;
  const more = partitions.length - PARTITIONS_SHOWN;
  const listed = partitions.slice(0, PARTITIONS_SHOWN).join(", ");
  return (
    <p>
      {partitions.length === partitionCount
        ? "This affects all partitions."
        : `Affected partitions: ${listed}${more > 0 ? ` and ${formatCount(more)} more` : ""}.`}{" "}
      <a href={hrefOf("ring")}>Check a key on the ring</a>
    </p>
  );
}
