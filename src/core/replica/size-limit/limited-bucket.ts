/**
 * Enforces the size limit of one bucket on one node.
 *
 *     policy   at the limit                    3 % above it
 *     reject   writes that add data fail
 *     lru      keys are evicted                writes that add data wait, in order, for eviction
 */
import type { Instant } from "../../base/instant.ts";
import type { WorkTimer } from "../../base/work-timer.ts";
import { type BucketRules, type BucketSettings } from "../../model/buckets/catalogue.ts";
import type { Key } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import { addsData } from "../../protocol/adds-data.ts";
import { ATOMIC_ITEMS_MAX, type AtomicItem } from "../../protocol/atomic-batch.ts";
import { type Failed, failed } from "../../protocol/outcomes.ts";
import { paddedBytes } from "../../protocol/request-memory.ts";
import { payloadBytes, callBytes } from "../../protocol/request-size.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import { BucketUsage } from "./bucket-usage.ts";
import type { Coordinators } from "./coordinators.ts";
import type { SizeLimitDeps } from "./deps.ts";
import { Evictor } from "./evictor.ts";
import { type PartitionSize, sizeLimitEnvelope, type UsageReport } from "./messages.ts";
import type { RecencyIndex, Size } from "./recency-index.ts";

const NEVER = Number.POSITIVE_INFINITY;
/** Writes wait while the bucket is larger than this multiple of its limit. */
const STALL_RATIO = 1.03;
/** The pause between two sweeps for expired keys. */
const SWEEP_MS = 1_000;
/** The time between two passes. It lets the evictions of peers arrive. */
const PASS_MS = 2;
/**
 * A node reports at once when the unreported changes of all nodes could add up to this fraction of
 * the limit. Smaller changes are reported after `changed`, and a report is repeated after `idle`.
 */
const UNREPORTED_RATIO = 0.02;
const REPORT_MS = { changed: 100, idle: 2_000 };

/** The state that all buckets of a node share. Each one updates it, so requests need no loop. */
export interface SharedBucketState {
  /** The memory of the indexes. */
  memoryBytes: number;
  readonly timer: WorkTimer;
}

export class LimitedBucket {
  readonly usage: BucketUsage;
  readonly evictor: Evictor;
  readonly #deps: SizeLimitDeps;
  readonly #name: string;
  readonly #coordinators: Coordinators;
  readonly #shared: SharedBucketState;
  #maxKeys = NEVER;
  #maxBytes = NEVER;
  #isLru = false;
  /** The growth of the writes that are in a commit log, and not in the rows yet. */
  readonly #reserved = { keys: 0, bytes: 0 };
  #passAt: Instant = NEVER;
  #lastPassAt: Instant = -NEVER;
  /** The first pass waits for peers to connect, because they may show that this node is behind. */
  #firstPassAt: Instant = NEVER;
  #reportAt: Instant = NEVER;
  #reportedAt: Instant = -NEVER;
  #sweepAt: Instant = NEVER;
  /** The wall-clock time at which a sweep has last stopped counting an expired key. */
  #uncountedAtMs = 0;
  /** The changes since the last report, as a fraction of the limit. */
  #unreported = 0;
  #reportedEvictions = 0;
  /** False while no node can evict. Writes then go on, because waiting would not help. */
  #canEvict = true;
  /** The function that resumes each waiting write, oldest first, and the keys of that write. */
  readonly #waiting: Map<(now: Instant) => void, readonly Key[]> = new Map();
  /** The number of waiting writes of each key. */
  readonly #waitingByKey: Map<Key, number> = new Map();

  constructor(
    deps: SizeLimitDeps,
    name: string,
    coordinators: Coordinators,
    shared: SharedBucketState,
  ) {
    this.#shared = shared;
    this.#deps = deps;
    this.#name = name;
    this.#coordinators = coordinators;
    this.usage = new BucketUsage(deps, name, coordinators);
    this.evictor = new Evictor(deps, this.usage, coordinators, () => this.#excessKeys());
  }

  get isLru(): boolean {
    return this.#isLru;
  }

  /** The time of the next pass, report, sweep or slice of the count. */
  get dueAt(): Instant {
    const scanAt = this.usage.isCounted ? NEVER : this.#deps.job.readyAt;
    return Math.min(this.#passAt, this.#reportAt, this.#sweepAt, scanAt);
  }

  get isStalled(): boolean {
    return this.#waiting.size > 0 || this.#isFarOver;
  }

  /** A write that adds no data waits only to stay behind an earlier write of the same key. */
  mustWait(request: ClientRequest): boolean {
    if (!this.isStalled) return false;
    if (request.operation === "transaction") return true;
    return addsData(request) || keysOf(request).some((key) => this.#waitingByKey.has(key));
  }

  configure(now: Instant, { maxKeys = NEVER, maxBytes = NEVER, policy }: BucketSettings): void {
    this.#maxKeys = maxKeys;
    this.#maxBytes = maxBytes;
    this.#isLru = policy === "lru";
    this.#firstPassAt = Math.min(this.#firstPassAt, now + REPORT_MS.changed);
    this.usage.onLayout();
    // Reports that arrive out of order change the coordinators, so each must not cause new ones.
    this.#reportAt = Math.min(this.#reportAt, Math.max(now, this.#reportedAt + REPORT_MS.changed));
    this.#schedulePass(now);
  }

  /** Lets all waiting writes run, because the limit is being removed. */
  close(now: Instant): void {
    this.#isLru = false;
    this.#resumeWrites(now);
  }

  /** Returns the failure of a write that the limit does not allow. */
  check(
    request: ClientRequest,
    partition: number,
    uncommittedKeys = 0,
    uncommittedBytes = 0,
  ): Failed | undefined {
    const { index } = this.usage;
    const keys = this.usage.keys + uncommittedKeys;
    const bytes = this.usage.bytes + uncommittedBytes;
    const { key, operation } = request;
    const written = key.length + payloadBytes(request) + paddedBytes(request);
    if (this.#isLru) {
      // Storing this value would evict everything else, and then the value itself.
      if (written <= this.#maxBytes || !addsData(request)) return undefined;
      const detail = `the write has ${written} bytes, but maxBytes of bucket ${this.#name} is`;
      const counts = { needed: this.#maxBytes, got: written };
      return failed("BUCKET_FULL", `${detail} ${this.#maxBytes}`, counts);
    }
    const newKeysMax = operation === "batch" ? ATOMIC_ITEMS_MAX : 1;
    if (keys + newKeysMax <= this.#maxKeys && bytes + written <= this.#maxBytes) return undefined;
    if (!addsData(request)) return undefined;
    const growth = growthOf(
      request,
      this.#deps.layout().catalogue.rules(this.#name),
      index,
      partition,
    );
    if (growth.keys > 0 && keys + growth.keys > this.#maxKeys) {
      return this.#full(keys, "keys", "maxKeys", this.#maxKeys);
    }
    if (growth.bytes <= 0 || bytes + growth.bytes <= this.#maxBytes) return undefined;
    return this.#full(bytes, "bytes", "maxBytes", this.#maxBytes);
  }

  reserve(request: ClientRequest, partition: number): Failed | (() => void) | undefined {
    if (!addsData(request)) return undefined;
    const reserved = this.#reserved;
    const excess = this.check(request, partition, reserved.keys, reserved.bytes);
    if (excess !== undefined) return excess;
    const growth = growthOf(
      request,
      this.#deps.layout().catalogue.rules(this.#name),
      this.usage.index,
      partition,
    );
    const count = (sign: 1 | -1): void => {
      reserved.keys += sign * Math.max(0, growth.keys);
      reserved.bytes += sign * Math.max(0, growth.bytes);
    };
    count(1);
    return () => count(-1);
  }

  /** Queues a stalled write. Returns a function that removes it from the queue. */
  wait(now: Instant, request: ClientRequest, resume: (now: Instant) => void): () => void {
    const keys = keysOf(request);
    this.#waiting.set(resume, keys);
    for (const key of keys) this.#waitingByKey.set(key, (this.#waitingByKey.get(key) ?? 0) + 1);
    this.#schedulePass(now);
    return () => this.#dequeue(resume);
  }

  onRow(now: Instant, partition: number, key: Key, row: Uint8Array | undefined): void {
    const { usage } = this;
    const before = this.#fill;
    const memoryBefore = usage.index.memoryBytes;
    usage.onRow(now, partition, key, row);
    this.evictor.onRow(key);
    this.#scheduleSweep(now);
    this.#shared.memoryBytes += usage.index.memoryBytes - memoryBefore;
    if (this.#coordinators.of(partition) === this.#deps.self) {
      this.#onChange(now, Math.abs(this.#fill - before));
    }
    this.#schedulePass(now);
  }

  touch(now: Instant, partition: number, key: Key): void {
    this.usage.index.touch(now, partition, key);
    this.#onChange(now, 0);
  }

  onReport(now: Instant, from: NodeId, report: UsageReport): void {
    for (const size of report.sizes) this.usage.onReported(size);
    this.evictor.onReport(now, from, report);
    this.#schedulePass(now, this.#waiting.size > 0 ? 0 : PASS_MS);
  }

  advance(now: Instant): void {
    // Expired values return if the clock is set back.
    if (this.#deps.wallMs() < this.#uncountedAtMs) {
      this.#uncountedAtMs = 0;
      this.usage.recount();
    }
    if (!this.usage.isCounted && now >= this.#deps.job.readyAt) {
      this.usage.scanSlice(now);
      this.#scheduleSweep(now);
      this.#onChange(now, 0);
      this.#schedulePass(now);
    }
    if (now >= this.#sweepAt) this.#sweep(now);
    if (now >= this.#passAt) this.#runPass(now);
    if (now >= this.#reportAt) this.#report(now);
  }

  /** The size as a fraction of the limit. */
  get #fill(): number {
    return Math.max(this.usage.keys / this.#maxKeys, this.usage.bytes / this.#maxBytes);
  }

  get #isOver(): boolean {
    return this.#isLru && this.#fill > 1;
  }

  get #isFarOver(): boolean {
    if (!this.#isLru || !this.#canEvict) return false;
    const keys = this.usage.keys + this.#reserved.keys;
    const bytes = this.usage.bytes + this.#reserved.bytes;
    return Math.max(keys / this.#maxKeys, bytes / this.#maxBytes) > STALL_RATIO;
  }

  /** Estimates the number of keys to evict, assuming that they have the average size. */
  #excessKeys(): number {
    const { keys, bytes } = this.usage;
    const forBytes = bytes > this.#maxBytes ? Math.ceil(keys * (1 - this.#maxBytes / bytes)) : 0;
    return Math.max(0, keys - this.#maxKeys, forBytes);
  }

  #scheduleSweep(now: Instant): void {
    if (this.#sweepAt !== NEVER || !this.usage.index.hasExpiries) return;
    this.#sweepAt = now + SWEEP_MS;
    this.#shared.timer.fireBy(now, this.#sweepAt);
  }

  /**
   * Keeps expired keys from taking the room of live ones. A cache evicts them first, which also
   * frees their values. A quota stops counting them, because only tombstone GC may delete them.
   */
  #sweep(now: Instant): void {
    const { index } = this.usage;
    const isDone = index.sweepSlice(this.#deps.wallMs(), (partition, key) => {
      if (this.#isLru) return index.demote(now, partition, key);
      this.#uncountedAtMs = this.#deps.wallMs();
      this.onRow(now, partition, key, undefined);
    });
    this.#sweepAt = isDone ? NEVER : now + 1;
    this.#scheduleSweep(now);
  }

  #schedulePass(now: Instant, waitMs: number = PASS_MS): void {
    if (!this.#isOver && this.#waiting.size === 0) return;
    const at = Math.max(now, this.#firstPassAt, this.#lastPassAt + waitMs);
    this.#passAt = Math.min(this.#passAt, at);
    this.#shared.timer.fireBy(now, this.#passAt);
  }

  #runPass(now: Instant): void {
    const { evictor } = this;
    this.#lastPassAt = now;
    this.#passAt = NEVER;
    // The reports of peers may show that this node is behind, and that its count is too high.
    const mayEvict = !this.#coordinators.isUndecided(now);
    // A small bucket has room for few writes at a time, so evictions and writes alternate.
    let waiting: number;
    do {
      waiting = this.#waiting.size;
      const stallsWrites = this.#fill > STALL_RATIO;
      this.#canEvict = !this.#isOver || (mayEvict && evictor.run(now, stallsWrites));
      if (this.#isOver) this.#onChange(now, 0);
      else evictor.onWithinLimit(now);
      this.#resumeWrites(now);
    } while (this.#waiting.size < waiting);
    // Rows and reports schedule the next pass, so a node that waits for them need not poll often.
    this.#schedulePass(now, this.#waiting.size > 0 ? PASS_MS : REPORT_MS.changed / 4);
  }

  #resumeWrites(now: Instant): void {
    for (const resume of this.#waiting.keys()) {
      if (this.#isFarOver) return;
      this.#dequeue(resume);
      resume(now);
    }
  }

  #dequeue(resume: (now: Instant) => void): void {
    for (const key of this.#waiting.get(resume) ?? []) {
      const count = this.#waitingByKey.get(key)! - 1;
      if (count === 0) this.#waitingByKey.delete(key);
      else this.#waitingByKey.set(key, count);
    }
    this.#waiting.delete(resume);
  }

  #onChange(now: Instant, fraction: number): void {
    this.#unreported += fraction;
    const isLarge = this.#unreported * this.#deps.layout().nodes.length >= UNREPORTED_RATIO;
    this.#reportAt = Math.min(this.#reportAt, isLarge ? now : now + REPORT_MS.changed);
    this.#shared.timer.fireBy(now, this.#reportAt);
  }

  #report(now: Instant): void {
    const { self, effects, isUp, hasHintsFor } = this.#deps;
    const layout = this.#deps.layout();
    const ageMs = this.evictor.oldestAgeMs(now);
    const state = {
      isEvicting: this.evictor.evictedCount > this.#reportedEvictions,
      hasKeys: ageMs >= 0,
      isBehind: this.#coordinators.isBehind(self),
      oldestAgeMs: Math.max(0, ageMs),
    };
    const partitions = this.#coordinators.isUndecided(now) ? [] : this.#coordinators.own(now);
    for (const { id } of layout.nodes) {
      if (id === self || !isUp(id)) continue;
      const sizes: PartitionSize[] = [];
      for (const partition of partitions) {
        if (this.#coordinators.isCountedBy(id, partition)) continue;
        const { keys, bytes } = this.usage.index.sizeOf(partition);
        sizes.push({ partition, keys, bytes });
      }
      const report = { bucket: this.#name, ...state, hasHints: hasHintsFor(id), sizes };
      effects.send(id, sizeLimitEnvelope({ kind: "usage-report", ...report }));
    }
    // The last report of a burst is repeated soon, in case an earlier one has overtaken it.
    this.#reportAt = now + (this.#unreported > 0 ? REPORT_MS.changed : REPORT_MS.idle);
    this.#reportedAt = now;
    this.#unreported = 0;
    this.#reportedEvictions = this.evictor.evictedCount;
  }

  #full(got: number, unit: string, setting: string, needed: number): Failed {
    const detail = `bucket ${this.#name} has ${got} ${unit}, and its ${setting} is ${needed}`;
    return failed("BUCKET_FULL", detail, { needed, got });
  }
}

function keysOf({ operation, key, body }: ClientRequest): readonly Key[] {
  return operation === "batch" ? body.items.map((item) => item.key) : [key];
}

/**
 * Estimates how much a request that adds data changes the size of its bucket, from the rows of its
 * coordinator. The result is negative if it frees more than it adds.
 */
function growthOf(
  request: ClientRequest,
  rules: BucketRules,
  index: RecencyIndex,
  partition: number,
): Size {
  const writes = request.operation === "batch" ? request.body.items : [request];
  /** The size of each written row after the writes so far, or undefined if it is deleted. */
  const rows = new Map<Key, number | undefined>();
  for (const write of writes) {
    const before = rows.has(write.key) ? rows.get(write.key) : index.rowBytes(partition, write.key);
    rows.set(write.key, rowBytesAfter(write, rules, before));
  }
  const total = { keys: 0, bytes: 0 };
  for (const [key, after] of rows) {
    const before = index.rowBytes(partition, key);
    total.keys += Number(after !== undefined) - Number(before !== undefined);
    total.bytes += (after ?? 0) - (before ?? 0);
  }
  return total;
}

function rowBytesAfter(
  write: AtomicItem | ClientRequest,
  { keepsSiblings }: BucketRules,
  before: number | undefined,
): number | undefined {
  const { operation, key, value, context } = write;
  if (operation === "delete") return undefined;
  if (write.operation !== "mutate") {
    const addsSibling = keepsSiblings && context.length === 0;
    return key.length + value.length + (addsSibling ? (before ?? 0) : 0);
  }
  const replacement = write.body.command.replacement?.(write.body.input);
  if (!addsData(write)) return replacement === null ? undefined : before;
  const padded = paddedBytes(write);
  if (padded > 0) return Math.max(key.length + padded + callBytes(write.body), before ?? 0);
  return key.length + (replacement?.length ?? callBytes(write.body) + (before ?? 0));
}
