/**
 * Coordinates an atomic batch: puts and deletes of tuple keys that have the same first part.
 *
 *     BatchRead    validates the items, and reads the keys that a single put or delete would read
 *         │        ├─ a local row is damaged ──▶ it is first repaired from the other replicas
 *         │        └─ a delete without a context misses its read quorum ──▶ nothing is written
 *     BatchWrite   builds one delta per key, and replicates them as one write
 *
 * Each key is read by an operation of its own, so the reads use digests, fallbacks and read repair
 * like any other. These operations are part of the batch, and do not count as requests.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { type CausalContext, EMPTY_CONTEXT } from "../../model/causality/context.ts";
import { compareTimes, type HybridTime } from "../../model/causality/hybrid-time.ts";
import { recordBytes } from "../../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../../model/causality/record.ts";
import { nextTime } from "../../model/causality/register.ts";
import { openContext, sealContext } from "../../model/causality/sealed-context.ts";
import type { Key } from "../../model/ring/key.ts";
import { formatUserKey } from "../../model/ring/tuple.ts";
import {
  type AtomicItem,
  checkBatchKeys,
  decodeBatch,
  encodeBatchResults,
} from "../../protocol/atomic-batch.ts";
import type { RowDelta } from "../../protocol/messages.ts";
import { type CoreReceipt, type Failed, failed, type Outcome } from "../../protocol/outcomes.ts";
import { TTL_MS_MAX } from "../../protocol/requests.ts";
import type { RowChange } from "../../protocol/row-change.ts";
import { DAMAGED } from "../../storage/engine.ts";
import { hasPlainValue, modeMismatch } from "./cas.ts";
import { tombstoneOf } from "./delete.ts";
import type { CoordinatorEnv, LocalRow } from "./env.ts";
import { GetOperation } from "./get.ts";
import { MultiRowWrite } from "./multi-row-write.ts";
import { type AdmittedRequest, CoordinatorOperation, emptyReceipt } from "./operation.ts";
import { RefillRead } from "./refill-read.ts";

/** The number of keys that one request reads at the same time. */
const READS_MAX = 16;

interface Item extends Omit<AtomicItem, "context"> {
  readonly context: CausalContext | undefined;
  /** What the read quorum returned, if the key was read. */
  observed: CausalRecord;
  /** Whether the local row is damaged, and no repair has been attempted yet. */
  needsRepair: boolean;
  /** The item's delta, once it is built. */
  delta: CausalRecord;
  existed: boolean;
}

type OnRead = (now: Instant, result: CausalRecord | Failed) => void;

/**
 * Starts an operation that does part of another's work. It receives responses under its own ID, but
 * is not a request, so it must end with `retire`.
 */
export type StartPart = (now: Instant, create: (id: number) => CoordinatorOperation) => void;

/** On a busy node, a request has only one part open at a time. */
export function mayStartPart({ isBusy, openCount, config }: CoordinatorEnv, open: number): boolean {
  return open < (isBusy || openCount >= config.inFlightMax ? 1 : READS_MAX);
}

export class BatchRead extends CoordinatorOperation {
  readonly #startPart: StartPart;
  #items: readonly Item[] = [];
  #unread: Item[] = [];
  readonly #reads: Set<CoordinatorOperation> = new Set();
  #observedBytes = 0;
  #isRead = false;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, startPart: StartPart) {
    super(env, admitted);
    this.#startPart = startPart;
  }

  start(now: Instant): void {
    const { env, admitted } = this;
    const items = openItems(env, admitted);
    if ("kind" in items) return this.#fail(now, items);
    this.#items = items;
    const problem = this.#inspectRows();
    if (problem !== undefined) return this.#fail(now, problem);
    const isRefilling = env.isRefilling(admitted.rowId.partition);
    this.#unread = items.filter((item) => {
      if (item.needsRepair) return true;
      if (item.operation === "delete") return needsQuorumRead(item);
      return isRefilling && RefillRead.isNeeded(partOf(admitted, item));
    });
    if (this.#unread.length > 0) env.deadlines.set(this.deadline, admitted.deadlineAt);
    this.#proceed(now);
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    return this.#isRead ? new BatchWrite(this.env, admitted, this.#items) : undefined;
  }

  onDeadline(now: Instant): void {
    this.expire(now);
  }

  expire(now: Instant): void {
    const detail = "too few replicas responded before the timeout; nothing was written";
    this.#fail(now, failed("QUORUM_NOT_MET", detail, { needed: this.admitted.readNeeded }));
  }

  onLost(): void {}

  protected abandonPending(now: Instant): void {
    for (const read of this.#reads) read.retire(now);
  }

  /** Finds the damaged local rows, and stops as soon as the others are too large. */
  #inspectRows(): Failed | undefined {
    let bytes = 0;
    for (const item of this.#items) {
      const row = this.env.localReplica.load(this.admitted.rowId.partition, item.key);
      if (row === DAMAGED) item.needsRepair = true;
      else bytes += recordBytes(row.record);
      const excess = checkStoredBytes(this.env, bytes);
      if (excess !== undefined) return excess;
    }
    return undefined;
  }

  /** A read may finish at once, and then calls this method again. */
  #proceed(now: Instant): void {
    if (this.#unread.length === 0 && this.#reads.size === 0) {
      this.#isRead = true;
      return this.env.restart(now, this.admitted.id);
    }
    while (!this.isClosed && this.#unread.length > 0 && mayStartPart(this.env, this.#reads.size)) {
      this.#read(now, this.#unread.pop()!);
    }
  }

  #read(now: Instant, item: Item): void {
    const Read = needsQuorumRead(item) && !item.needsRepair ? DeleteItemRead : RepairItemRead;
    const quorum = item.needsRepair ? repairQuorum(this.admitted) : undefined;
    this.#startPart(now, (id) => {
      const admitted = { ...partOf(this.admitted, item), ...quorum, id, startedAt: now };
      const read: CoordinatorOperation = new Read(this.env, admitted, (at, result) => {
        this.#reads.delete(read);
        if ("kind" in result) return this.#fail(at, result);
        this.#onRead(at, item, result);
      });
      this.#reads.add(read);
      return read;
    });
  }

  #onRead(now: Instant, item: Item, record: CausalRecord): void {
    // A repair does not replace the read of a delete, which must meet the request's own quorum.
    if (item.needsRepair && needsQuorumRead(item)) this.#unread.push(item);
    else {
      item.observed = record;
      this.#observedBytes += recordBytes(record);
    }
    item.needsRepair = false;
    const excess = checkStoredBytes(this.env, this.#observedBytes);
    if (excess === undefined) this.#proceed(now);
    else this.#fail(now, excess);
  }

  #fail(now: Instant, failure: Failed): void {
    this.respond(now, failure);
    this.close(now);
  }
}

/** The quorum read of a key that the batch deletes without a context. */
class DeleteItemRead extends GetOperation {
  readonly #onRead: OnRead;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, onRead: OnRead) {
    super(env, admitted);
    this.#onRead = onRead;
  }

  /** The batch is rerouted instead, and reads again. */
  override get isOutdated(): boolean {
    return false;
  }

  protected override onQuorum(now: Instant): void {
    this.quorumRead.startReadRepair(now, 0);
    this.retire(now);
    this.#onRead(now, this.quorumRead.merged());
  }

  protected override fail(now: Instant, detail: string): void {
    const counts = this.quorumRead.tracker.readFailureCounts;
    this.retire(now);
    this.#onRead(now, failed("QUORUM_NOT_MET", detail, counts));
  }
}

/**
 * The read of a key whose local row is damaged, or that the batch overwrites while this node is
 * refilling. Without a quorum, the batch continues and a damaged row stays damaged.
 */
class RepairItemRead extends RefillRead {
  readonly #onRead: OnRead;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, onRead: OnRead) {
    super(env, admitted);
    this.#onRead = onRead;
  }

  override get isOutdated(): boolean {
    return false;
  }

  protected override onMerged(now: Instant): void {
    this.retire(now);
    this.#onRead(now, this.quorumRead.merged());
  }

  protected override fail(now: Instant, detail: string): void {
    this.retire(now);
    this.#onRead(now, failed("QUORUM_NOT_MET", detail));
  }
}

export class BatchWrite extends MultiRowWrite {
  readonly #items: readonly Item[];

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    items: readonly Item[],
    rows?: readonly RowDelta[],
  ) {
    super(env, admitted, rows);
    this.#items = items;
  }

  buildRows(): readonly RowChange[] | Outcome {
    const rows: LocalRow[] = [];
    let bytes = 0;
    for (const { key } of this.#items) {
      const row = this.loadRow(key);
      if ("kind" in row) return naming(key, row);
      // The rows may have grown during the reads.
      bytes += recordBytes(row.record);
      const excess = checkStoredBytes(this.env, bytes);
      if (excess !== undefined) return excess;
      rows.push(row);
    }
    // With one time for all values, concurrent batches are in the same order in every key.
    const time = rows
      .map(({ record }) => nextTime(record, this.admitted.request.wallMs))
      .reduce(later);
    const changes: RowChange[] = [];
    for (const [index, item] of this.#items.entries()) {
      const { key, operation } = item;
      const row = rows[index]!;
      const delta =
        operation === "put"
          ? this.putDeltaOf(item, row, item.context, time)
          : this.#delete(item, row);
      if ("kind" in delta) return naming(key, delta);
      item.delta = delta;
      if (delta.context.length > 0) changes.push({ key, delta, isMinted: operation === "put" });
    }
    if (changes.length > 0) return changes;
    return this.#outcome(emptyReceipt(this.env, this.admitted));
  }

  protected get writtenKeys(): readonly Key[] {
    return this.#items.map(({ key }) => key);
  }

  protected resumeWith(admitted: AdmittedRequest, rows: readonly RowDelta[]): CoordinatorOperation {
    return new BatchWrite(this.env, admitted, this.#items, rows);
  }

  protected onQuorum(now: Instant, receipt: CoreReceipt): void {
    this.respond(now, this.#outcome(receipt));
  }

  #delete(item: Item, row: LocalRow): CausalRecord {
    const observed = item.observed.join(row.record);
    const { delta, existed } = tombstoneOf(
      observed,
      item.context ?? observed.context,
      this.env.wall.ms,
    );
    item.existed = existed;
    return delta;
  }

  #outcome(receipt: CoreReceipt): Outcome {
    const results = this.#items.map(({ key, delta, existed }) => {
      return { existed, context: sealContext(this.env.secret, key, delta.context) };
    });
    const parts = encodeBatchResults(results);
    return { kind: "parts", parts, context: this.seal(EMPTY_CONTEXT), receipt };
  }
}

function openItems(env: CoordinatorEnv, { request, rowId }: AdmittedRequest): Item[] | Failed {
  const items = decodeBatch(request.value);
  if (items?.[0]?.key !== request.key || request.context.length > 0) {
    return failed("INVALID_REQUEST", "the atomic batch cannot be decoded");
  }
  const problem = checkBatchKeys(items.map(({ key }) => key));
  if (problem !== undefined) return failed("INVALID_REQUEST", problem);
  const { partition } = rowId;
  const defaultTtlMs = request.ttlMs || (env.layout().catalogue.of(request.key)?.ttlMs ?? 0);
  const opened: Item[] = [];
  for (const item of items) {
    const { key, ttlMs, context: sealed } = item;
    if (ttlMs > TTL_MS_MAX) {
      return naming(key, failed("INVALID_REQUEST", `ttlMs must be at most ${TTL_MS_MAX}`));
    }
    if (env.registers.hasValue(partition, key) && !hasPlainValue(env, { partition, key })) {
      return naming(key, modeMismatch(request, "a value of a cas bucket"));
    }
    const context = openContext(env.secret, key, sealed, env.config.vectorEntriesMax);
    if (context === undefined && sealed.length > 0) {
      const detail = "the context was not issued by this cluster for this key, or is too large";
      return naming(key, failed("CONTEXT_INVALID", detail));
    }
    const unbuilt = { observed: EMPTY_RECORD, delta: EMPTY_RECORD, existed: false };
    opened.push({ ...item, ttlMs: ttlMs || defaultTtlMs, context, needsRepair: false, ...unbuilt });
  }
  return opened;
}

function needsQuorumRead({ operation, context }: Item): boolean {
  return operation === "delete" && context === undefined;
}

/**
 * Returns the quorum that may replace a damaged row, whatever the request's R is: a majority, or
 * all other replicas. A row repaired from fewer might lack an acknowledged write. With several
 * regions, so might a row that is repaired from a majority.
 */
function repairQuorum({
  replicas: { length },
  regions,
}: AdmittedRequest): Pick<AdmittedRequest, "readNeeded" | "readPrimaries" | "regions"> {
  const majority = regions === undefined ? Math.floor(length / 2) + 1 : length;
  const needed = Math.max(1, Math.min(majority, length - 1));
  const all = regions && { ...regions, readSets: undefined };
  return { readNeeded: needed, readPrimaries: needed, regions: all };
}

/** Limits the existing records of a batch's keys, which every replica loads in one step. */
function checkStoredBytes({ config }: CoordinatorEnv, bytes: number): Failed | undefined {
  const { recordBytesMax } = config;
  if (bytes <= recordBytesMax) return undefined;
  const detail =
    `the keys of the atomic batch already hold at least ${bytes} bytes, but ` +
    `request.recordBytesMax is ${recordBytesMax}; use smaller batches or single writes`;
  return failed("VALUE_TOO_LARGE", detail, { needed: recordBytesMax, got: bytes });
}

/** Returns an item as a request of its own. Its bytes are counted by the batch. */
function partOf(batch: AdmittedRequest, { operation, key, context }: Item): AdmittedRequest {
  const request = { ...batch.request, operation, key, value: EMPTY_BYTES };
  return { ...batch, request, rowId: { partition: batch.rowId.partition, key }, context, bytes: 0 };
}

/** The failure's context is dropped, because the caller could not tell to which key it belongs. */
function naming(key: Key, failure: Failed): Failed {
  const detail = `at key ${formatUserKey(key)}, ${failure.detail}`;
  return { ...failure, detail, context: EMPTY_BYTES };
}

function later(left: HybridTime, right: HybridTime): HybridTime {
  return compareTimes(left, right) >= 0 ? left : right;
}
