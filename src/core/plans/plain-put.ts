/** The steps of a put that needs no plan, because it only replaces the local row of its key. */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import { CausalRecord } from "../model/causality/record.ts";
import { nextTime } from "../model/causality/register.ts";
import type { Overwrite } from "../model/causality/simple-overwrite.ts";
import { hasMarker } from "../model/crdt/data-type.ts";
import type { CoreReceipt, Outcome } from "../protocol/outcomes.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import type { CoordinatorEnv, RowId, StoreWaiter } from "../quorum/env.ts";
import { DAMAGED } from "../storage/engine.ts";
import { storedOutcome, valueDelta } from "./value-plan.ts";

/** The delta of a put. It is already encoded if the old row has a single value. */
type NewVersion = Overwrite | CausalRecord;

/** Returns undefined if the put needs a plan. */
export function createVersion(
  env: CoordinatorEnv,
  request: ClientRequest,
  rowId: RowId,
): NewVersion | undefined {
  return env.localReplica.planOverwrite(rowId, request) ?? planDecoded(env, request, rowId);
}

/**
 * Returns the encoded delta, or undefined if the put needs a plan. See `LocalReplica.wasRejected`
 * for a full disk.
 */
export function storeVersion(
  { localReplica }: CoordinatorEnv,
  rowId: RowId,
  version: NewVersion,
  waiter: StoreWaiter,
): Uint8Array | undefined {
  if (!(version instanceof CausalRecord)) {
    return localReplica.storeOverwrite(rowId, version, waiter) ? version.record : undefined;
  }
  const changes = [{ key: rowId.key, delta: version, isMinted: true }];
  const rows = localReplica.storeRows(rowId.partition, changes, waiter);
  return typeof rows === "string" ? undefined : rows[0]!.delta;
}

/** Decodes the delta only if the caller wants its context. */
export function encodedPutOutcome(
  env: CoordinatorEnv,
  request: ClientRequest,
  delta: Uint8Array,
  receipt: CoreReceipt,
): Outcome {
  if (request.ignoresContext) return { kind: "stored", context: EMPTY_BYTES, receipt };
  return storedOutcome(env, request, decodeRecord(delta)!, receipt);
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
