/**
 * The write phase of a request for a large collection. It plans the mutation on the key's index and
 * stores the changed rows with one multi-row write. A delete runs as a `clear` step, and a put as a
 * `replace` step.
 *
 * A mutation that removes more chunks than fit in one write takes several, and covers the header in
 * the last one. Other requests for the key wait meanwhile. Each write has its own deadline, so that
 * the mutation ends even if its client has stopped waiting. If one fails, the outcome is unknown.
 *
 * A replica that stored the last write without an earlier one would show the removed parts again,
 * because they have lost their TTL. The earlier writes must therefore reach as many replicas as a
 * read. The index no longer shows the parts of one that failed, so the next request repeats it.
 */
import { assert } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { type CausalContext, EMPTY_CONTEXT } from "../../model/causality/context.ts";
import { resetsFor } from "../../model/causality/counter.ts";
import { encodeRecord } from "../../model/causality/record-codec.ts";
import { deleteDelta } from "../../model/causality/record.ts";
import { type RowStep, applySteps } from "../../model/crdt/apply-steps.ts";
import { type Collection, HEADER_ROW } from "../../model/crdt/collection.ts";
import { type CrdtMutation, type MutationStep, decodeMutation } from "../../model/crdt/mutation.ts";
import { planMutation } from "../../model/crdt/plan-mutation.ts";
import { type PartsAnswer, impliedSummary } from "../../model/crdt/summary.ts";
import { rowKeyOf } from "../../model/ring/collection-row.ts";
import type { Key } from "../../model/ring/key.ts";
import type { RowDelta } from "../../protocol/messages.ts";
import { type CoreReceipt, type Failed, type Outcome, failed } from "../../protocol/outcomes.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import type { RowChange } from "../../protocol/row-change.ts";
import type { CoordinatorEnv, LocalCollection, LocalRow } from "./env.ts";
import { MultiRowWrite } from "./multi-row-write.ts";
import { UNDECODABLE_MUTATION, checkRowSize } from "./mutate.ts";
import { type AdmittedRequest, type CoordinatorOperation, emptyReceipt } from "./operation.ts";
import { bitCount } from "./quorum.ts";
import { type NewDot, nextDotOf, noVersion } from "./write.ts";

/** The steps of a removal, which also renews the marker and may drop the TTL. */
const REMOVAL_STEPS: ReadonlySet<RowStep["kind"]> = new Set([
  "remove",
  "clear",
  "mark",
  "unmark",
  "expire-at",
] as const);

/** The state that the writes of one request share. */
export interface CollectionProgress {
  readonly collection: LocalCollection;
  readonly index: Collection;
  /** Whether the current write repeats the failed step of an earlier request. */
  isRepeating?: boolean;
  answer?: PartsAnswer | undefined;
  /** The part of the mutation that the next write plans. */
  rest?: CrdtMutation | undefined;
  headerContext?: CausalContext;
  /** Whether the request takes several writes, and has locked the key. */
  isLocked?: true;
  /** Whether W nodes have stored an earlier write of the request. */
  hasWritten?: true;
}

/** The response has no context, because that of the header does not cover the chunks. */
export function partsOutcome({ record, summary }: PartsAnswer, receipt: CoreReceipt): Outcome {
  return { kind: "parts", parts: encodeRecord(record), summary, context: EMPTY_BYTES, receipt };
}

/** Limits the values of the parts that a request names, because its response contains them. */
export function checkAnswerSize(
  { config: { recordBytesMax } }: CoordinatorEnv,
  index: Collection,
  paths: readonly string[],
): Failed | undefined {
  if (paths.length * index.largestRowBytes <= recordBytesMax) return undefined;
  let bytes = 0;
  for (const path of new Set(paths)) {
    bytes += index.value(path)?.length ?? 0;
    if (bytes <= recordBytesMax) continue;
    const detail =
      `the stored values that the request names have at least ${bytes} bytes, but ` +
      `request.recordBytesMax is ${recordBytesMax}; name fewer in one request`;
    return failed("VALUE_TOO_LARGE", detail, { needed: recordBytesMax, got: bytes });
  }
  return undefined;
}

export class CollectionWrite extends MultiRowWrite {
  readonly #progress: CollectionProgress;
  #isStored = false;
  /** The chunks that this write empties, if it is not the last one of its request. */
  #removed: readonly RowChange[] | undefined = undefined;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    progress: CollectionProgress,
    rows?: readonly RowDelta[],
  ) {
    super(env, admitted, rows);
    this.#progress = progress;
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    if (!this.#isStored) return super.successor(admitted);
    return new CollectionWrite(this.env, admitted, this.#progress);
  }

  protected get writtenKeys(): readonly Key[] {
    return [];
  }

  protected resumeWith(admitted: AdmittedRequest, rows: readonly RowDelta[]): CoordinatorOperation {
    return new CollectionWrite(this.env, admitted, this.#progress, rows);
  }

  buildRows(): readonly RowChange[] | Outcome {
    const { env, admitted, wallMs } = this;
    const progress = this.#progress;
    const { key } = admitted.rowId;
    if (!admitted.replicas.includes(env.self)) return failed("NOT_OWNER", "the key has moved");
    const mutation = progress.rest ?? mutationOf(admitted.request);
    if (mutation === undefined) return UNDECODABLE_MUTATION;
    if (progress.rest === undefined) {
      const paths = mutation.steps.flatMap((step) => ("path" in step ? [step.path] : []));
      const excess = checkAnswerSize(env, progress.index, paths);
      if (excess !== undefined) return excess;
    }
    progress.isRepeating = progress.collection.unconfirmed.length > 0;
    if (progress.isRepeating) {
      this.#lock();
      return progress.collection.unconfirmed;
    }
    const header = this.loadRow(key);
    if ("kind" in header) return header;
    const expiring = progress.hasWritten ? undefined : this.checkNotExpiring(header.record);
    const next = expiring ?? nextDotOf(env, key, header, undefined);
    if ("kind" in next) return next;
    const author = { ...next, wallMs, defaultTtlMs: env.layout().catalogue.of(key)?.ttlMs };
    const plan = planMutation(progress.index, mutation, author);
    if ("code" in plan) return failed(plan.code, plan.detail);
    const changes: RowChange[] = [];
    for (const { row, steps } of plan.changes) {
      const change = this.#changeOf(row, steps, row === HEADER_ROW ? next : undefined);
      if ("kind" in change) return change;
      if (row === HEADER_ROW) progress.headerContext = change.delta.context;
      if (change.delta.context.length > 0) changes.push(change);
    }
    progress.answer ??= plan.answer;
    progress.rest = plan.rest;
    if (plan.rest !== undefined) {
      this.#lock();
      // A delta with a dot could not be repeated safely after tombstone GC.
      this.#removed = changes.filter(({ isMinted }) => !isMinted);
      progress.collection.unconfirmed = this.#removed;
    }
    if (changes.length > 0) return changes;
    assert(plan.rest === undefined, "a step of a large removal has changed nothing");
    return this.#outcome(emptyReceipt(env, admitted));
  }

  protected onQuorum(now: Instant, receipt: CoreReceipt): void {
    const progress = this.#progress;
    if (progress.rest === undefined && progress.isRepeating !== true) {
      return this.respond(now, this.#outcome(receipt));
    }
    if (!this.#isReadable(~this.quorumWrite.tracker.failed)) {
      const detail = "too few replicas stored a step of the removal; repeat the request";
      return this.respond(now, failed("OUTCOME_UNKNOWN", detail));
    }
    if (!this.#isReadable(receipt.stored)) return undefined;
    progress.collection.unconfirmed = [];
    if (progress.isRepeating !== true) progress.hasWritten = true;
    this.#isStored = true;
    this.env.renew(now, this.admitted.id);
  }

  protected override respond(now: Instant, outcome: Outcome): void {
    const { collection, isLocked, hasWritten } = this.#progress;
    if (isLocked) collection.unlock(now);
    // A step that was rejected before it was stored must not take effect later.
    const isRejected = outcome.kind === "failed" && outcome.code !== "OUTCOME_UNKNOWN";
    if (isRejected && collection.unconfirmed === this.#removed) collection.unconfirmed = [];
    if (outcome.kind !== "failed" || !hasWritten) return super.respond(now, outcome);
    const detail = `only some parts were removed, so repeat the request: ${outcome.detail}`;
    super.respond(now, failed("OUTCOME_UNKNOWN", detail, outcome));
  }

  /** Whether these replicas are R, or a majority, of each replica set that can serve reads. */
  #isReadable(stored: number): boolean {
    const { quorumSets, regions, replicas, readNeeded } = this.admitted;
    const sets = quorumSets ?? [{ mask: (1 << replicas.length) - 1 }];
    return [...sets, ...(regions?.readSets ?? [])].every(({ mask }) => {
      return bitCount(stored & mask) >= Math.min(readNeeded, (bitCount(mask) >> 1) + 1);
    });
  }

  #lock(): void {
    this.#progress.isLocked = true;
    this.#progress.collection.lock(this.admitted.deadlineAt + 1);
  }

  #changeOf(
    number: number,
    steps: readonly RowStep[],
    dot: NewDot | undefined,
  ): RowChange | Failed {
    const key = rowKeyOf(this.admitted.rowId.key, number);
    const row = this.loadRow(key);
    if ("kind" in row) return row;
    if (!this.#progress.collection.verify(number)) return noVersion(this.env, true);
    return rowChangeOf(this.env, key, row, steps, this.wallMs, dot);
  }

  #outcome(receipt: CoreReceipt): Outcome {
    const { operation } = this.admitted.request;
    const { answer, headerContext = EMPTY_CONTEXT } = this.#progress;
    if (operation === "mutate") return partsOutcome(answer!, receipt);
    const context = this.seal(headerContext);
    if (operation === "put") return { kind: "stored", context, receipt };
    const { summary, record } = answer!;
    const existed = (summary ?? impliedSummary(record)).dataType !== undefined;
    return { kind: "deleted", existed, context, receipt };
  }
}

/** Returns the change that the steps make to a row. Without `dot`, it takes the row's next one. */
export function rowChangeOf(
  env: CoordinatorEnv,
  key: Key,
  row: LocalRow,
  steps: readonly RowStep[],
  wallMs: number,
  dot: NewDot | undefined,
): RowChange | Failed {
  if (steps.length === 1 && steps[0]!.kind === "clear") {
    // Like a delete, this needs no dot, so clearing many chunks takes no epochs from the lease.
    const { context, dots } = row.record;
    return { key, delta: deleteDelta(context, resetsFor(dots)), isMinted: false };
  }
  const next = dot ?? nextDotOf(env, key, row, undefined);
  if ("kind" in next) return next;
  const delta = applySteps(row.record, steps, { ...next, wallMs });
  if ("code" in delta) return failed(delta.code, delta.detail);
  const change = { key, delta, isMinted: true };
  if (steps.every(({ kind }) => REMOVAL_STEPS.has(kind))) return change;
  return checkRowSize(env, row.record, delta, "one row of the collection") ?? change;
}

/** Returns the mutation of a request. A put is a `replace` step, and a delete a `clear` step. */
export function mutationOf({ operation, value, ttlMs }: ClientRequest): CrdtMutation | undefined {
  if (operation === "mutate") return decodeMutation(value);
  const step: MutationStep =
    operation === "put"
      ? { kind: "replace", value, ttlMs: ttlMs === 0 ? Infinity : ttlMs }
      : { kind: "clear" };
  return { dataType: undefined, steps: [step] };
}
