/**
 * Applies a bucket's kind and settings to a request. The node that receives it from the client does
 * so to route it, but forwards the original, because that node may have missed a change.
 */
import { type BucketRules, type BucketSettings, DYNAMO } from "../../model/ring/catalogue.ts";
import { isReplicaPoll } from "../../protocol/replica-poll.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import type { Layout } from "../../model/ring/layout.ts";

/** A poll compares the rows of the replicas, so it is a quorum read in either kind of bucket. */
export function rulesOf({ catalogue }: Layout, request: ClientRequest): BucketRules {
  return isReplicaPoll(request) ? DYNAMO : catalogue.rulesOf(request.key);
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
