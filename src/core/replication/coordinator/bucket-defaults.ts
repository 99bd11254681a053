/**
 * Applies a declared bucket's settings to a request. The node that receives it from the client does
 * so to route it, but forwards the original, because that node may have missed a change.
 */
import { type BucketSettings, DECLARED_MODES } from "../../model/ring/catalogue.ts";
import { bucketOf } from "../../model/ring/key.ts";
import { type Failed, failed } from "../../protocol/outcomes.ts";
import { isReplicaPoll } from "../../protocol/replica-poll.ts";
import type { ClientRequest } from "../../protocol/requests.ts";

/**
 * Fails if the request contradicts the declared mode. `merge` is `siblings` with a resolver. The
 * failure's context is one byte, the index of the declared mode.
 */
export function checkDeclaredMode(
  request: ClientRequest,
  { mode: declared }: BucketSettings,
): Failed | undefined {
  const { mode, key } = request;
  if (declared === undefined || declared === (mode === "merge" ? "siblings" : mode)) {
    return undefined;
  }
  if (isReplicaPoll(request)) return undefined;
  const detail = `bucket ${bucketOf(key)} has mode ${declared}, but the request has mode ${mode}`;
  return failed("MODE_MISMATCH", detail, {
    context: Uint8Array.of(DECLARED_MODES.indexOf(declared)),
  });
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
