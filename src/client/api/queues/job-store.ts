/** The requests for the bucket of one queue: its declaration, its index, and conditional writes. */
import type { CommandCall } from "../../../core/commands/command.ts";
import {
  decodeRecord,
  JOB_HAS_CHANGED,
  type JobRecord,
  type JobState,
} from "../../../core/commands/job-record.ts";
import type { NewJob } from "../../../core/commands/signatures.ts";
import type { KeyVersion } from "../../../core/model/crdt/key-version.ts";
import {
  isQueue,
  QUEUE_INDEX,
  QUEUE_INDEXES,
} from "../../../core/model/buckets/index-definition.ts";
import { AFTER_ALL, encodeEntry, entryAt, keyAt } from "../../../core/model/buckets/index-entry.ts";
import { type Key, kindOf } from "../../../core/model/keys/key.ts";
import { NUMBER, numberPartAt } from "../../../core/model/keys/tuple-part.ts";
import type { AtomicItem } from "../../../core/protocol/atomic-batch.ts";
import { addItems, triggerItem } from "../../../core/protocol/enqueue-items.ts";
import { IndexPage } from "../../../core/protocol/index-page.ts";
import { clockOf } from "../../request/call.ts";
import { wallMsOf } from "../../request/call-ids.ts";
import type { TransactionOptions } from "../../request/call-options.ts";
import { CallRetries } from "../../request/call-retries.ts";
import type { ClientClock } from "../../request/clock.ts";
import { type ErrorCode, GrammeError } from "../../request/gramme-error.ts";
import { parseVersion } from "../../request/key-version.ts";
import { outsideCallback } from "../../request/running-callback.ts";
import type { RowBackend } from "../../scan/row-backend.ts";
import { sendAtomicBatch } from "../atomic-batch.ts";
import type { BucketAccess } from "../buckets/bucket-access.ts";
import type { IndexSource } from "../indexes/index-contract.ts";
import { readPage, selectionOf } from "../indexes/index-reader.ts";
import { isTemporary } from "../named-consumer.ts";
import { sendCommand } from "../key-request.ts";
import { type JobFields, type JobStep, newId, stepItems } from "./job-writes.ts";

export interface StoredJob {
  readonly key: Key;
  readonly record: JobRecord;
  readonly version: KeyVersion;
}

/** A position in the index. A replica that is behind may list a job that has another state now. */
export interface Listed {
  readonly key: Key;
  readonly at: number;
  readonly position: string;
}

export interface JobQuery {
  readonly limit: number;
  readonly after?: string | undefined;
  /** Lists the jobs without a lane backward, from this time. */
  readonly backFrom?: number;
  /** Returns a page even if some partitions have no quorum. */
  readonly mayBePartial?: boolean;
}

export interface JobPage {
  readonly listed: readonly Listed[];
  readonly hasMore: boolean;
  /** Set if the page is partial. It tells whether a partition has no quorum. */
  readonly lacks?: ((partition: number) => boolean) | undefined;
}

/**
 * The tenant limit that a handle states, until the catalogue has shown the same to the handle or to
 * one of its workers. Infinity states that the queue has no limit.
 */
export interface StatedLimit {
  limit: number | undefined;
}

/** The last reading of a node's wall time. The other times are those of the monotonic clock. */
interface TimeReading {
  readonly wallMs: number;
  readonly sentAt: number;
  readonly receivedAt: number;
  /** The difference between the client's two clocks, which changes if its wall clock jumps. */
  readonly skewMs: number;
}

export const AT_ONCE = { delayMs: 0, at: undefined } as const;
const NUMBER_LENGTH = encodeEntry([0]).length;
const READING = { ageMsMax: 60_000, errorMsMax: 100 };
/**
 * These say nothing about a job, although a client does not retry them by itself. `TIMED_OUT` is
 * not among them, because a handler can cause it on a healthy cluster, in every attempt.
 */
const OUTAGE_CODES: readonly ErrorCode[] = [
  "DISK_FULL",
  "OUT_OF_MEMORY",
  "BUCKET_FULL",
  "INDEX_NOT_READY",
];

export class JobStore {
  readonly access: BucketAccess<unknown>;
  readonly clock: ClientClock;
  readonly rows: RowBackend;
  readonly #index: IndexSource<unknown>;
  /** The size of the largest record among the last ones that were read. */
  largestBytes = 0;
  #declaring: Promise<void> | undefined = undefined;
  #reading: TimeReading | undefined = undefined;
  #readingTime: Promise<void> | undefined = undefined;
  readonly #stated: StatedLimit;

  constructor(access: BucketAccess<unknown>, stated: StatedLimit = { limit: undefined }) {
    this.#stated = stated;
    this.access = access;
    this.clock = clockOf(access.scope);
    const { rows } = access.journals();
    this.rows = {
      clock: this.clock,
      layout: () => rows.layout(),
      copy: async (...request) => {
        const sentAt = this.clock.now();
        const response = await rows.copy(...request);
        if (response.kind === "index-response") {
          const { wallMs } = response;
          this.#reading = { wallMs, sentAt, receivedAt: this.clock.now(), skewMs: this.#skewMs };
        }
        return response;
      },
    };
    this.#index = { ...access.indexSource(), rows: () => this.rows };
  }

  /** Returns undefined if the queue exists, and otherwise declares it. */
  ready(): Promise<void> | undefined {
    const isDeclared = this.access.bucket.declaration?.holds !== false && this.isDeclared;
    if (isDeclared && this.#confirmLimit()) return undefined;
    return (this.#declaring ??= outsideCallback(() => this.#declare())
      .then(() => {
        if (!this.#confirmLimit()) throw otherLimit(this, this.#stated.limit!);
      })
      .finally(() => (this.#declaring = undefined)));
  }

  /** Only the first call of a handle checks, so that an operator can change the limit later. */
  #confirmLimit(): boolean {
    if (this.#stated.limit === (this.tenantLimit ?? Infinity)) this.#stated.limit = undefined;
    return this.#stated.limit === undefined;
  }

  get tenantLimit(): number | undefined {
    return this.rows.layout().catalogue.get(this.access.name)?.tenantLimit;
  }

  /** A plain key is its own tenant, and its jobs run one at a time, so it needs no list. */
  needsList(key: Key): boolean {
    return this.tenantLimit !== undefined && kindOf(key) === "tuple";
  }

  get isDeclared(): boolean {
    return isQueue(this.rows.layout().catalogue.get(this.access.name));
  }

  async #declare(): Promise<void> {
    const { access } = this;
    const { backend, catalogue } = access.scope;
    await access.ready({});
    await backend.refreshLayout?.();
    if (this.isDeclared) return;
    for await (const _ of access.scan({}, (key) => key)) {
      // Another client may have declared the queue meanwhile, and enqueued a job.
      await backend.refreshLayout?.();
      if (this.isDeclared) return;
      const problem = `bucket ${access.name} has keys, so it cannot become a queue`;
      throw new GrammeError("KIND_MISMATCH", problem, { remedy: "Give the queue another name" });
    }
    const tenantLimit = this.#stated.limit === Infinity ? undefined : this.#stated.limit;
    const settings = { indexes: QUEUE_INDEXES, ...(tenantLimit && { tenantLimit }) };
    await catalogue!.declare(access.name, settings, access.scope.client);
    await backend.refreshLayout?.();
  }

  /** A time that the cluster has reached. It needs an earlier response from the index. */
  get reachedMs(): number {
    if (this.#isWallTimeExact) return this.nowMs;
    const { wallMs, receivedAt } = this.#reading!;
    return wallMs + Math.floor(this.clock.now() - receivedAt);
  }

  /** A time that the cluster has not passed. Without a reading, it is the client's wall time. */
  get nowMs(): number {
    if (this.#reading === undefined || this.#isWallTimeExact) {
      return wallMsOf(this.access.scope.backend);
    }
    const { wallMs, sentAt } = this.#reading;
    return wallMs + 1 + Math.ceil(this.clock.now() - sentAt);
  }

  /** Returns the cluster's time, even if the client's clock has jumped since it connected. */
  async readTime(retries: CallRetries = new CallRetries(this.rows)): Promise<number> {
    const { sentAt = -Infinity, receivedAt = 0, skewMs = 0 } = this.#reading ?? {};
    const errorMs = receivedAt - sentAt + Math.abs(this.#skewMs - skewMs);
    if (this.clock.now() - sentAt < READING.ageMsMax && errorMs < READING.errorMsMax) {
      return this.nowMs;
    }
    this.#reading = undefined;
    const selection = { ...selectionOf(this.#index, QUEUE_INDEX, {}), to: "" };
    const { members, query } = new IndexPage(this.rows.layout(), selection, undefined, 1);
    this.#readingTime ??= new Promise<void>((resolve, reject) => {
      const asked = members.map(async (member) => {
        const { kind } = await this.rows.copy(member, { kind: "index-request", ...query });
        if (kind === "index-response") resolve();
      });
      Promise.all(asked).then(() => resolve(), reject);
    }).finally(() => (this.#readingTime = undefined));
    await this.#readingTime;
    if (this.#reading !== undefined) return this.nowMs;
    if (await retries.wait()) return this.readTime(retries);
    const problem = "no node has reported the cluster's time, from which a delay counts";
    throw new GrammeError("UNAVAILABLE", problem, { retryable: true });
  }

  /** An estimate adds real time, in which the fake clock of a test stands still. */
  get #isWallTimeExact(): boolean {
    return this.access.scope.backend.isWallTimeExact === true;
  }

  get #skewMs(): number {
    return wallMsOf(this.access.scope.backend) - this.clock.now();
  }

  /** Returns one page of the jobs in a state, by lane, rank and time. It reads no value. */
  async list(
    state: JobState,
    { limit, after, backFrom, mayBePartial = false }: JobQuery,
  ): Promise<JobPage> {
    const selection = selectionOf(
      this.#index,
      QUEUE_INDEX,
      backFrom === undefined
        ? { prefix: [state] }
        : { end: [state, null, null, backFrom + 1], reverse: true },
    );
    const wanted = { selection, after, limit, mayBePartial };
    const page = await readPage(this.#index, QUEUE_INDEX, wanted, {});
    const { positions, next } = page.candidates();
    const listed = positions.map((position) => {
      const start = entryAt(position).length - NUMBER_LENGTH;
      const at = position[start] === NUMBER ? numberPartAt(position, start) : 0;
      return { key: keyAt(this.access.name, position), at, position };
    });
    const lacks = page.isCovered ? undefined : (partition: number) => !page.hasQuorum(partition);
    return { listed, hasMore: next !== undefined, lacks };
  }

  partitionOf(key: Key): number {
    return this.rows.layout().partitioner.of(key);
  }

  async read(key: Key): Promise<StoredJob | undefined> {
    const stored = await this.#index.read(key, {});
    this.largestBytes = Math.max(this.largestBytes * 0.99, stored?.siblings[0]!.length ?? 0);
    const record = stored && decodeRecord(stored.siblings[0]!);
    return record && { key, record, version: parseVersion(stored.version) };
  }

  /**
   * Only an ordered queue needs the order of the commits. Under another limit, a job joins the list
   * of its tenant once it is ready, so that it holds no place while it waits for its time.
   */
  enqueueItems(key: Key, job: Omit<NewJob, "tenant" | "entryId">): AtomicItem[] {
    const isOrdered = this.tenantLimit === 1 && this.needsList(key);
    return addItems(key, { ...job, entryId: isOrdered ? newId(this.clock) : undefined });
  }

  /** Returns the step that ends a job, and frees its place in the list of its tenant. */
  endOf(key: Key, { entryId }: JobRecord, expected: JobFields): JobStep {
    const hasList = entryId !== undefined || this.needsList(key);
    return { key, expected, others: hasList ? [triggerItem(key)] : [] };
  }

  /** Returns false if the job has changed, and nothing was written. */
  async step(step: JobStep): Promise<boolean> {
    const hasOthers = (step.others?.length ?? 0) > 0;
    try {
      const reply = await this.send(stepItems(step, hasOthers));
      return hasOthers || (reply !== undefined && reply !== false);
    } catch (error) {
      if (hasJobChanged(error)) return false;
      throw error;
    }
  }

  /** Stores the items atomically. A single command returns its reply, and may share a request. */
  send(items: readonly AtomicItem[], options: TransactionOptions = {}): Promise<unknown> {
    const { bucket } = this.access;
    if (items.length > 1) return sendAtomicBatch(bucket, { checks: [], items }, options, () => {});
    const { key, body } = items[0] as { readonly key: Key; readonly body: CommandCall };
    return sendCommand({ ...bucket, key }, body, options);
  }

  /** Stores the items, and returns true, if a trigger or a schedule still has its version. */
  write({ key, version }: StoredJob, items: readonly AtomicItem[]): Promise<boolean> {
    const batch = { checks: [{ key, version }], items };
    const [onStored, onConflict] = [(): boolean => true, (): boolean => false];
    return sendAtomicBatch(this.access.bucket, batch, {}, onStored, onConflict);
  }
}

/** Whether a required step has refused its atomic batch or its transaction. */
export function hasJobChanged(error: unknown): boolean {
  return GrammeError.is(error, "WRONG_TYPE") && error.message.includes(JOB_HAS_CHANGED);
}

function otherLimit({ access: { name }, tenantLimit }: JobStore, stated: number): GrammeError {
  const describe = (limit = Infinity): string =>
    limit === Infinity ? "no tenant limit" : `the tenant limit ${limit}`;
  const [actual, opened] = [describe(tenantLimit), describe(stated)];
  const problem = `queue ${name} has ${actual}, but was opened with ${opened}`;
  const change =
    stated === Infinity ? `unset ${name} tenant-limit` : `set ${name} --tenant-limit ${stated}`;
  const remedy = `Open it without ordered and tenantLimit, or run gramme bucket ${change}`;
  return new GrammeError("KIND_MISMATCH", problem, { remedy });
}

/** Returns a position after all ready jobs that have the lane of this one. */
export function afterLane({ position }: Listed): string {
  return entryAt(position).slice(0, -2 * NUMBER_LENGTH) + AFTER_ALL;
}

/** Whether the error, or one of its causes, is a failure of the cluster that will pass. */
export function isOutage(error: unknown): boolean {
  const seen = new Set<unknown>();
  for (let each = error; each instanceof Error && !seen.has(each); each = each.cause) {
    if (isTemporary(each) || (GrammeError.is(each) && OUTAGE_CODES.includes(each.code))) {
      return true;
    }
    seen.add(each);
  }
  return false;
}
