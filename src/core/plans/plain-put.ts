/** The steps of a put that needs no plan, because it only replaces the local row of its key. */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import { nextTime } from "../model/causality/register.ts";
import { sealContext } from "../model/causality/sealed-context.ts";
import { hasOnlyValue, identityOf, type Overwrite } from "../model/causality/simple-overwrite.ts";
import { hasMarker } from "../model/crdt/data-type.ts";
import { type KeyVersion, versionOfDot } from "../model/crdt/key-version.ts";
import type { Key } from "../model/keys/key.ts";
import type { AtomicItemResult } from "../protocol/atomic-batch.ts";
import { inlineFirst, NO_ROWS, type RejectReason, type WrittenRows } from "../protocol/messages.ts";
import type { CoreReceipt, Outcome } from "../protocol/outcomes.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import type { RowChange } from "../protocol/row-change.ts";
import type { CoordinatorEnv, RowId, StoreWaiter } from "../quorum/env.ts";
import { DAMAGED } from "../storage/engine.ts";
import { storedOutcome, valueDelta } from "./value-plan.ts";

/** The changes of a write. A put on a row with a single value has them already encoded. */
export type NewVersion = Overwrite | readonly RowChange[];

type PutResult = AtomicItemResult & { readonly version: KeyVersion };

/** Returns undefined if the put needs a plan. */
export function createVersion(
  env: CoordinatorEnv,
  request: ClientRequest,
  rowId: RowId,
): NewVersion | undefined {
  return env.localReplica.planOverwrite(rowId, request) ?? planDecoded(env, request, rowId);
}

/**
 * Returns the encoded deltas. A full disk is no refusal here, because the version exists and other
 * replicas can store it. It sets `LocalReplica.wasRejected`.
 */
export function storeVersion(
  { localReplica }: CoordinatorEnv,
  rowId: RowId,
  version: NewVersion,
  waiter: StoreWaiter,
): WrittenRows | RejectReason | "needs-merge" {
  if ("record" in version) {
    if (!localReplica.storeOverwrite(rowId, version, waiter)) return "needs-merge";
    return { key: rowId.key, delta: version.record, more: NO_ROWS };
  }
  const rows = localReplica.storeRows(rowId.partition, version, waiter);
  return typeof rows === "string" ? rows : inlineFirst(rows);
}

/** Like `storedOutcome`, for an encoded delta, which it decodes only if that has gaps or resets. */
export function encodedPutOutcome(
  env: CoordinatorEnv,
  request: ClientRequest,
  delta: Uint8Array,
  receipt: CoreReceipt,
): Outcome {
  if (request.ignoresContext) return { kind: "stored", context: EMPTY_BYTES, receipt };
  if (!hasOnlyValue(delta)) return storedOutcome(env, request, decodeRecord(delta)!, receipt);
  const { context, version } = encodedPutResult(env, request.key, delta);
  return { kind: "stored", context, receipt, version };
}

/** Returns what a put reports for an encoded delta that has one value and no gaps. */
export function encodedPutResult(env: CoordinatorEnv, key: Key, delta: Uint8Array): PutResult {
  const { dot, context } = identityOf(delta);
  const sealed = sealContext(env.secret, key, context);
  return { existed: false, context: sealed, version: versionOfDot(dot) };
}

/** Returns the change of a put whose row is new or has several values. */
function planDecoded(
  { localReplica, identity: { high, low }, collections }: CoordinatorEnv,
  request: ClientRequest,
  { partition, key }: RowId,
): readonly RowChange[] | undefined {
  const { wallMs } = request;
  const row = localReplica.load(partition, key);
  if (row === DAMAGED || hasMarker(row.record)) return undefined;
  if (collections.hasUnmarkedChunks(partition, key)) return undefined;
  const next = localReplica.nextDot(key, row, undefined);
  if (next === undefined) return undefined;
  const { record } = row;
  const dot = { high, low, epoch: next.epoch, n: next.n };
  const delta = valueDelta(request, wallMs, record, record.context, dot, nextTime(record, wallMs));
  return [{ key, delta, isMinted: true }];
}
