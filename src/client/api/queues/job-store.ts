/** The requests for the bucket of one queue: its declaration, its index, and conditional writes. */
import { ABSENT_VERSION, type KeyVersion } from "../../../core/model/crdt/key-version.ts";
import {
  isQueue,
  QUEUE_INDEX,
  QUEUE_INDEXES,
} from "../../../core/model/buckets/index-definition.ts";
import { AFTER_ALL, encodeEntry, entryAt, keyAt } from "../../../core/model/buckets/index-entry.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { NUMBER, numberPartAt } from "../../../core/model/keys/tuple-part.ts";
import { scopeOf } from "../../../core/model/ring/scope.ts";
import {
  type AtomicItem,
  decodeAtomicResults,
  decodeConflict,
} from "../../../core/protocol/atomic-batch.ts";
import { IndexPage } from "../../../core/protocol/index-page.ts";
import { clockOf } from "../../request/call.ts";
import { wallMsOf } from "../../request/call-ids.ts";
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
import { decodeRecord, type JobRecord } from "./job-record.ts";
import type { JobState } from "./queue-contract.ts";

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

interface PendingWrite {
  readonly checked: StoredJob | undefined;
  readonly items: readonly AtomicItem[];
  readonly resolve: (version: KeyVersion | undefined) => void;
  readonly reject: (error: unknown) => void;
}

/** The last reading of a node's wall time. The other times are those of the monotonic clock. */
interface TimeReading {
  readonly wallMs: number;
  readonly sentAt: number;
  readonly receivedAt: number;
  /** The difference between the client's two clocks, which changes if its wall clock jumps. */
  readonly skewMs: number;
}

const NUMBER_LENGTH = encodeEntry([0]).length;
const BATCH_MAX = { items: 256, bytes: 256 * 1024 };
const READING = { ageMsMax: 60_000, errorMsMax: 100 };
/**
 * These say nothing about a job, although a client does not retry them by itself. `TIMED_OUT` is
 * not among them, because a handler can cause it on a healthy cluster, in every attempt.
 */
const OUTAGE_CODES: readonly ErrorCode[] = ["DISK_FULL", "OUT_OF_MEMORY", "INDEX_NOT_READY"];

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
  /** The writes of this tick, by scope. A batch across scopes would be slower than its parts. */
  readonly #pending: Map<number, PendingWrite[]> = new Map();
  readonly #pendingKeys: Set<Key> = new Set();

  constructor(access: BucketAccess<unknown>) {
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
    if (this.access.bucket.declaration?.holds !== false && this.isDeclared) return undefined;
    return (this.#declaring ??= outsideCallback(() => this.#declare()).finally(() => {
      this.#declaring = undefined;
    }));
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
    await catalogue!.change(access.name, { indexes: QUEUE_INDEXES });
    await backend.refreshLayout?.();
  }

  /** A time that the cluster has reached. It needs an earlier response from the index. */
  get reachedMs(): number {
    const { wallMs, receivedAt } = this.#reading!;
    return wallMs + Math.floor(this.clock.now() - receivedAt);
  }

  /** A time that the cluster has not passed. Without a reading, it is the client's wall time. */
  get nowMs(): number {
    if (this.#reading === undefined) return wallMsOf(this.access.scope.backend);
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

  get #skewMs(): number {
    return wallMsOf(this.access.scope.backend) - this.clock.now();
  }

  /** Returns one page of the jobs in a state, by lane and then by time. It reads no value. */
  async list(
    state: JobState,
    { limit, after, backFrom, mayBePartial = false }: JobQuery,
  ): Promise<JobPage> {
    const selection = selectionOf(
      this.#index,
      QUEUE_INDEX,
      backFrom === undefined
        ? { prefix: [state] }
        : { end: [state, null, backFrom + 1], reverse: true },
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
   * Stores the items atomically if `checked` still has its version, and otherwise returns
   * undefined. It returns the new version of the first item. The writes of one tick share a batch.
   */
  write(
    checked: StoredJob | undefined,
    items: readonly AtomicItem[],
  ): Promise<KeyVersion | undefined> {
    return new Promise((resolve, reject) => {
      // A batch makes all checks before its writes, so this check would miss the pending write.
      if (checked !== undefined && this.#pendingKeys.has(checked.key)) this.#flush();
      for (const { key } of items) this.#pendingKeys.add(key);
      if (this.#pending.size === 0) void Promise.resolve().then(() => this.#flush());
      const scope = scopeOf(this.rows.layout().partitioner, items[0]!.key);
      const writes = this.#pending.get(scope) ?? [];
      this.#pending.set(scope, writes);
      writes.push({ checked, items, resolve, reject });
    });
  }

  #flush(): void {
    for (const writes of this.#pending.values()) {
      let [start, items, bytes] = [0, 0, 0];
      for (const [at, write] of writes.entries()) {
        items += write.items.length;
        for (const item of write.items) bytes += bytesOf(item);
        if (at < writes.length - 1 && items < BATCH_MAX.items && bytes < BATCH_MAX.bytes) continue;
        void this.#send(writes.slice(start, at + 1));
        [start, items, bytes] = [at + 1, 0, 0];
      }
    }
    this.#pending.clear();
    this.#pendingKeys.clear();
  }

  async #send(writes: readonly PendingWrite[]): Promise<void> {
    const conditional = writes.filter(({ checked }) => checked !== undefined);
    const checks = conditional.map(({ checked }) => ({
      key: checked!.key,
      version: checked!.version,
    }));
    const batch = { checks, items: writes.flatMap(({ items }) => items) };
    const onStored = ({ result }: { readonly result: Uint8Array }): void => {
      const results = decodeAtomicResults(result)!;
      let at = 0;
      for (const { items, resolve } of writes) {
        resolve(results[at]!.version ?? ABSENT_VERSION);
        at += items.length;
      }
    };
    const onConflict = (conflict: Uint8Array): void => {
      const failed = new Set(decodeConflict(conflict)!.map(({ index }) => conditional[index]!));
      for (const { resolve } of failed) resolve(undefined);
      if (failed.size < writes.length) void this.#send(writes.filter((each) => !failed.has(each)));
    };
    try {
      await sendAtomicBatch(this.access.bucket, batch, {}, onStored, onConflict);
    } catch (error) {
      // One job that a node refuses must not fail the others.
      if (writes.length > 1 && !isOutage(error)) for (const each of writes) void this.#send([each]);
      else for (const { reject } of writes) reject(error);
    }
  }
}

/** Returns a position after all ready jobs that have the lane of this one. */
export function afterLane({ position }: Listed): string {
  return entryAt(position).slice(0, -NUMBER_LENGTH) + AFTER_ALL;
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

function bytesOf(item: AtomicItem): number {
  if (item.operation !== "mutate") return item.value.length;
  return item.body.command.inputSize?.(item.body.input).bytes ?? 0;
}
