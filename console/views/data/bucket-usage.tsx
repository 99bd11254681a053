/** The size of a bucket, compared with its limits. */
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { usePoll } from "../../api/use-poll.ts";
import { formatBytes, formatCount } from "../../components/format.ts";
import { Meter } from "../../components/meter.tsx";

interface BucketUsageProps {
  readonly bucket: string;
  readonly settings: BucketSettings;
}

const POLL_MS = 2_000;

export function BucketUsage({ bucket, settings: { maxKeys, maxBytes } }: BucketUsageProps) {
  const { data } = usePoll<Partial<NodeStatus>>("v1/status", POLL_MS);
  const usage = data?.buckets?.find((each) => each.bucket === bucket);
  if (usage === undefined) return null;
  return (
    <div class="data-usage">
      {maxKeys && (
        <div>
          {formatCount(usage.keys)} of {formatCount(maxKeys)} keys used
          <Meter label="Share of the key limit" fraction={usage.keys / maxKeys} />
        </div>
      )}
      {maxBytes && (
        <div>
          {formatBytes(usage.bytes)} of {formatBytes(maxBytes)} used
          <Meter label="Share of the size limit" fraction={usage.bytes / maxBytes} />
        </div>
      )}
    </div>
  );
}
