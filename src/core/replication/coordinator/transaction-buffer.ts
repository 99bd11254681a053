/**
 * The state of one run of a transaction's program: the keys that it has read, and its uncommitted
 * writes. Each step is answered at once from the local rows plus these writes.
 *
 * A key in one row gets a private index. A large collection has an index already, which is too
 * expensive to copy. The run locks that index, applies its writes to it, and undoes them at its
 * end.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { recordBytes } from "../../model/causality/record-codec.ts";
import { EMPTY_RECORD } from "../../model/causality/record.ts";
import { isDead } from "../../model/causality/register.ts";
import { answerQuery } from "../../model/crdt/answer-query.ts";
import { Collection, HEADER_ROW } from "../../model/crdt/collection.ts";
import type { CrdtMutation } from "../../model/crdt/mutation.ts";
import { planMutation } from "../../model/crdt/plan-mutation.ts";
import { type CrdtQuery, decodeQuery } from "../../model/crdt/query.ts";
import { impliedSummary, type PartsAnswer } from "../../model/crdt/summary.ts";
import { rowKeyOf } from "../../model/ring/collection-row.ts";
import { type Key, kindOf } from "../../model/ring/key.ts";
import { slotOf } from "../../model/ring/slot.ts";
import { type Failed, failed, type Outcome } from "../../protocol/outcomes.ts";
import { type ClientRequest, isReadOnly } from "../../protocol/requests.ts";
import type { RowChange } from "../../protocol/row-change.ts";
import { abortsProgram } from "../../protocol/transaction.ts";
import { DAMAGED } from "../../storage/engine.ts";
import { hasPlainValue, modeMismatch } from "./cas.ts";
import { isLarge } from "./collection-routing.ts";
import { mutationOf, partsOutcome, rowChangeOf } from "./collection-write.ts";
import type { CoordinatorEnv, LocalCollection, LocalRow } from "./env.ts";
import { UNDECODABLE_QUERY, valueOutcome } from "./get.ts";
import { UNDECODABLE_MUTATION } from "./mutate.ts";
import { type AdmittedRequest, emptyReceipt } from "./operation.ts";
import { damagedRow, nextDotOf } from "./write.ts";

/** Every replica merges the rows of a transaction in one step. */
const ROWS_MAX = 8_192;
/**
 * The run always unlocks. After a pause, its lock must not expire before its deadline has fired.
 */
const LOCK_MARGIN_MS = 24 * 3_600_000;

/** The failure of every step after the run has become useless. The program then runs again. */
export const RUN_AGAIN: Failed = failed("CONFLICT", "the transaction has to run again");

interface BufferedRow {
  readonly key: Key;
  readonly stored: LocalRow;
  current: LocalRow;
  change: RowChange;
}

interface BufferedKey {
  readonly key: Key;
  readonly index: Collection;
  /** Set if the index is that of a large collection, with its rollback count at the first step. */
  readonly shared: { readonly collection: LocalCollection; readonly rollbacks: number } | undefined;
  readonly rows: Map<number, BufferedRow>;
}

export class TransactionBuffer {
  /** The keys that the run has used, and whether each is a large collection. */
  readonly used: Map<Key, boolean> = new Map();
  /** Why the run cannot commit. */
  failure: Failed | undefined = undefined;
  /**
   * The key whose index was not available, or whose row is damaged. A quorum read resolves both.
   */
  blockedKey: Key | undefined = undefined;
  readonly #env: CoordinatorEnv;
  readonly #admitted: AdmittedRequest;
  readonly #keys: Map<Key, BufferedKey> = new Map();
  /** The time of the first step. No key expires during a run. */
  #wallMs = 0;
  #changedRows = 0;
  #changedBytes = 0;
  #addedKeys = 0;
  #addedBytes = 0;
  #isReleased = false;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    this.#env = env;
    this.#admitted = admitted;
  }

  step(now: Instant, request: ClientRequest): Outcome {
    if (this.failure !== undefined) return this.failure;
    if (this.#wallMs === 0) this.#env.wall.observe((this.#wallMs = request.wallMs));
    const opened = this.#keys.get(request.key) ?? this.#open(now, request.key);
    const outcome = "kind" in opened ? opened : this.#run(now, opened, request);
    if (outcome.kind === "failed" && abortsProgram(outcome)) this.failure ??= outcome;
    return outcome;
  }

  /** Undoes the writes to the indexes of large collections, and unlocks them. */
  release(now: Instant): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    for (const { index, shared, rows } of this.#keys.values()) {
      if (shared === undefined) continue;
      const isUnchanged =
        this.failure === undefined && shared.collection.rollbacks === shared.rollbacks;
      for (const [number, { key, stored, current }] of rows) {
        if (current === stored) continue;
        const row = isUnchanged ? stored : this.#load(key);
        index.setRow(number, row === DAMAGED ? EMPTY_RECORD : row.record);
      }
      shared.collection.unlock(now);
    }
  }

  /** Whether the run's view has become invalid without a write: by expiry, or by a full disk. */
  get isStale(): boolean {
    const { lastReadingMs } = this.#env.wall;
    for (const { shared, rows } of this.#keys.values()) {
      if (shared !== undefined && shared.collection.rollbacks !== shared.rollbacks) return true;
      const { stored, current } = rows.get(HEADER_ROW)!;
      // Tombstone GC may already be deleting the parts that the write would keep alive.
      const isExpiring = current !== stored && isDead(stored.record, lastReadingMs);
      if (isExpiring && !isDead(stored.record, this.#wallMs)) return true;
    }
    return false;
  }

  /** The keys that the run has changed. */
  get writtenKeys(): readonly Key[] {
    return [...this.#keys.values()].filter(isWritten).map(({ key }) => key);
  }

  /** Returns one change for each written row. The header of a key follows its chunks. */
  changes(): readonly RowChange[] {
    return [...this.#keys.values()].filter(isWritten).flatMap(({ shared, rows }) => {
      const changes = new Map<Key, RowChange>();
      // The failed step of an earlier removal must reach every replica that stores this write.
      for (const change of shared?.collection.unconfirmed ?? []) changes.set(change.key, change);
      for (const { key, stored, current, change } of [...rows.values()].reverse()) {
        if (current !== stored) changes.set(key, combined(changes.get(key), change));
      }
      return [...changes.values()];
    });
  }

  #load(key: Key): LocalRow | typeof DAMAGED {
    return this.#env.localReplica.load(this.#admitted.rowId.partition, key);
  }

  #open(now: Instant, key: Key): BufferedKey | Failed {
    const env = this.#env;
    const { request, rowId, deadlineAt } = this.#admitted;
    const { partition } = rowId;
    if (kindOf(key) !== "plain" || slotOf(key) !== slotOf(rowId.key)) {
      return failed("INVALID_REQUEST", "a transaction can use only plain keys of one slot");
    }
    const hasCasValue = env.registers.hasValue(partition, key);
    const isCas = env.layout().catalogue.of(key)?.mode === "cas";
    if (isCas || (hasCasValue && !hasPlainValue(env, { partition, key }))) {
      return modeMismatch(request, "a value of a cas bucket");
    }
    let index = new Collection(env.collections.rowLimits);
    let shared: BufferedKey["shared"];
    const hasChunks = isLarge(now, env, { partition, key });
    if (hasChunks) {
      const collection = env.collections.use(now, partition, key);
      const free = collection.acquire(now, deadlineAt + LOCK_MARGIN_MS);
      if (free !== undefined) {
        [index, shared] = [free, { collection, rollbacks: collection.rollbacks }];
      }
    }
    this.used.set(key, hasChunks);
    const opened = { key, index, shared, rows: new Map<number, BufferedRow>() };
    const header = hasChunks && shared === undefined ? RUN_AGAIN : this.#row(opened, HEADER_ROW);
    if ("kind" in header) {
      shared?.collection.unlock(now);
      this.blockedKey = key;
      return header;
    }
    if (!hasChunks) index.setRow(HEADER_ROW, header.stored.record);
    this.#keys.set(key, opened);
    return opened;
  }

  #row({ key: owner, shared, rows }: BufferedKey, number: number): BufferedRow | Failed {
    const known = rows.get(number);
    if (known !== undefined) return known;
    const key = rowKeyOf(owner, number);
    const stored = this.#load(key);
    if (stored === DAMAGED || shared?.collection.verify(number) === false) {
      this.blockedKey = owner;
      return stored === DAMAGED ? damagedRow(this.#env) : RUN_AGAIN;
    }
    const change = { key, delta: EMPTY_RECORD, isMinted: false };
    const row = { key, stored, current: stored, change };
    rows.set(number, row);
    return row;
  }

  #run(now: Instant, opened: BufferedKey, request: ClientRequest): Outcome {
    const env = this.#env;
    const { operation, key, value } = request;
    const receipt = emptyReceipt(env, this.#admitted);
    if (operation !== "put" && operation !== "delete") env.sizeLimits.onUse(now, key);
    if (operation === "get") {
      return valueOutcome(env, request, opened.index.header, receipt, this.#wallMs);
    }
    const answer = isReadOnly(operation)
      ? this.#query(opened, decodeQuery(value))
      : (this.#checkQuota(opened, request) ?? this.#mutate(opened, mutationOf(request)));
    if ("kind" in answer) return answer;
    if (operation === "put") return { kind: "stored", context: EMPTY_BYTES, receipt };
    if (operation !== "delete") return partsOutcome(answer, receipt);
    const existed = (answer.summary ?? impliedSummary(answer.record)).dataType !== undefined;
    return { kind: "deleted", existed, context: EMPTY_BYTES, receipt };
  }

  /** The keys and bytes that earlier steps have added count toward the bucket's limit. */
  #checkQuota(opened: BufferedKey, request: ClientRequest): Failed | undefined {
    const limit = this.#env.sizeLimits.of(request.key);
    if (limit === undefined) return undefined;
    const { stored, current } = opened.rows.get(HEADER_ROW)!;
    const otherKeys = this.#addedKeys - keyCount(current) + keyCount(stored);
    return limit.check(request, this.#admitted.rowId.partition, otherKeys, this.#addedBytes);
  }

  #query({ index }: BufferedKey, query: CrdtQuery | undefined): PartsAnswer | Failed {
    if (query === undefined) return UNDECODABLE_QUERY;
    const answer = answerQuery(index, query, this.#wallMs);
    return "code" in answer ? failed(answer.code, answer.detail) : answer;
  }

  #mutate(opened: BufferedKey, mutation: CrdtMutation | undefined): PartsAnswer | Failed {
    if (mutation === undefined) return UNDECODABLE_MUTATION;
    const { dataType, steps } = mutation;
    if (steps.length === 0) return this.#query(opened, { dataType, paths: [] });
    let answer: PartsAnswer | undefined;
    for (let rest: CrdtMutation | undefined = mutation; rest !== undefined;) {
      const applied = this.#apply(opened, rest);
      // A removal that has begun cannot be undone on its own.
      if ("kind" in applied) return rest === mutation ? applied : (this.failure ??= applied);
      answer ??= applied.answer;
      rest = applied.rest;
      const excess = this.#checkSize();
      if (excess !== undefined) return (this.failure ??= excess);
    }
    return answer!;
  }

  /** Applies one plan, or nothing if any of its rows fails. */
  #apply(
    opened: BufferedKey,
    mutation: CrdtMutation,
  ): { answer: PartsAnswer | undefined; rest: CrdtMutation | undefined } | Failed {
    const env = this.#env;
    const wallMs = this.#wallMs;
    const { key, index, rows } = opened;
    const next = nextDotOf(env, key, rows.get(HEADER_ROW)!.current, undefined);
    if ("kind" in next) return next;
    const author = { ...next, wallMs, defaultTtlMs: env.layout().catalogue.of(key)?.ttlMs };
    const plan = planMutation(index, mutation, author);
    if ("code" in plan) return failed(plan.code, plan.detail);
    const planned: [number, BufferedRow, RowChange][] = [];
    for (const { row: number, steps } of plan.changes) {
      const row = this.#row(opened, number);
      if ("kind" in row) return row;
      const dot = number === HEADER_ROW ? next : undefined;
      const change = rowChangeOf(env, row.key, row.current, steps, wallMs, dot);
      if ("kind" in change) return change;
      if (change.delta.context.length > 0) planned.push([number, row, change]);
    }
    for (const [number, row, change] of planned) {
      if (row.current === row.stored) this.#changedRows++;
      this.#changedBytes += row.key.length + recordBytes(change.delta);
      const before = row.current;
      row.current = { ...before, record: before.record.join(change.delta) };
      if (env.sizeLimits.of(key) !== undefined) {
        this.#addedBytes += recordBytes(row.current.record) - recordBytes(before.record);
        if (number === HEADER_ROW) this.#addedKeys += keyCount(row.current) - keyCount(before);
      }
      row.change = combined(row.change, change);
      index.setRow(number, row.current.record);
    }
    return plan;
  }

  #checkSize(): Failed | undefined {
    const { recordBytesMax } = this.#env.config;
    if (this.#changedRows <= ROWS_MAX && this.#changedBytes <= recordBytesMax) return undefined;
    const detail =
      `the transaction changes more than ${ROWS_MAX} rows or ${recordBytesMax} bytes ` +
      "(request.recordBytesMax); nothing was written, so split it, and delete very large " +
      "collections outside of it";
    return failed("VALUE_TOO_LARGE", detail);
  }
}

function keyCount({ record }: LocalRow): number {
  return record.dots.length > 0 ? 1 : 0;
}

function isWritten({ rows }: BufferedKey): boolean {
  return [...rows.values()].some(({ stored, current }) => current !== stored);
}

function combined(earlier: RowChange | undefined, later: RowChange): RowChange {
  if (earlier === undefined || earlier.delta === EMPTY_RECORD) return later;
  const isMinted = earlier.isMinted || later.isMinted;
  return { key: later.key, delta: earlier.delta.join(later.delta), isMinted };
}
