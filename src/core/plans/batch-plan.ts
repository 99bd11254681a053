/**
 * The plan of an atomic batch (`protocol/atomic-batch.ts`). It compares the versions of the checked
 * keys and ranges, runs the items, and commits their changes as one write.
 *
 *     prepare the keys and ranges ──▶ check ──all hold──▶ run the items ──▶ commit
 *                                       └─▶ CONFLICT, with the versions and values that it found
 *
 * The checks and the local commit happen in one step, so the batches of one coordinator are serial
 * without a lock. A transaction gets a turn after a conflict (`turns.ts`), so that none starves.
 *
 * Mutations run on views of their keys. A put or delete replaces the same versions as it would
 * alone (`value-plan.ts`), except that a put without a context replaces all values of a key that
 * the batch has checked.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { Instant } from "../base/instant.ts";
import type { Steps } from "../base/steps.ts";
import type { CommandCall } from "../commands/command.ts";
import { type HybridTime, laterTime, TIME_ZERO } from "../model/causality/hybrid-time.ts";
import { recordBytes } from "../model/causality/record-codec.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import { nextTime, siblingsOf } from "../model/causality/register.ts";
import { sealContext } from "../model/causality/sealed-context.ts";
import { clientContextOf } from "../model/crdt/client-context.ts";
import {
  ABSENT_VERSION,
  addVersions,
  isSameVersion,
  type KeyVersion,
  valueVersionOf,
  versionOfDots,
} from "../model/crdt/key-version.ts";
import type { KeyView } from "../model/crdt/key-view.ts";
import type { Key } from "../model/keys/key.ts";
import {
  type AtomicItemResult,
  type AtomicCheck,
  encodeAtomicResults,
  encodeConflict,
  encodePreviewResult,
  type FailedCheck,
} from "../protocol/atomic-batch.ts";
import { type CoreReceipt, type Failed, failed, type Outcome } from "../protocol/outcomes.ts";
import type { RowChange } from "../protocol/row-change.ts";
import { DAMAGED } from "../storage/engine.ts";
import { naming, openBatch, type OpenedBatch, type OpenedItem } from "./batch-rules.ts";
import { COMMIT_ROWS_MAX, commitTooLarge, Draft, type DraftKey } from "./draft.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import { IndexChecks } from "./index-checks.ts";
import { damagedRow } from "./local-rows.ts";
import { expiredMeanwhile } from "./command-plan.ts";
import { type AdmittedRequest, emptyReceipt } from "../quorum/operation.ts";
import {
  type Commit,
  type Plan,
  mustSeeEarlierWrites,
  type PlannedWrite,
  planTimeOf,
  writeTimeOf,
} from "./plan.ts";
import type { DeclaredRange } from "./prepared-range.ts";
import { NO_READS, type Reads } from "./prepare.ts";
import type { PreparedRow } from "./prepared-key.ts";
import { commandRunOf, runOnView } from "../quorum/reads/read-outcomes.ts";
import { STILL_WAITING, TurnWait } from "./turns.ts";
import {
  clearsChunks,
  isOverwrite,
  isPutOnExpired,
  putDeltaOf,
  tombstoneOf,
} from "./value-plan.ts";
import type { PlanEnv } from "./env.ts";

/** A batch whose checks hold, and the views on which they have run. */
interface CheckedBatch {
  readonly draft: Draft;
  readonly views: ReadonlyMap<Key, DraftKey>;
  readonly onViews: readonly OpenedItem[];
}

const EMPTY_BATCH: OpenedBatch = { checks: [], items: [] };

export class BatchPlan implements Plan {
  readonly #batch: OpenedBatch;
  readonly #invalid: Failed | undefined;
  readonly #ranges: readonly DeclaredRange[];
  readonly #indexChecks: IndexChecks | undefined;
  readonly #checkedKeys: ReadonlySet<Key>;
  /** All keys that the batch reads or writes, without the prefixes of its ranges. */
  readonly #keys: readonly Key[];
  readonly #writes: readonly Key[];
  readonly #turn: TurnWait | undefined;

  constructor(env: PlanEnv, admitted: AdmittedRequest) {
    const batch = openBatch(env, admitted);
    this.#invalid = "kind" in batch ? batch : undefined;
    this.#batch = "kind" in batch ? EMPTY_BATCH : batch;
    const { checks, items, preview, turn, claim, claimed } = this.#batch;
    const itemKeys = new Set(items.map(({ key }) => key));
    this.#ranges = checks.filter(isRangeCheck);
    const ofIndexes = checks.filter(({ index }) => index !== undefined);
    this.#indexChecks = ofIndexes.length > 0 ? new IndexChecks(ofIndexes) : undefined;
    this.#checkedKeys = new Set(checks.filter(isKeyCheck).map(({ key }) => key));
    this.#keys = [
      ...new Set([...itemKeys, ...this.#checkedKeys, ...(preview ? [preview.key] : [])]),
    ];
    this.#writes = claimed ?? (preview === undefined ? [...itemKeys] : []);
    this.#turn = turn && new TurnWait(env, turn, claim);
  }

  /** The validated batch, which is empty if the request is invalid, and all keys that it uses. */
  opened(): { readonly batch: OpenedBatch; readonly keys: readonly Key[] } {
    return { batch: this.#batch, keys: this.#keys };
  }

  reads(_now: Instant, write: PlannedWrite): Reads {
    const { checks, items, preview } = this.#batch;
    const used = this.#usedKeys(write);
    if ("kind" in used) return NO_READS;
    if (checks.length > 0 || preview !== undefined) {
      const entries = this.#indexChecks?.lookups ?? [];
      return { keys: used, ranges: this.#ranges, entries, needsQuorum: true };
    }
    const keys = new Set<Key>();
    let needsQuorum = mustSeeEarlierWrites(write.admitted);
    for (const item of items) {
      const row = write.keys.row(item.key);
      const isRequired =
        this.#runsOnView(write, item) ||
        (row !== DAMAGED && isPutOnExpired(write, item, row.record));
      needsQuorum ||= isRequired;
      if (isRequired || row === DAMAGED || isOverwrite(write.admitted.rules, item)) {
        keys.add(item.key);
      }
    }
    return { keys: [...keys], needsQuorum };
  }

  writes(): readonly Key[] {
    return this.#writes;
  }

  run(now: Instant, write: PlannedWrite): Commit | Outcome | undefined {
    const checked = this.#runChecks(now, write);
    if (checked === undefined || "kind" in checked) return checked;
    return write.keys.inSteps(now, () => this.#apply(now, write, checked));
  }

  /** Returns the failure with which `run` would end before its items, if there is one. */
  precheck(now: Instant, write: PlannedWrite): Failed | undefined {
    const checked = this.#runChecks(now, write);
    return checked !== undefined && "kind" in checked ? checked : undefined;
  }

  /** Returns undefined while the batch waits for its turn. */
  #runChecks(now: Instant, write: PlannedWrite): CheckedBatch | Failed | undefined {
    const { env, admitted } = write;
    const used = this.#invalid ?? this.#usedKeys(write);
    if ("kind" in used) return used;
    if (!admitted.replicas.includes(env.self)) return failed("NOT_OWNER", "the keys have moved");
    const { items, preview } = this.#batch;
    const onViews = items.filter((item) => preview !== undefined || this.#runsOnView(write, item));
    const draft = new Draft(write, planTimeOf(env, admitted), this.#commitTime(write));
    const views = new Map<Key, DraftKey>();
    for (const key of [...this.#checkedKeys, ...onViews.map((item) => item.key), preview?.key]) {
      if (key === undefined || views.has(key)) continue;
      // Prepare has waited for the indexes of all these keys.
      const opened = draft.open(now, key)!;
      if ("kind" in opened) return this.#naming(key, opened);
      views.set(key, opened);
    }
    const conflict = this.check(write, views);
    if (this.#batch.step !== undefined) {
      if (conflict === undefined && env.turns.refuses(now, admitted, this.#writes)) {
        return STILL_WAITING;
      }
    } else if (
      this.#turn !== undefined &&
      (conflict === undefined || conflict.code === "CONFLICT")
    ) {
      const answer = this.#turn.ask(now, write, this.#writes, conflict ? this.#batch.checks : []);
      if (answer !== "go") return answer;
    }
    return conflict ?? { draft, views, onViews };
  }

  *#apply(
    now: Instant,
    write: PlannedWrite,
    { draft, views, onViews }: CheckedBatch,
  ): Steps<Commit | Outcome> {
    const { env, admitted } = write;
    const { preview } = this.#batch;
    const existed = new Map<OpenedItem, boolean>();
    let writtenBytes = 0;
    for (const item of onViews) {
      const opened = views.get(item.key)!;
      existed.set(item, item.operation === "delete" && opened.view.dataType !== undefined);
      const run = commandRunOf(env, admitted, item.key, item.call, COMMIT_ROWS_MAX);
      const before = opened.view.writtenBytes;
      // The reply of an item is not returned, so its size does not matter.
      const failure = yield* run.inSteps(opened.view);
      if (failure) return this.#naming(item.key, failed(failure.code, failure.message));
      // Items such as `APPEND` can compute far more bytes than the batch has.
      writtenBytes += opened.view.writtenBytes - before;
      if (!run.isDone || writtenBytes > env.config.recordBytesMax) return commitTooLarge(env);
    }
    if (preview === undefined) return yield* this.#commit(write, draft, views, existed);
    env.sizeLimits.onUse(now, preview.key);
    return previewOutcome(write, views.get(preview.key)!, preview.query);
  }

  onCommitted(now: Instant): void {
    this.#turn?.end(now);
  }

  end(now: Instant): void {
    this.#turn?.end(now);
  }

  /** Returns a failure unless all checks hold. */
  check(write: PlannedWrite, views: ReadonlyMap<Key, DraftKey>): Failed | undefined {
    const { checks, claim } = this.#batch;
    const failedChecks: FailedCheck[] = [];
    let bytesLeft = write.env.config.valueBytesMax;
    for (const [index, check] of checks.entries()) {
      const view = isKeyCheck(check) ? views.get(check.key)!.view : undefined;
      const version = isRangeCheck(check)
        ? rangeVersionOf(write, check)
        : (view?.storedVersion ?? this.#indexChecks!.versionOf(write, check));
      if ("kind" in version) return version;
      if (isSameVersion(version, check.version) && claim === undefined) continue;
      const values = view && bytesLeft >= 0 ? plainValuesOf(view) : undefined;
      for (const value of values ?? []) bytesLeft -= value.length + 1;
      failedChecks.push({ index, version, values: bytesLeft >= 0 ? values : undefined });
    }
    return failedChecks.length === 0 ? undefined : conflictOf(checks, failedChecks);
  }

  /** `existed` has the items that have run on `views`. */
  *#commit(
    write: PlannedWrite,
    draft: Draft,
    views: ReadonlyMap<Key, DraftKey>,
    existed: ReadonlyMap<OpenedItem, boolean>,
  ): Steps<Commit | Outcome> {
    const { env, admitted } = write;
    const mutated = [...new Set([...existed.keys()].map(({ key }) => views.get(key)!))];
    const changes = yield* draft.allChanges(mutated);
    if (mutated.some((opened) => draft.isExpiring(opened))) return expiredMeanwhile(env);
    if ("kind" in changes) return changes;
    const deltas = new Map(changes.map(({ key, delta }) => [key, delta]));
    const writtenResults = new Map(
      mutated.map((opened) => [opened.key, viewResultOf(env, opened, deltas.get(opened.key))]),
    );
    const results: AtomicItemResult[] = [];
    for (const item of this.#batch.items) {
      if (existed.has(item)) {
        results.push({ ...writtenResults.get(item.key)!, existed: existed.get(item)! });
        continue;
      }
      const planned = planValue(write, item, draft.time);
      if ("kind" in planned) return this.#naming(item.key, planned);
      if (planned.change.delta.context.length > 0) changes.push(planned.change);
      results.push(planned.result);
    }
    const resultOf = (receipt: CoreReceipt): Outcome => batchOutcome(results, receipt);
    if (changes.length === 0) return resultOf(emptyReceipt(env, admitted));
    return { kind: "commit", changes, keys: this.#writes, onQuorum: resultOf };
  }

  #runsOnView(write: PlannedWrite, item: OpenedItem): boolean {
    const { operation, key, context } = item;
    if (context === undefined && (operation !== "put" || this.#checkedKeys.has(key))) return true;
    const row = write.keys.row(key);
    return row !== DAMAGED && clearsChunks(write, item, row.record);
  }

  /** With one time for all values, concurrent batches are in the same order in every key. */
  #commitTime({ env, admitted, keys }: PlannedWrite): HybridTime {
    let time = TIME_ZERO;
    for (const key of this.#writes) {
      const row = keys.row(key);
      if (row !== DAMAGED) time = laterTime(time, nextTime(row.record, writeTimeOf(env, admitted)));
    }
    return time;
  }

  /** Returns the keys of the batch, and the candidates of its index checks. */
  #usedKeys(write: PlannedWrite): readonly Key[] | Failed {
    const candidates = this.#indexChecks?.findCandidates(write);
    if (candidates !== undefined && "kind" in candidates) return candidates;
    const used = candidates ? [...new Set([...this.#keys, ...candidates])] : this.#keys;
    return this.#checkRowBytes(write, used) ?? used;
  }

  /** The coordinator and every replica load the rows of a batch in one step. */
  #checkRowBytes({ env, keys }: PlannedWrite, used: readonly Key[]): Failed | undefined {
    if (used.length < 2) return undefined;
    const { recordBytesMax } = env.config;
    let bytes = 0;
    for (const key of used) {
      const row = keys.row(key);
      if (row === DAMAGED || (bytes += recordBytes(row.record)) <= recordBytesMax) continue;
      const detail =
        `the keys of the atomic batch already hold at least ${bytes} bytes, but ` +
        `request.recordBytesMax is ${recordBytesMax}; use smaller batches or single writes`;
      return failed("VALUE_TOO_LARGE", detail, { needed: recordBytesMax, got: bytes });
    }
    return undefined;
  }

  #naming(key: Key, failure: Failed): Failed {
    return this.#keys.length > 1 ? naming(key, failure) : failure;
  }
}

export function batchOutcome(results: readonly AtomicItemResult[], receipt: CoreReceipt): Outcome {
  return { kind: "result", result: encodeAtomicResults(results), context: EMPTY_BYTES, receipt };
}

export function conflictOf(
  checks: readonly AtomicCheck[],
  failedChecks: readonly FailedCheck[],
): Failed {
  const { index } = failedChecks[0]!;
  const check = checks[index]!;
  const subject = isKeyCheck(check) ? "key" : "range";
  const which = checks.length === 1 ? "" : ` of check ${index}`;
  const mustBeAbsent = isKeyCheck(check) && isSameVersion(check.version, ABSENT_VERSION);
  const problem = mustBeAbsent ? "already exists" : "does not have the expected version";
  const detail = `the ${subject}${which} ${problem}; nothing was written`;
  return failed("CONFLICT", detail, { context: encodeConflict(failedChecks) });
}

export function isKeyCheck({ bounds, index }: AtomicCheck): boolean {
  return bounds === undefined && index === undefined;
}

function isRangeCheck(check: AtomicCheck): check is AtomicCheck & DeclaredRange {
  return check.bounds !== undefined;
}

function rangeVersionOf(
  { env, admitted, keys }: PlannedWrite,
  range: DeclaredRange,
): KeyVersion | Failed {
  const records = keys.ranges.repaired(range).records();
  if ("kind" in records) return records;
  const wallMs = planTimeOf(env, admitted);
  let version = ABSENT_VERSION;
  for (const record of records.values()) {
    // A range does not return collections, so its version must not depend on them.
    if (siblingsOf(record, wallMs).length === 0) continue;
    version = addVersions(version, valueVersionOf(record, wallMs));
  }
  return version;
}

/** Returns the values that a get would return, or undefined for a collection. */
function plainValuesOf(view: KeyView): Uint8Array[] | undefined {
  if (view.dataType !== undefined && view.dataType !== "text") return undefined;
  return view
    .siblings()
    .slice(0, 1)
    .map(({ value }) => value);
}

function previewOutcome(
  { env, admitted }: PlannedWrite,
  { key, view }: DraftKey,
  query: CommandCall,
): Outcome {
  const receipt = emptyReceipt(env, admitted);
  const run = commandRunOf(env, admitted, key, query);
  const failure = runOnView(env, run, view);
  if (failure !== undefined) return failure;
  const result = encodePreviewResult(query, { version: view.storedVersion, reply: run.reply });
  return { kind: "result", result, context: EMPTY_BYTES, receipt };
}

function viewResultOf(
  { secret }: CoordinatorEnv,
  { key, view }: DraftKey,
  delta: CausalRecord | undefined,
): Omit<AtomicItemResult, "existed"> {
  const header = delta === undefined ? view.stored.header : view.stored.header.join(delta);
  const context = sealContext(secret, key, clientContextOf(header));
  if (view.dataType === undefined) return { context, version: ABSENT_VERSION };
  return {
    context,
    version: view.dataType === "text" ? valueVersionOf(header, view.wallMs) : undefined,
  };
}

/** Plans a put or delete that replaces only the versions of a causal context. */
function planValue(
  write: PlannedWrite,
  item: OpenedItem,
  time: HybridTime,
): { readonly change: RowChange; readonly result: AtomicItemResult } | Failed {
  const { env, keys } = write;
  const { key, operation, context } = item;
  const row: PreparedRow | typeof DAMAGED = keys.row(key);
  if (row === DAMAGED) return damagedRow(env);
  const { delta, existed } =
    operation === "put"
      ? { delta: putDeltaOf(write, item, row, time), existed: false }
      : tombstoneOf(row.record, context!, env.wall.ms);
  if ("kind" in delta) return delta;
  const version = versionOfDots(delta);
  return {
    change: { key, delta, isMinted: operation === "put" },
    result: { existed, context: sealContext(env.secret, key, delta.context), version },
  };
}
