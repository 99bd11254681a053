/**
 * Runs a get or a put on the leader's own row, without a prepare and without a view. A row that has
 * one value is not even decoded. For anything unusual, the command needs its plan.
 *
 * `tryDirectPut` and `runPlain` serve the first command of a request (`linearizable.ts`).
 * `plainGet` and `plainPut` also serve its later commands (`later-commands.ts`).
 */
import type { Instant } from "../base/instant.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import { nextTime } from "../model/causality/register.ts";
import { onlyValueOf } from "../model/causality/simple-overwrite.ts";
import { hasMarker } from "../model/crdt/data-type.ts";
import type { WrittenRows } from "../protocol/messages.ts";
import type { CoreReceipt, Outcome } from "../protocol/outcomes.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import { OverwriteChange, type RowChange } from "../protocol/row-change.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { RowId } from "../quorum/env.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import type { PlanEnv } from "../plans/env.ts";
import { loadRow, nextDotOf } from "../plans/local-rows.ts";
import { entryBytesMax } from "../plans/draft.ts";
import { createVersion, encodedPutOutcome, storeVersion } from "../plans/plain-put.ts";
import { type Commit, type PlannedWrite, planTimeOf, writeTimeOf } from "../plans/plan.ts";
import { storedOutcome, valueDelta } from "../plans/value-plan.ts";
import { onlyValueOutcome, valueOutcome } from "../quorum/reads/read-outcomes.ts";
import { DirectWrite, mayBeDirect } from "./direct-commits.ts";
import { isExpired } from "./expired-keys.ts";
import { receiptOf } from "./proposal.ts";
import type { LinearizableEnv } from "./staged-commits.ts";
import type { Term } from "./term.ts";

/** The operation of a direct put, which is finished once its row is durable. */
interface DirectPut extends PlannedWrite {
  readonly env: LinearizableEnv;
  readonly hasResponded: boolean;
  finish(now: Instant, outcome: Outcome): void;
}

/** Stores a plain put at once and without its plan, if it can be the next direct commit. */
export function tryDirectPut(now: Instant, put: DirectPut): boolean {
  const { env, admitted } = put;
  const { request, rowId } = admitted;
  const term = request.operation === "put" ? env.logs.termOf(rowId.partition) : undefined;
  if (term?.acceptsDirect(now) !== true || !mayBeDirect(request.call)) return false;
  if (request.later.length > 0 || !needsNoChecks(env, admitted)) return false;
  if (env.turns.find(now, admitted, rowId.key) !== undefined) return false;
  // Rule X2: The intent of a held scope was planned from the row as it is.
  if (term.holds.ofKey(env.layout().partitioner, rowId.key) !== undefined) return false;
  const write = new DirectWrite(env.logs.direct, [rowId], (at) => {
    if (put.hasResponded) return;
    put.finish(
      at,
      encodedPutOutcome(env, request, (rows as WrittenRows).delta, receiptOf(put, token, 1, 1)),
    );
  });
  const version = createVersion(env, request, rowId);
  const rows = version && storeVersion(env, rowId, version, write);
  // After a rejection by a full disk, the plan finds out why the put must fail.
  if (typeof rows !== "object" || env.localReplica.wasRejected) return false;
  const token = term.takeDirectToken();
  env.logs.direct.onStored(write);
  return true;
}

/** Whether the request should try `runPlain` in place of its prepare and its plan. */
export function mayRunPlain({ env, admitted }: PlannedWrite, term: Term): boolean {
  const { request, rowId } = admitted;
  // Rule L18: A put must not starve a plan that waits for a range without pending changes.
  const isPut = request.operation === "put" && !term.hasWaiters;
  return (request.operation === "get" || isPut) && hasCurrentRows(env, term, rowId.partition);
}

/** Returns what the plan would return, or undefined if the request needs its plan. */
export function runPlain(now: Instant, write: PlannedWrite): Commit | Outcome | undefined {
  const { env, admitted } = write;
  const { request } = admitted;
  if (request.operation === "get") {
    return plainGet(now, env, admitted, request, receiptOf(write, 0, -1, 1));
  }
  // The plan of a resent put may have to refuse it for lack of space.
  if (request.call?.isResent === true) return undefined;
  const change = plainPut(now, env, admitted, request);
  if (change === undefined) return undefined;
  const onQuorum = (receipt: CoreReceipt): Outcome =>
    plainPutOutcome(env, request, change, receipt);
  return { kind: "commit", changes: [change], onQuorum };
}

/** Whether the leader's rows of the partition need no prepare, as long as they are readable. */
export function hasCurrentRows(env: PlanEnv, term: Term, partition: number): boolean {
  // Rule L14: Without an agreement, the leader may have missed entries of any key.
  return term.agreement.isReached() && !env.isRefilling(partition);
}

/** Returns undefined if the get needs its plan. `receipt` must count one sibling. */
export function plainGet(
  now: Instant,
  env: PlanEnv,
  admitted: AdmittedRequest,
  get: ClientRequest,
  receipt: CoreReceipt,
): Outcome | undefined {
  const { key } = get;
  const { partition } = admitted.rowId;
  // Rule L17: The get must see the pending changes of its key, and then wait for them.
  if (env.pending.has(key) || env.openKeys.has(key)) return undefined;
  const bytes = env.localReplica.recordBytes(partition, key);
  if (bytes === DAMAGED) return undefined;
  const only = bytes && onlyValueOf(bytes, env.wall.ms);
  if (only !== undefined) return onlyValueOutcome(env, get, bytes!, only, receipt);
  const record = bytes === undefined ? EMPTY_RECORD : decodeRecord(bytes);
  if (record === undefined || !isPlainRecord(now, env, { partition, key }, record)) {
    return undefined;
  }
  const { rules } = admitted;
  return valueOutcome(env, { request: get, rules }, record, receipt, planTimeOf(env, admitted));
}

/** Returns undefined if the put needs its plan. */
export function plainPut(
  now: Instant,
  env: PlanEnv,
  admitted: AdmittedRequest,
  put: ClientRequest,
): RowChange | undefined {
  const { key, value, ttlMs } = put;
  const rowId = { partition: admitted.rowId.partition, key };
  // An open write of the key may hold it, or may have arrived earlier.
  if (env.openKeys.has(key) || env.pending.hasChunks(key)) return undefined;
  if (env.turns.find(now, admitted, key) !== undefined) return undefined;
  if (env.layout().catalogue.uniqueIndexesOf(key) !== undefined) return undefined;
  const wallMs = writeTimeOf(env, admitted);
  const last = env.pending.changesOf(key).at(-1);
  // Rule L17: The put replaces the last pending change, whose dot it must not use again.
  if (last === undefined || last.overwrite !== undefined) {
    const next = env.localReplica.planOverwrite(rowId, { value, ttlMs, wallMs }, last?.overwrite);
    if (next !== undefined && next.replacedExpiryMs > env.wall.ms) {
      return new OverwriteChange(key, next);
    }
  }
  const row = loadRow(env, rowId.partition, key);
  if (row === DAMAGED || !isPlainRecord(now, env, rowId, row.record)) return undefined;
  const { record } = row;
  const dot = nextDotOf(env, key, row, record.context);
  if ("kind" in dot) return undefined;
  const delta = valueDelta(put, wallMs, record, record.context, dot, nextTime(record, wallMs));
  return { key, delta, isMinted: true };
}

export function plainPutOutcome(
  env: PlanEnv,
  put: ClientRequest,
  change: RowChange,
  receipt: CoreReceipt,
): Outcome {
  return change.overwrite === undefined
    ? storedOutcome(env, put, change.delta, receipt)
    : encodedPutOutcome(env, put, change.overwrite.record, receipt);
}

/** Whether the plan of a put would check nothing, and has no open write of its key to follow. */
function needsNoChecks(env: PlanEnv, { rowId, bytes }: AdmittedRequest): boolean {
  const { partition, key } = rowId;
  if (env.openKeys.has(key) || env.isRefilling(partition)) return false;
  if (2 * bytes > entryBytesMax(env) || env.sizeLimits.of(key) !== undefined) return false;
  return !env.journals.covers(key) && env.layout().catalogue.uniqueIndexesOf(key) === undefined;
}

function isPlainRecord(
  now: Instant,
  env: PlanEnv,
  { partition, key }: RowId,
  record: CausalRecord,
): boolean {
  // Rule L19: An expired key must be deleted through the log first.
  if (isExpired(record, env.wall.ms)) return false;
  // The row of a large collection is only its header.
  return !hasMarker(record) && !env.collections.hasChunks(now, partition, key);
}
