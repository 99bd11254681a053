/**
 * The size limits of buckets. This file routes inputs to the buckets that have a limit, and passes
 * reads on to the node that would evict the key. See docs/internals/size-limits.md.
 *
 * While no bucket has a limit, each method returns after one comparison.
 */
import type { Instant } from "../../base/instant.ts";
import { WorkTimer } from "../../base/work-timer.ts";
import { hasSizeLimit } from "../../model/buckets/catalogue.ts";
import { bucketOf, type Key } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import { writtenItemsOf } from "../../protocol/atomic-batch.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import type { Subsystem, MessageHandlers } from "../../protocol/subsystem.ts";
import { CombinedLimit } from "./combined-limit.ts";
import { Coordinators } from "./coordinators.ts";
import type { SizeLimitDeps } from "./deps.ts";
import { LimitedBucket, type SharedBucketState } from "./limited-bucket.ts";
import {
  type SizeLimitMessage,
  sizeLimitEnvelope,
  USED_KEYS_MAX,
  type SizeLimitEnvelope,
} from "./messages.ts";
import type { BucketUsageReport } from "./admin.ts";

const NEVER = Number.POSITIVE_INFINITY;
/** Reads are collected for this long before they are sent. */
const USED_KEYS_DELAY_MS = 10;
/** The rows are counted again once the disk has rejected no write for this long. */
const RECOUNT_DELAY_MS = 2_000;

export class SizeLimits implements Subsystem {
  readonly handlers: MessageHandlers<SizeLimitEnvelope> = {
    "size-limit": (now, from, { payload }) => this.receive(now, from, payload),
  };
  readonly #deps: SizeLimitDeps;
  readonly #coordinators: Coordinators;
  readonly #buckets: Map<string, LimitedBucket> = new Map();
  readonly #usedKeys: Map<NodeId, Set<Key>> = new Map();
  readonly #shared: SharedBucketState;
  #sendUsedAt: Instant = NEVER;
  #recountAt: Instant = NEVER;

  constructor(deps: SizeLimitDeps) {
    this.#deps = deps;
    this.#coordinators = new Coordinators(deps);
    const timer = new WorkTimer(deps.deadlines, {
      dueAt: () => this.#dueAt(),
      run: (now) => this.#run(now),
    });
    this.#shared = { memoryBytes: 0, timer };
  }

  /** The memory of the indexes. */
  get memoryBytes(): number {
    return this.#shared.memoryBytes;
  }

  /** Returns the key's bucket if it has a limit. */
  of(key: Key): LimitedBucket | undefined {
    return this.#buckets.size === 0 ? undefined : this.#buckets.get(bucketOf(key));
  }

  /** Returns the limit of all buckets that the request writes. */
  ofWrite(request: ClientRequest): LimitedBucket | CombinedLimit | undefined {
    if (this.#buckets.size === 0 || request.operation !== "batch") return this.of(request.key);
    const written = writtenItemsOf(request.body);
    const limits = new Set(written.map(({ key }) => this.of(key)));
    if (limits.size < 2) return this.of((written[0] ?? request).key);
    const parts = [...limits]
      .filter((limit) => limit !== undefined)
      .map((limit) => {
        const items = written.filter(({ key }) => this.of(key) === limit);
        const body = { checks: [], items };
        return [limit, { ...request, key: items[0]!.key, body }] as const;
      });
    return new CombinedLimit(parts);
  }

  start(now: Instant): void {
    this.onLayout(now);
    this.#shared.timer.start(now);
  }

  /** Call this whenever partitions may have other coordinators. */
  onLayout(now: Instant): void {
    const { catalogue } = this.#deps.layout();
    this.#coordinators.onLayout();
    for (const [name, bucket] of this.#buckets) {
      if (hasSizeLimit(catalogue.get(name) ?? {})) continue;
      this.#buckets.delete(name);
      bucket.close(now);
    }
    for (const [name, settings] of catalogue.entries) {
      if (!hasSizeLimit(settings)) continue;
      if (this.#buckets.size === 0) this.#coordinators.expectReports(now);
      const bucket =
        this.#buckets.get(name) ??
        new LimitedBucket(this.#deps, name, this.#coordinators, this.#shared);
      this.#buckets.set(name, bucket);
      bucket.configure(now, settings);
    }
    this.#countMemory();
    this.#shared.timer.update(now);
  }

  /** Reports at once, so that the peer learns whether it is behind. */
  onPeerUp(now: Instant, peer: NodeId): void {
    this.#coordinators.onConnected(now, peer);
    if (this.#buckets.size > 0) this.onLayout(now);
  }

  /** Call this when anti-entropy has repaired the partition's writes from before `asOf`. */
  onRepaired(partition: number, asOf: Instant): void {
    this.#coordinators.onRepaired(partition, asOf);
  }

  /** Records a client's request as a use of its key. A put counts when its row is written. */
  onRequest(now: Instant, { key, operation }: ClientRequest): void {
    if (this.#buckets.size === 0) return;
    if (operation === "get" || operation === "query" || operation === "mutate") {
      this.onUse(now, key);
    }
  }

  onUse(now: Instant, key: Key): void {
    const bucket = this.of(key);
    if (bucket?.isLru !== true) return;
    const partition = this.#deps.layout().partitioner.of(key);
    bucket.touch(now, partition, key);
    const coordinator = this.#coordinators.of(partition);
    if (coordinator === undefined || coordinator === this.#deps.self) return;
    const keys = this.#usedKeys.get(coordinator) ?? new Set();
    this.#usedKeys.set(coordinator, keys.add(key));
    if (keys.size === USED_KEYS_MAX) this.#sendUsed(coordinator, keys);
    else this.#sendUsedAt = Math.min(this.#sendUsedAt, now + USED_KEYS_DELAY_MS);
    this.#shared.timer.fireBy(now, this.#sendUsedAt);
  }

  /** A row is counted before the disk accepts it, so a rejected write leaves the count wrong. */
  onWriteRejected(now: Instant): void {
    if (this.#buckets.size > 0) this.#recountAt = now + RECOUNT_DELAY_MS;
    this.#shared.timer.fireBy(now, this.#recountAt);
  }

  receive(now: Instant, from: NodeId, message: SizeLimitMessage): void {
    if (message.kind === "usage-report") {
      if (this.#coordinators.onReport(now, from, message)) this.onLayout(now);
      return this.#buckets.get(message.bucket)?.onReport(now, from, message);
    }
    const { partitioner } = this.#deps.layout();
    for (const key of message.keys) this.of(key)?.touch(now, partitioner.of(key), key);
  }

  #dueAt(): Instant {
    let at = Math.min(this.#sendUsedAt, this.#recountAt);
    for (const { dueAt } of this.#buckets.values()) at = Math.min(at, dueAt);
    return at;
  }

  #run(now: Instant): void {
    if (now >= this.#sendUsedAt) {
      this.#sendUsedAt = NEVER;
      for (const [to, keys] of this.#usedKeys) this.#sendUsed(to, keys);
    }
    if (now >= this.#recountAt) {
      this.#recountAt = NEVER;
      for (const { usage } of this.#buckets.values()) usage.recount();
    }
    for (const bucket of this.#buckets.values()) bucket.advance(now);
    this.#countMemory();
  }

  report(): readonly BucketUsageReport[] {
    return Array.from(this.#buckets, ([bucket, { usage, evictor }]) => {
      return { bucket, keys: usage.keys, bytes: usage.bytes, evictedKeys: evictor.evictedCount };
    });
  }

  #countMemory(): void {
    const shared = this.#shared;
    shared.memoryBytes = 0;
    for (const { usage } of this.#buckets.values()) shared.memoryBytes += usage.index.memoryBytes;
  }

  #sendUsed(to: NodeId, keys: ReadonlySet<Key>): void {
    this.#usedKeys.delete(to);
    this.#deps.effects.send(to, sizeLimitEnvelope({ kind: "keys-used", keys: [...keys] }));
  }
}
