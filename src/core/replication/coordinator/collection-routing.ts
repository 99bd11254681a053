/**
 * Decides from the local rows whether a request concerns a large collection. A get never does,
 * because the header shows the key's type. A put finds out when it loads its row (`put.ts`), and a
 * read that finds a marker on another replica stores it and starts again.
 */
import type { Instant } from "../../base/instant.ts";
import { contains } from "../../model/causality/context.ts";
import { isMarkedRecord } from "../../model/causality/record-codec.ts";
import { MARKER } from "../../model/causality/record.ts";
import { isCollectionPart } from "../../model/crdt/collection.ts";
import { decodeMutation } from "../../model/crdt/mutation.ts";
import { decodeQuery } from "../../model/crdt/query.ts";
import { isOrdered } from "../../model/ring/key.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { CoordinatorEnv, RowId } from "./env.ts";
import type { AdmittedRequest } from "./operation.ts";

/** Whether the request is a query that needs the index if its key turns out to have chunks. */
export function isCollectionQuery({ operation, mode, value }: ClientRequest): boolean {
  return operation === "query" && mode !== "cas" && decodeQuery(value)?.dataType !== "text";
}

/** Whether the key of a query, a mutation or a delete has chunks. */
export function isLarge(now: Instant, env: CoordinatorEnv, { partition, key }: RowId): boolean {
  if (isOrdered(key)) return false;
  const header = env.localReplica.recordBytes(partition, key);
  if (typeof header === "object" && isMarkedRecord(header)) return true;
  return env.collections.hasChunks(now, partition, key);
}

/** A delete with a context removes only what that context covers, which is rarely the marker. */
export function deletesCollection(
  now: Instant,
  env: CoordinatorEnv,
  admitted: AdmittedRequest,
): boolean {
  const { context, rowId } = admitted;
  if (context === undefined) return isLarge(now, env, admitted.rowId);
  const header = env.localReplica.recordBytes(rowId.partition, rowId.key);
  if (typeof header !== "object" || !isMarkedRecord(header)) return false;
  const row = env.localReplica.load(rowId.partition, rowId.key);
  if (row === DAMAGED) return false;
  return row.record.dots.some((dot) => dot.kind === MARKER && contains(context, dot, dot.n));
}

/** Whether the parts that a mutation writes might not fit in the key's own row. */
export function mayNeedChunk(env: CoordinatorEnv, { request, rowId }: AdmittedRequest): boolean {
  const steps = decodeMutation(request.value)?.steps ?? [];
  const written = steps.filter((step) => {
    return step.kind === "push" || (step.kind !== "remove" && "path" in step && step.path !== "");
  });
  if (written.length === 0 || isOrdered(rowId.key)) return false;
  const row = env.localReplica.load(rowId.partition, rowId.key);
  const parts = row === DAMAGED ? [] : row.record.dots.filter(isCollectionPart);
  const paths = new Set(parts.map(({ path }) => path));
  const added = written.filter((step) => !("path" in step && paths.has(step.path)));
  if (added.length === 0) return false;
  const bytes = parts.reduce((sum, { path, payload }) => sum + path.length + payload.length, 0);
  const { rowLimits } = env.collections;
  return (
    paths.size + added.length > rowLimits.parts || bytes + request.value.length > rowLimits.bytes
  );
}
