/**
 * Coordinates a transaction: a program that reads and writes the keys of one slot, in isolation and
 * with one atomic write. It runs on the slot's preferred coordinator, one at a time for each slot.
 *
 *     queued ──▶ running ──▶ reading ──no used key has changed──▶ `TransactionWrite`
 *                   ▲           └─ a used key has changed ─┐
 *                   └──────────────────────────────────────┘
 *
 * The keys of a program are not known in advance, so it first runs on the local rows. The keys that
 * it used are then read from R replicas, all at once, and merged into the local rows. If that or
 * any other write changes one of them, the program runs again. A key is read only once, so a
 * repeated run normally commits at once. See docs/internals/decisions/0059-transactions.md.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { encodeRecord } from "../../model/causality/record-codec.ts";
import { encodeQuery } from "../../model/crdt/query.ts";
import { type Key, plainKeyOf } from "../../model/ring/key.ts";
import { slotOf } from "../../model/ring/slot.ts";
import type { RowDelta } from "../../protocol/messages.ts";
import { type CoreReceipt, type Failed, failed, type Outcome } from "../../protocol/outcomes.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import type { RowChange } from "../../protocol/row-change.ts";
import type { ProgramEnd } from "../../protocol/transaction.ts";
import { DAMAGED } from "../../storage/engine.ts";
import { mayStartPart, type StartPart } from "./batch.ts";
import { CollectionRead } from "./collection-read.ts";
import type { CoordinatorEnv } from "./env.ts";
import { GetOperation } from "./get.ts";
import { MultiRowWrite } from "./multi-row-write.ts";
import { cannotStoreRead } from "./mutate.ts";
import { type AdmittedRequest, CoordinatorOperation, emptyReceipt } from "./operation.ts";
import { RUN_AGAIN, TransactionBuffer } from "./transaction-buffer.ts";

/** The write needs the rest of the timeout. A failure before it has no effect. */
const COMMIT_TIMEOUT_RATIO = 3 / 4;
const SUMMARY = encodeQuery({ dataType: undefined, select: { kind: "summary" } });

/** Whether the local rows still have what a read merged into them. A full disk can discard it. */
type IsStored = () => boolean;
type OnRead = (now: Instant, result: Failed | IsStored) => void;

/** The transactions that this node coordinates. The first one of each slot is active. */
export class SlotQueues {
  readonly #queues: Map<number, TransactionOperation[]> = new Map();

  /** Reports that a local row is about to change. Every write calls this. */
  onRow(key: Key): void {
    if (this.#queues.size > 0) this.#queues.get(slotOf(key))?.[0]!.onWrite(plainKeyOf(key));
  }

  add(operation: TransactionOperation): void {
    const slot = slotOf(operation.admitted.rowId.key);
    const queue = this.#queues.get(slot) ?? [];
    this.#queues.set(slot, queue);
    if (queue.push(operation) === 1) operation.run();
  }

  remove(operation: TransactionOperation): void {
    const slot = slotOf(operation.admitted.rowId.key);
    const queue = this.#queues.get(slot)!;
    const at = queue.indexOf(operation);
    queue.splice(at, 1);
    if (queue.length === 0) this.#queues.delete(slot);
    else if (at === 0) queue[0]!.run();
  }
}

export class TransactionOperation extends CoordinatorOperation {
  readonly #queues: SlotQueues;
  readonly #startPart: StartPart;
  #buffer: TransactionBuffer | undefined = undefined;
  /** The result of the last run, or undefined while the program is running. */
  #result: Uint8Array | undefined = undefined;
  /** The keys that were read from R replicas, and whether that included their chunks. */
  readonly #read: Map<Key, { hasChunks: boolean; isStored: IsStored }> = new Map();
  #unread: [key: Key, hasChunks: boolean][] = [];
  readonly #reads: Set<CoordinatorOperation> = new Set();
  #isStartingReads = false;
  #isValid = false;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    queues: SlotQueues,
    startPart: StartPart,
  ) {
    super(env, admitted);
    this.#queues = queues;
    this.#startPart = startPart;
  }

  start(now: Instant): void {
    this.env.deadlines.set(this.deadline, Math.max(now, this.#commitBy));
    this.#queues.add(this);
  }

  /** Lets the host run the program. */
  run(): void {
    const { id, request } = this.admitted;
    this.#buffer = new TransactionBuffer(this.env, this.admitted);
    this.#result = undefined;
    this.env.effects.emit({ kind: "program-due", run: id, program: request.value });
  }

  step(now: Instant, request: ClientRequest): Outcome {
    return this.#buffer!.step(now, request);
  }

  onWrite(key: Key): void {
    if (this.#buffer?.used.has(key) === true) this.#buffer.failure ??= RUN_AGAIN;
  }

  endProgram(now: Instant, end: ProgramEnd | Failed): void {
    const buffer = this.#buffer!;
    const { failure, blockedKey, used } = buffer;
    buffer.release(now);
    const isRepairable = blockedKey !== undefined && !this.#read.has(blockedKey);
    if (failure !== RUN_AGAIN && !isRepairable) {
      if (failure !== undefined) return this.#finish(now, failure);
      if ("kind" in end) return this.#finish(now, end);
      if (!end.commits) return this.#finish(now, resultOf(end.result, this.#emptyReceipt));
    }
    this.#result = "kind" in end ? EMPTY_BYTES : end.result;
    this.#unread = [...used].filter(([key, hasChunks]) => {
      const read = this.#read.get(key);
      if (read === undefined || key === blockedKey) return true;
      return (hasChunks && !read.hasChunks) || !read.isStored();
    });
    this.#proceed(now);
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    if (!this.#isValid) return undefined;
    const buffer = this.#buffer!;
    const commit = { changes: buffer.changes(), keys: buffer.writtenKeys, result: this.#result! };
    return new TransactionWrite(this.env, admitted, commit);
  }

  onDeadline(now: Instant): void {
    this.expire(now);
  }

  expire(now: Instant): void {
    if (this.#reads.size > 0) {
      const detail = "too few replicas responded before the timeout; nothing was written";
      return this.#finish(
        now,
        failed("QUORUM_NOT_MET", detail, { needed: this.admitted.readNeeded }),
      );
    }
    const detail =
      `node ${this.env.self} could not run the transaction in time, because its slot is busy; ` +
      "nothing was written";
    // `needed` keeps a forwarder from trying a second coordinator.
    this.#finish(now, failed("OVERLOADED", detail, { needed: 1, retryAfterMs: 1 }));
  }

  onLost(): void {}

  protected abandonPending(now: Instant): void {
    this.#buffer?.release(now);
    for (const read of this.#reads) read.retire(now);
    this.#queues.remove(this);
  }

  get #commitBy(): Instant {
    const { startedAt, deadlineAt } = this.admitted;
    return startedAt + (deadlineAt - startedAt) * COMMIT_TIMEOUT_RATIO;
  }

  get #emptyReceipt(): CoreReceipt {
    return emptyReceipt(this.env, this.admitted);
  }

  #proceed(now: Instant): void {
    // A read may finish at once, and then calls this method again.
    if (this.#isStartingReads) return;
    this.#isStartingReads = true;
    while (!this.isClosed && this.#unread.length > 0 && mayStartPart(this.env, this.#reads.size)) {
      this.#startRead(now, ...this.#unread.pop()!);
    }
    this.#isStartingReads = false;
    if (this.isClosed || this.#reads.size > 0) return;
    const buffer = this.#buffer!;
    if (now >= this.#commitBy) return this.expire(now);
    if (buffer.failure !== undefined || buffer.isStale) return this.run();
    if (buffer.writtenKeys.length === 0) {
      return this.#finish(now, resultOf(this.#result!, this.#emptyReceipt));
    }
    this.#isValid = true;
    this.env.restart(now, this.admitted.id);
  }

  #startRead(now: Instant, key: Key, hasChunks: boolean): void {
    const { env, admitted } = this;
    const request: ClientRequest = { ...admitted.request, operation: "query", key, value: SUMMARY };
    const rowId = { partition: admitted.rowId.partition, key };
    this.#startPart(now, (id) => {
      const part = { ...admitted, id, request, rowId, startedAt: now, bytes: 0 };
      const onRead: OnRead = (at, result) => {
        this.#reads.delete(read);
        if (typeof result !== "function") return this.#finish(at, result);
        this.#read.set(key, { hasChunks, isStored: result });
        this.#proceed(at);
      };
      const read = hasChunks ? new ChunksRead(env, part, onRead) : new RowRead(env, part, onRead);
      this.#reads.add(read);
      return read;
    });
  }

  #finish(now: Instant, outcome: Outcome): void {
    this.respond(now, outcome);
    this.close(now);
  }
}

/** Merges the rows of R replicas into the local row. */
class RowRead extends GetOperation {
  readonly #onRead: OnRead;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, onRead: OnRead) {
    super(env, admitted);
    this.#onRead = onRead;
  }

  /** The transaction is rerouted instead. */
  override get isOutdated(): boolean {
    return false;
  }

  protected override onQuorum(now: Instant): void {
    const { env, admitted, quorumRead } = this;
    const { rowId, replicas } = admitted;
    const isCurrent = (quorumRead.upToDateMask() & (1 << replicas.indexOf(env.self))) !== 0;
    const record = quorumRead.merged();
    const isStored = (): boolean => {
      const row = env.localReplica.load(rowId.partition, rowId.key);
      return row === DAMAGED || row.record.absorbs(record);
    };
    if (!isCurrent) env.localReplica.repair(rowId, { record, bytes: encodeRecord(record) });
    this.retire(now);
    this.#onRead(now, isCurrent || isStored() ? isStored : cannotStoreRead(env.self));
  }

  protected override fail(now: Instant, detail: string): void {
    const counts = this.quorumRead.tracker.readFailureCounts;
    this.retire(now);
    this.#onRead(now, failed("QUORUM_NOT_MET", detail, counts));
  }
}

/** Loads a large collection, and synchronizes it with R replicas. */
class ChunksRead extends CollectionRead {
  readonly #onRead: OnRead;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, onRead: OnRead) {
    super(env, admitted);
    this.#onRead = onRead;
  }

  override get isOutdated(): boolean {
    return false;
  }

  protected override respond(now: Instant, outcome: Outcome): void {
    this.retire(now);
    if (outcome.kind === "failed") return this.#onRead(now, outcome);
    const { partition, key } = this.admitted.rowId;
    const collection = this.env.collections.use(now, partition, key);
    const { rollbacks } = collection;
    this.#onRead(now, () => collection.rollbacks === rollbacks);
  }
}

interface Commit {
  readonly changes: readonly RowChange[];
  readonly keys: readonly Key[];
  readonly result: Uint8Array;
}

export class TransactionWrite extends MultiRowWrite {
  readonly #commit: Commit;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    commit: Commit,
    rows?: readonly RowDelta[],
  ) {
    super(env, admitted, rows);
    this.#commit = commit;
  }

  buildRows(): readonly RowChange[] {
    return this.#commit.changes;
  }

  protected get writtenKeys(): readonly Key[] {
    return this.#commit.keys;
  }

  protected resumeWith(admitted: AdmittedRequest, rows: readonly RowDelta[]): CoordinatorOperation {
    return new TransactionWrite(this.env, admitted, this.#commit, rows);
  }

  protected onQuorum(now: Instant, receipt: CoreReceipt): void {
    this.respond(now, resultOf(this.#commit.result, receipt));
  }
}

function resultOf(parts: Uint8Array, receipt: CoreReceipt): Outcome {
  return { kind: "parts", parts, context: EMPTY_BYTES, receipt };
}
