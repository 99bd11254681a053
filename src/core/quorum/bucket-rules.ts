/**
 * Applies a bucket's kind and settings to a request. The node that receives it from the client does
 * so to route it, but forwards the original, because that node may have missed a change.
 */
import {
  type BucketRules,
  type BucketSettings,
  DYNAMO,
  LINEARIZABLE,
} from "../model/buckets/catalogue.ts";
import { isReplicaPoll } from "../protocol/replica-poll.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import type { Layout } from "../model/ring/layout.ts";
import { bucketOf } from "../model/keys/key.ts";

/**
 * Returns the partition whose log has the reply of a resent call from before a move of its bucket,
 * if the call has acted. Each placement of a bucket has accepted only the calls between two fences,
 * so the time of a call names one log.
 */
export function formerPartitionOf(
  { catalogue, partitioner }: Layout,
  { key, call }: ClientRequest,
): number | undefined {
  if (call?.isResent !== true) return undefined;
  const { logFenceMs, former } = catalogue.placementOf(bucketOf(key));
  if (call.timeMs > logFenceMs) return undefined;
  const found = former.find((each) => call.timeMs > each.logFenceMs);
  return found && (found.partition ?? partitioner.shardedPartitionOf(key));
}

/**
 * Two requests ignore the kind of their bucket. A poll compares the rows of the replicas, so it is
 * a quorum read. A resent call from before a bucket move needs the leader of a log.
 */
export function rulesOf(layout: Layout, request: ClientRequest): BucketRules {
  if (formerPartitionOf(layout, request) !== undefined) return LINEARIZABLE;
  return isReplicaPoll(request) ? DYNAMO : layout.catalogue.rulesOf(request.key);
}

/**
 * Fills in the quorums and the TTL that the request leaves open. The TTL of a mutation depends on
 * the key's state, and is set when it runs.
 */
export function withBucketDefaults(
  request: ClientRequest,
  settings: BucketSettings,
): ClientRequest {
  const r = request.r === "default" ? (settings.r ?? "default") : request.r;
  const w = request.w === "default" ? (settings.w ?? "default") : request.w;
  const ttlMs =
    request.operation === "put" ? request.ttlMs || (settings.ttlMs ?? 0) : request.ttlMs;
  const isSame = r === request.r && w === request.w && ttlMs === request.ttlMs;
  return isSame ? request : { ...request, r, w, ttlMs };
}
