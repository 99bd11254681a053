/** Lets one test run against a bucket of each kind. */
import type { Bucket, BucketKind, Codec, OpenBucket } from "gramme";

export const KINDS: readonly BucketKind[] = ["dynamo", "linearizable"];

/** Opens a bucket of a store or a group. A Dynamo bucket has the conflict rule `newest`. */
export function bucketOfKind<V>(
  from: { readonly bucket: OpenBucket },
  kind: BucketKind,
  name: string,
  codec: Codec<V>,
): Bucket<V> {
  if (kind === "linearizable") return from.bucket(name, codec);
  return from.bucket(name, codec, { conflicts: "newest" });
}
