/**
 * Applies a bucket's kind and settings to a request. The node that receives it from the client does
 * so to route it, but forwards the original, because that node may have missed a change.
 */
import {
  type BucketRules,
  type BucketSettings,
  DYNAMO,
  needsLinearizable,
} from "../../../model/ring/catalogue.ts";
import { bucketOf, type Key } from "../../../model/ring/key.ts";
import { type Failed, failed } from "../../../protocol/outcomes.ts";
import { isReplicaPoll } from "../../../protocol/replica-poll.ts";
import type { ClientRequest } from "../../../protocol/requests.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import { unknownCall } from "../log/calls.ts";

/** A poll compares the rows of the replicas, so it is a quorum read in either kind of bucket. */
export function rulesOf({ catalogue }: Layout, request: ClientRequest): BucketRules {
  return isReplicaPoll(request) ? DYNAMO : catalogue.rulesOf(request.key);
}

/** Fails a request that needs the other kind of bucket. */
export function checkKind(request: ClientRequest, rules: BucketRules): Failed | undefined {
  return rules.isLinearizable ? checkLinearizable(request) : checkDynamo(request);
}

function checkLinearizable(request: ClientRequest): Failed | undefined {
  const { operation, key, body, r, w, pr, pw, session } = request;
  if (r !== "default" || w !== "default" || pr !== "default" || pw !== "default" || session) {
    const problem = "always uses a majority of the replicas";
    return needsDynamo(key, problem, "Remove consistency, r, w, pr, pw and session");
  }
  if (!hasContext(request) && !(operation === "batch" && body.items.some(hasContext))) {
    return undefined;
  }
  return needsDynamo(key, "has no siblings", "Write with a version in place of the context");
}

function hasContext({ context }: Pick<ClientRequest, "context">): boolean {
  return context.length > 0;
}

function needsDynamo(key: Key, problem: string, remedy: string): Failed {
  const bucket = bucketOf(key);
  const detail =
    `bucket ${bucket} is linearizable, so it ${problem}. ${remedy}, or run ` +
    `gramme bucket set ${bucket} --kind dynamo`;
  return failed("KIND_MISMATCH", detail);
}

function checkDynamo({ operation, key, body, call }: ClientRequest): Failed | undefined {
  // Only an earlier request of this call can have run while the bucket was linearizable.
  if (call?.isResent === true) return { ...unknownCall(), isSettled: true };
  if (operation === "batch" && (body.checks.length > 0 || body.preview !== undefined)) {
    return failed("KIND_MISMATCH", needsLinearizable(bucketOf(key), "a transaction or condition"));
  }
  if (call === undefined) return undefined;
  // The caller would resend the write after a lost response, and no replica would recognize it.
  return failed("STALE_CALL", "a write to a Dynamo bucket cannot have a call ID");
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
