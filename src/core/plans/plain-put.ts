/** Stores a put without a plan, if it only has to replace the local row of its key. */
import type { CausalRecord } from "../model/causality/record.ts";
import { nextTime } from "../model/causality/register.ts";
import { hasMarker } from "../model/crdt/data-type.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { CoordinatorEnv, RowId, StoreWaiter } from "../quorum/env.ts";
import { valueDelta } from "./value-plan.ts";

/**
 * Returns the encoded delta, or undefined if the put needs a plan. The row is not decoded if it has
 * a single value. See `LocalReplica.wasRejected` for a full disk.
 */
export function storePlainPut(
  env: CoordinatorEnv,
  request: ClientRequest,
  rowId: RowId,
  waiter: StoreWaiter,
): Uint8Array | undefined {
  const { localReplica } = env;
  const overwrite = localReplica.planOverwrite(rowId, request);
  if (overwrite !== undefined) {
    const isStored = localReplica.storeOverwrite(rowId, overwrite, waiter);
    return isStored ? overwrite.record : undefined;
  }
  const delta = planDecoded(env, request, rowId);
  if (delta === undefined) return undefined;
  const changes = [{ key: rowId.key, delta, isMinted: true }];
  const rows = localReplica.storeRows(rowId.partition, changes, waiter);
  return typeof rows === "string" ? undefined : rows[0]!.delta;
}

/** Returns the delta of a put whose row is new or has several values. */
function planDecoded(
  { localReplica, identity: { high, low }, collections }: CoordinatorEnv,
  request: ClientRequest,
  { partition, key }: RowId,
): CausalRecord | undefined {
  const { wallMs } = request;
  const row = localReplica.load(partition, key);
  if (row === DAMAGED || hasMarker(row.record)) return undefined;
  if (collections.hasUnmarkedChunks(partition, key)) return undefined;
  const next = localReplica.nextDot(key, row, undefined);
  if (next === undefined) return undefined;
  const { record } = row;
  const dot = { high, low, epoch: next.epoch, n: next.n };
  return valueDelta(request, wallMs, record, record.context, dot, nextTime(record, wallMs));
}
