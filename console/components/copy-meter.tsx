/** The bytes and keys that a layout change, a refill or a bucket move has copied. */
import type { CopyProgress } from "#src/core/node/reports/cluster-view.ts";
import { formatBytes, formatCount, plural } from "./format.ts";
import { Meter } from "./meter.tsx";

type Copied = Omit<CopyProgress, "etaMs">;

export function formatCopied({ copied, total }: Copied): string {
  const bytes = `${formatBytes(copied.bytes)} of ${formatBytes(total.bytes)}`;
  return `${bytes} and ${formatCount(copied.keys)} of ${plural(total.keys, "key")}`;
}

export function CopyMeter({ label, of }: { readonly label: string; readonly of: Copied }) {
  return <Meter label={label} fraction={of.copied.bytes / Math.max(1, of.total.bytes)} />;
}
