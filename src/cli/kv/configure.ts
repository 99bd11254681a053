/** Changes the settings of a bucket, and shows the progress of a bucket move. */
import type { Bucket } from "../../client/api/buckets/bucket.ts";
import type { BucketSettings, BucketSettingsChange } from "../../core/model/buckets/catalogue.ts";
import { Progress } from "../shared/progress.ts";

export function configureWithProgress(
  bucket: Pick<Bucket<unknown>, "name" | "configure">,
  change: BucketSettingsChange,
): Promise<BucketSettings> {
  const progress = new Progress(100, `percent of bucket ${bucket.name} moved`);
  const onProgress = (share: number, index?: string): void => {
    if (index === undefined) progress.advanceTo(100 * share);
  };
  return bucket.configure(change, { onProgress }).finally(() => progress.end());
}
