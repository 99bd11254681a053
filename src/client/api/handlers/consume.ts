/**
 * Implements `consume`: a named feed that enqueues its changes, and a worker of that queue.
 *
 *     feed ── in the process with the lease ──▶ queue _BUCKET.NAME ─ in every process ──▶ handler
 */
import { needsLinearizable } from "../../../core/model/buckets/catalogue.ts";
import { isQueue, QUEUE_INDEX } from "../../../core/model/buckets/index-definition.ts";
import { INDEX_PAGE_MAX } from "../../../core/protocol/index-query.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { mapConcurrent } from "../../request/map-concurrent.ts";
import { BucketAccess } from "../buckets/bucket-access.ts";
import { confirmInCatalogue } from "../buckets/declaration.ts";
import { CatalogueClient } from "../catalogue-client.ts";
import type { Change, EncodedChange } from "../change.ts";
import type { Changes } from "../changes.ts";
import { readPage, selectionOf } from "../indexes/index-reader.ts";
import { type NamedConsumer, pause } from "../named-consumer.ts";
import { isOutage } from "../queues/job-store.ts";
import { Queue } from "../queues/queue.ts";
import type { Job, JobFailure, WorkOptions } from "../queues/queue-contract.ts";
import { OUTAGE_PAUSE_MS } from "../queues/running-job.ts";
import { warn, Worker } from "../queues/worker.ts";
import { changeCodec, digestOf, type FedChange } from "./change-job.ts";
import { lastLeaseOf, type Lease } from "./consumer-lease.ts";
import type { ChangeJob, ConsumeOptions } from "./handler-contract.ts";
import { enqueueOnce } from "./markers.ts";

export interface ConsumeSource {
  readonly bucket: BucketAccess<unknown>;
  readonly queueName: string;
  readonly consumer: NamedConsumer;
  /** Has the origin of each change of the feeds. */
  readonly encodings: WeakMap<object, EncodedChange>;
  /** It has been started. */
  readonly firstFeed: Changes<unknown>;
  openFeed(): Changes<unknown>;
}

/** A journal drops its entries some time after its retention. */
const RETENTION_MARGIN_MS = 3_600_000;
const DRAIN_POLL_MS = { first: 5, max: 500 };

/** Returns the queue of a consumer. It must not declare one, because it cannot know the group. */
export async function existingQueue(bucket: BucketAccess<unknown>, name: string): Promise<unknown> {
  const { rows } = bucket.journals();
  await bucket.scope.backend.refreshLayout?.();
  if (isQueue(rows.layout().catalogue.get(name))) return new Queue(accessOf(bucket, name));
  const remedy = "Check the name of the consumer. Its first call of consume creates the queue";
  throw new GrammeError("INVALID_ARGUMENT", `there is no queue ${name}`, { remedy });
}

function accessOf({ scope, name, codec }: BucketAccess<unknown>, queue: string) {
  return new BucketAccess({ scope, name: queue, codec: changeCodec(name, codec) });
}

export class Consumption {
  readonly #source: ConsumeSource;
  readonly #options: ConsumeOptions;
  readonly #access: BucketAccess<unknown>;
  readonly #queue: Queue<unknown>;
  readonly #worker: Worker;
  readonly #stopping: AbortController = new AbortController();
  #feed: Changes<unknown>;

  constructor(
    source: ConsumeSource,
    handler: (change: never, job: ChangeJob) => unknown,
    options: ConsumeOptions,
  ) {
    const { prefix: _, snapshot: __, untilCaughtUp: ___, group: ____, ...ofWork } = options;
    this.#source = source;
    this.#options = options;
    this.#feed = source.firstFeed;
    this.#access = accessOf(source.bucket, source.queueName);
    this.#queue = new Queue(this.#access);
    const run = (job: Job<unknown>): unknown => handler(job.value as never, job);
    const { signal } = this.#stopping;
    this.#worker = new Worker(this.#access, { limit: 1 }, run, {
      ...(ofWork as WorkOptions),
      signal,
    });
  }

  async run(): Promise<void> {
    const { signal } = this.#options;
    signal?.addEventListener("abort", this.#stop);
    try {
      await this.#withFeed((feed) => feed.start().then(() => this.#declareQueue()));
      if (this.#isStopping) return;
      const feeding = this.#withFeed((feed) => this.#follow(feed)).then(() => this.#drain());
      const both = [this.#worker.run(), feeding].map((each) => each.finally(this.#stop));
      await Promise.allSettled(both);
      await Promise.all(both);
    } finally {
      signal?.removeEventListener("abort", this.#stop);
    }
  }

  get #isStopping(): boolean {
    const isAborted = this.#stopping.signal.aborted || this.#options.signal?.aborted === true;
    return isAborted || this.#access.scope.isClosed;
  }

  get #catalogue() {
    return this.#worker.jobs.rows.layout().catalogue;
  }

  readonly #stop = (): void => {
    this.#stopping.abort();
    this.#feed.close();
  };

  /** Repeats a step through outages, until it succeeds or the consumer stops. */
  async #untilDone(step: () => Promise<unknown>): Promise<void> {
    const { onError = (failure: JobFailure) => warn(this.#queue.name, failure) } = this.#options;
    while (!this.#isStopping) {
      try {
        await step();
        return;
      } catch (error) {
        if (this.#isStopping) return;
        if (!isOutage(error)) throw error;
        await onError({ type: "outage", error, key: undefined });
        await pause(this.#source.consumer.clock, OUTAGE_PAUSE_MS, this.#stopping.signal);
      }
    }
  }

  /** A feed cannot go on after an error, so the next try of the step gets a new one. */
  #withFeed(step: (feed: Changes<unknown>) => Promise<void>): Promise<void> {
    return this.#untilDone(() =>
      step(this.#feed).catch((error: unknown) => {
        this.#feed.close();
        this.#feed = this.#source.openFeed();
        throw error;
      }),
    );
  }

  async #declareQueue(): Promise<void> {
    const { name, scope } = this.#access;
    await scope.backend.refreshLayout?.();
    const { group = this.#catalogue.groupOf(this.#source.bucket.name) } = this.#options;
    const isPlaced = isQueue(this.#catalogue.get(name)) || !this.#catalogue.isSharded(name);
    const placement = isPlaced || group === undefined ? {} : { group };
    const stated = { kind: "linearizable", ...placement } as const;
    await confirmInCatalogue(
      scope.backend,
      new CatalogueClient(scope.admin!),
      name,
      stated,
      scope.pages,
    );
    await this.#worker.jobs.ready();
  }

  async #follow(feed: Changes<unknown>): Promise<void> {
    const { bucket, consumer } = this.#source;
    for await (const { changes, lease: id } of feed.batches()) {
      if (!bucket.isLinearizable) {
        throw new GrammeError("KIND_MISMATCH", needsLinearizable(bucket.name, "a feed handler"));
      }
      if (id === undefined) continue;
      const lease = lastLeaseOf(consumer)!;
      let isEnqueued = false;
      // A new feed would repeat a snapshot from its start, so an outage repeats only this batch.
      await this.#untilDone(async () => {
        if (!(await lease.confirm())) return;
        await this.#enqueue(changes, lease);
        isEnqueued = true;
      });
      // After the release, the feed can no longer commit the cursor of the unfinished batch.
      if (!isEnqueued) await lease.release();
    }
  }

  async #enqueue(changes: readonly Change<unknown>[], lease: Lease): Promise<void> {
    const { bucket, consumer, encodings } = this.#source;
    const fed: FedChange[] = [];
    for (const change of changes) {
      if (change.type === "gap") {
        await this.#queue.enqueue(["~gap", digestOf(change.cursor)], { kind: "gap" });
        continue;
      }
      const [{ isSnapshot, position }, encoded] = [change, encodings.get(change)!];
      if ((position ?? encoded.read) === undefined) {
        const problem =
          `consumer ${consumer.name} has changes from when ${bucket.name} was a Dynamo bucket, ` +
          "which a handler could get twice";
        const remedy = "Read them with changes(), or remove the consumer and start with a snapshot";
        throw new GrammeError("KIND_MISMATCH", problem, { remedy });
      }
      fed.push({ encoded, isSnapshot, position });
    }
    const retentionMs = this.#catalogue.get(bucket.name)?.journal?.retentionMs ?? 0;
    const readTtlMs = retentionMs + RETENTION_MARGIN_MS;
    await enqueueOnce({ access: this.#access, queue: this.#queue, lease, readTtlMs }, fed);
  }

  /**
   * Waits until the queue has only dead letters. One query cannot miss a job that changes state.
   */
  #drain(): Promise<void> {
    return this.#untilDone(async () => {
      const index = this.#access.indexSource();
      // Of all states, only "dead" sorts before "delayed".
      const selection = selectionOf(index, QUEUE_INDEX, { start: ["delayed"] });
      for (let [ms, limit] = [DRAIN_POLL_MS.first, 1]; !this.#isStopping; ms *= 2) {
        const page = await readPage(index, QUEUE_INDEX, { selection, after: undefined, limit }, {});
        const { keys, next } = page.candidates();
        // A replica that has missed writes lists jobs that have ended, until it is repaired.
        const found = await mapConcurrent(keys, (key) => this.#worker.jobs.read(key));
        if (found.every((job) => job === undefined || job.record.state === "dead")) {
          if (next === undefined) return;
          limit = Math.min(4 * limit, INDEX_PAGE_MAX);
        } else limit = Math.ceil(limit / 2);
        const { clock } = this.#source.consumer;
        await pause(clock, Math.min(ms, DRAIN_POLL_MS.max), this.#stopping.signal);
      }
    });
  }
}
