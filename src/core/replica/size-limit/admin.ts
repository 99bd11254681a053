/** The report of size limits in the status of a node. */

/** The size of a bucket that has a limit, as one node sees it. */
export interface BucketUsageReport {
  /** The name of the bucket. */
  readonly bucket: string;
  /** The live keys in the whole cluster, each counted once. */
  readonly keys: number;
  /** The size of those keys with their values and version metadata. */
  readonly bytes: number;
  /** The keys that this node has evicted since it started, or since the limit was set. */
  readonly evictedKeys: number;
}
