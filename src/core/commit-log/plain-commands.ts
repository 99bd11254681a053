/**
 * Runs a get or a put on the leader's own row, without a prepare and without a view. A row that has
 * one value is not even decoded. For anything unusual, the command needs its plan.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { Instant } from "../base/instant.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import { isDead, nextTime } from "../model/causality/register.ts";
import { sealContext } from "../model/causality/sealed-context.ts";
import { identityOf, onlyValueOf } from "../model/causality/simple-overwrite.ts";
import { hasMarker } from "../model/crdt/data-type.ts";
import { versionOfDot } from "../model/crdt/key-version.ts";
import type { CoreReceipt, Outcome } from "../protocol/outcomes.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import { OverwriteChange, type RowChange } from "../protocol/row-change.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { RowId } from "../quorum/env.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import type { PlanEnv } from "../plans/env.ts";
import { loadRow, nextDotOf } from "../plans/local-rows.ts";
import { planTimeOf, writeTimeOf } from "../plans/plan.ts";
import { storedOutcome, valueDelta } from "../plans/value-plan.ts";
import { onlyValueOutcome, valueOutcome } from "../quorum/reads/read-outcomes.ts";
import type { Term } from "./term.ts";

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
  if (put.ignoresContext) return { kind: "stored", context: EMPTY_BYTES, receipt };
  if (change.overwrite === undefined) return storedOutcome(env, put, change.delta, receipt);
  const { dot, context: entries } = identityOf(change.overwrite.record);
  const context = sealContext(env.secret, put.key, entries);
  return { kind: "stored", context, receipt, version: versionOfDot(dot) };
}

export function isExpired(record: CausalRecord, wallMs: number): boolean {
  return !record.isTombstone && isDead(record, wallMs);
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
