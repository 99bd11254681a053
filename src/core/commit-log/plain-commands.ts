/**
 * Runs a get, a put or an atomic batch of puts on the leader's own rows, without a prepare and
 * without a view. A row that has one value is not even decoded. For anything unusual, the command
 * needs its plan.
 *
 * `tryDirectPut` and `runPlain` serve the first command of a request (`linearizable.ts`).
 * `plainGet` and `plainPut` also serve its later commands (`later-commands.ts`).
 */
import type { Instant } from "../base/instant.ts";
import { REPLACE } from "../commands/keys.ts";
import { commandOf } from "../commands/table.ts";
import { TTL_MS_MAX } from "../model/buckets/catalogue.ts";
import { decodeRecord, recordBytes } from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import { isValue, nextTime } from "../model/causality/register.ts";
import { sealContext } from "../model/causality/sealed-context.ts";
import { identityOf, onlyValueOf } from "../model/causality/simple-overwrite.ts";
import { hasMarker } from "../model/crdt/data-type.ts";
import {
  isSameVersion,
  type KeyVersion,
  versionOfDot,
  versionOfDots,
} from "../model/crdt/key-version.ts";
import type { Key } from "../model/keys/key.ts";
import { type AtomicItemResult, batchKeysOf } from "../protocol/atomic-batch.ts";
import type { WrittenRows } from "../protocol/messages.ts";
import type { CoreReceipt, Outcome } from "../protocol/outcomes.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import { OverwriteChange, type RowChange } from "../protocol/row-change.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { RowId } from "../quorum/env.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import { batchOutcome, BatchPlan, isKeyCheck } from "../plans/batch-plan.ts";
import type { OpenedItem } from "../plans/batch-rules.ts";
import type { PlanEnv } from "../plans/env.ts";
import { loadRow, nextDotOf } from "../plans/local-rows.ts";
import { entryBytesMax } from "../plans/draft.ts";
import {
  createVersion,
  encodedPutOutcome,
  encodedPutResult,
  storeVersion,
} from "../plans/plain-put.ts";
import {
  type Commit,
  type Plan,
  type PlannedWrite,
  planTimeOf,
  writeTimeOf,
} from "../plans/plan.ts";
import { type Put, storedOutcome, valueDelta } from "../plans/value-plan.ts";
import { onlyValueOutcome, valueOutcome } from "../quorum/reads/read-outcomes.ts";
import { DirectWrite, mayBeDirect } from "./direct-commits.ts";
import { isExpired } from "./expired-keys.ts";
import { receiptOf } from "./proposal.ts";
import type { LinearizableEnv } from "./staged-commits.ts";
import type { Term } from "./term.ts";

interface PlainWrite extends PlannedWrite {
  readonly plan: Plan;
}

interface BatchCommit extends Commit {
  onQuorum(receipt: CoreReceipt): Outcome;
}

/** The operation of a direct put, which is finished once its row is durable. */
interface DirectPut extends PlainWrite {
  readonly env: LinearizableEnv;
  readonly hasResponded: boolean;
  finish(now: Instant, outcome: Outcome): void;
}

/**
 * Stores a plain put at once and without its plan, if it can be the next direct commit. The put may
 * be the only item of a batch.
 */
export function tryDirectPut(now: Instant, put: DirectPut): boolean {
  const { env, admitted } = put;
  const { request, rowId } = admitted;
  const term = writesOnlyOwnKey(request) ? env.logs.termOf(rowId.partition) : undefined;
  if (term?.acceptsDirect(now) !== true || !mayBeDirect(request.call)) return false;
  if (request.later.length > 0 || !needsNoChecks(env, admitted)) return false;
  if (env.turns.find(now, admitted, rowId.key) !== undefined) return false;
  // Rule X2: The intent of a held scope was planned from the row as it is.
  if (term.holds.ofKey(env.layout().partitioner, rowId.key) !== undefined) return false;
  const batch = plainBatch(now, put);
  const write = new DirectWrite(env.logs.direct, [rowId], (at) => {
    if (put.hasResponded) return;
    const [receipt, { delta }] = [receiptOf(put, token, 1, 1), rows as WrittenRows];
    put.finish(at, batch?.onQuorum(receipt) ?? encodedPutOutcome(env, request, delta, receipt));
  });
  const version =
    request.operation === "put"
      ? createVersion(env, request, rowId)
      : (batch?.changes[0]!.overwrite ?? batch?.changes);
  const rows = version && storeVersion(env, rowId, version, write);
  // After a rejection by a full disk, the plan finds out why the put must fail.
  if (typeof rows !== "object" || env.localReplica.wasRejected) return false;
  const token = term.takeDirectToken();
  env.logs.direct.onStored(write);
  return true;
}

function writesOnlyOwnKey({ operation, key, body }: ClientRequest): boolean {
  if (operation !== "batch") return operation === "put";
  return body.items.length === 1 && body.items[0]!.key === key;
}

/** Whether the request should try `runPlain` in place of its prepare and its plan. */
export function mayRunPlain({ env, admitted }: PlannedWrite, term: Term): boolean {
  const { operation } = admitted.request;
  // Rule L18: A write must not starve a plan that waits for a range without pending changes.
  const isWrite = (operation === "put" || operation === "batch") && !term.hasWaiters;
  return (operation === "get" || isWrite) && hasCurrentRows(env, term, admitted.rowId.partition);
}

/** Returns what the plan would return, or undefined if the request needs its plan. */
export function runPlain(now: Instant, write: PlainWrite): Commit | Outcome | undefined {
  const { env, admitted } = write;
  const { request } = admitted;
  if (request.operation === "get") {
    return plainGet(now, env, admitted, request, receiptOf(write, 0, -1, 1));
  }
  // The plan of a resent put may have to refuse it for lack of space.
  if (request.call?.isResent === true) return undefined;
  if (request.operation === "batch") return plainBatch(now, write);
  const change = plainPut(now, env, admitted, request);
  if (change === undefined) return undefined;
  const onQuorum = (receipt: CoreReceipt): Outcome =>
    plainPutOutcome(env, request, change, receipt);
  return { kind: "commit", changes: [change], onQuorum };
}

/** Whether a key that `runPlain` has read or written for the request has pending changes. */
export function hasPendingKey({ pending }: PlanEnv, request: ClientRequest): boolean {
  if (request.operation !== "batch") return pending.has(request.key);
  // Rule L17: A check that has held only because of a pending change must be dropped with it.
  return batchKeysOf(request.body).some((key) => pending.has(key));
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
  put: Put,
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

/**
 * Returns the commit of a batch whose checks hold, and whose items only replace plain values.
 * Returns undefined if the batch needs its plan, which also reports every failure.
 */
function plainBatch(now: Instant, { env, admitted, plan }: PlainWrite): BatchCommit | undefined {
  // A step of a transaction across partitions, or a write to a unique index, has another plan.
  if (!(plan instanceof BatchPlan)) return undefined;
  const { batch, keys } = plan.opened();
  const { checks, items, turn } = batch;
  const written = plan.writes();
  // A preview writes no key, and several items of one key must see each other's changes.
  if (items.length === 0 || written.length < items.length) return undefined;
  // The plan works in slices, and knows the exact limits of a commit.
  if (items.length > env.collections.sliceRows || isLarge(env, admitted)) return undefined;
  // The first run of a transaction must not overtake those that wait for their turns.
  if (turn?.isRerun === false && env.turns.queuesOf(written).length > 0) return undefined;
  const puts = items.map((item) => putOf(env, item));
  if (!puts.every((put) => put !== undefined) || !checks.every(isKeyCheck)) return undefined;
  const versions = new Map<Key, KeyVersion>();
  let bytes = 0;
  for (const key of keys) {
    const row = plainRowOf(now, env, { partition: admitted.rowId.partition, key });
    if (row === undefined || (bytes += row.bytes) > env.config.recordBytesMax) return undefined;
    versions.set(key, row.version);
  }
  if (!checks.every(({ key, version }) => isSameVersion(versions.get(key)!, version))) {
    return undefined;
  }
  const changes = puts.map((put) => plainPut(now, env, admitted, put));
  if (!changes.every((change) => change !== undefined)) return undefined;
  const results = changes.map((change) => itemResultOf(env, change));
  return { kind: "commit", changes, onQuorum: (receipt) => batchOutcome(results, receipt) };
}

/** Returns the put that has the same effect as the item. Admission has refused any context. */
function putOf(env: PlanEnv, { key, call }: OpenedItem): Put | undefined {
  if (commandOf(call) !== REPLACE) return undefined;
  const { value, ttlMs } = call.input as Parameters<typeof REPLACE.run>[1];
  if (ttlMs === Infinity) return { key, value, ttlMs: env.layout().catalogue.of(key)?.ttlMs ?? 0 };
  // The command keeps the expiry without a TTL, ends the key with 0, and refuses a fraction.
  const isUsual = Number.isInteger(ttlMs) && ttlMs! > 0 && ttlMs! <= TTL_MS_MAX;
  return isUsual ? { key, value, ttlMs: ttlMs! } : undefined;
}

/** Returns the version and the size of a key that is absent or has one live value. */
function plainRowOf(
  now: Instant,
  env: PlanEnv,
  rowId: RowId,
): { readonly version: KeyVersion; readonly bytes: number } | undefined {
  const { partition, key } = rowId;
  // An open write may hold the key, even against a batch that only checks it.
  if (env.openKeys.has(key)) return undefined;
  const last = env.pending.changesOf(key).at(-1);
  // Rule L17: A check must see the pending changes of its key.
  const bytes = last ? last.overwrite?.record : env.localReplica.recordBytes(partition, key);
  if (typeof bytes === "object" && onlyValueOf(bytes, env.wall.ms) !== undefined) {
    return { version: versionOfDot(identityOf(bytes).dot), bytes: bytes.length };
  }
  const row = loadRow(env, partition, key);
  if (row === DAMAGED || !isPlainRecord(now, env, rowId, row.record)) return undefined;
  const { record } = row;
  const [dot, other] = record.dots;
  if (other !== undefined || (dot !== undefined && !isValue(dot, ""))) return undefined;
  return { version: versionOfDots(record), bytes: recordBytes(record) };
}

function itemResultOf(env: PlanEnv, change: RowChange): AtomicItemResult {
  const { key, overwrite } = change;
  if (overwrite !== undefined) return encodedPutResult(env, key, overwrite.record);
  const context = sealContext(env.secret, key, change.delta.context);
  return { existed: false, context, version: versionOfDots(change.delta) };
}

/** Whether the changes of the request may not fit into an entry. */
function isLarge(env: PlanEnv, { bytes }: AdmittedRequest): boolean {
  return 2 * bytes > entryBytesMax(env);
}

/** Whether the plan of a put would check nothing, and has no open write of its key to follow. */
function needsNoChecks(env: PlanEnv, admitted: AdmittedRequest): boolean {
  const { partition, key } = admitted.rowId;
  if (env.openKeys.has(key) || env.isRefilling(partition)) return false;
  if (isLarge(env, admitted) || env.sizeLimits.of(key) !== undefined) return false;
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
