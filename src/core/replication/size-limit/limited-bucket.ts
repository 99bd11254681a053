/**
 * Enforces the size limit of one bucket on one node.
 *
 *     policy   at the limit                    3 % above it
 *     reject   writes that add data fail
 *     lru      keys are evicted                writes wait, in order, until eviction catches up
 */
import type { Instant } from "../../base/instant.ts";
import type { BucketSettings } from "../../model/ring/catalogue.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { addsData } from "../../protocol/adds-data.ts";
import { type Failed, failed } from "../../protocol/outcomes.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import { BucketUsage } from "./bucket-usage.ts";
import type { Coordinators } from "./coordinators.ts";
import type { SizeLimitDeps } from "./deps.ts";
import { Evictor } from "./evictor.ts";
import { type PartitionSize, sizeLimitEnvelope, type UsageReport } from "./messages.ts";

const NEVER = Number.POSITIVE_INFINITY;
/** Writes wait while the bucket is larger than this multiple of its limit. */
const STALL_RATIO = 1.03;
/** The time between two passes. It lets the evictions of peers arrive. */
const PASS_MS = 2;
/**
 * A node reports at once when the unreported changes of all nodes could add up to this fraction of
 * the limit. Smaller changes are reported after `changed`, and a report is repeated after `idle`.
 */
const UNREPORTED_RATIO = 0.02;
const REPORT_MS = { changed: 100, idle: 2_000 };

export class LimitedBucket {
  readonly usage: BucketUsage;
  readonly evictor: Evictor;
  readonly #deps: SizeLimitDeps;
  readonly #name: string;
  readonly #coordinators: Coordinators;
  #maxKeys = NEVER;
  #maxBytes = NEVER;
  #isLru = false;
  #passAt: Instant = NEVER;
  #lastPassAt: Instant = -NEVER;
  #reportAt: Instant = NEVER;
  /** The changes since the last report, as a fraction of the limit. */
  #unreported = 0;
  #wasOver = false;
  /** False while no node can evict. Writes then go on, because waiting would not help. */
  #canEvict = true;
  /** Resumes the waiting writes, oldest first. */
  readonly #waiting: Set<(now: Instant) => void> = new Set();

  constructor(deps: SizeLimitDeps, name: string, coordinators: Coordinators) {
    this.#deps = deps;
    this.#name = name;
    this.#coordinators = coordinators;
    this.usage = new BucketUsage(deps, name);
    this.evictor = new Evictor(deps, this.usage, coordinators);
  }

  get isLru(): boolean {
    return this.#isLru;
  }

  get nextDeadline(): Instant {
    const scanAt = this.usage.isCounted ? NEVER : this.#deps.job.readyAt;
    return Math.min(this.#passAt, this.#reportAt, scanAt);
  }

  /** Whether a write that arrives now must wait for eviction. */
  get isStalled(): boolean {
    return this.#waiting.size > 0 || this.#isFarOver;
  }

  configure(now: Instant, { maxKeys = NEVER, maxBytes = NEVER, policy }: BucketSettings): void {
    this.#maxKeys = maxKeys;
    this.#maxBytes = maxBytes;
    this.#isLru = policy === "lru";
    this.usage.onLayout();
    this.#reportAt = now;
    this.#schedulePass(now);
  }

  /** Lets all waiting writes run, because the limit is being removed. */
  close(now: Instant): void {
    this.#isLru = false;
    this.#resumeWrites(now);
  }

  /** Returns the failure of a write that the limit does not allow. */
  check(request: ClientRequest, partition: number): Failed | undefined {
    const { keys, bytes, index } = this.usage;
    const { key, value, operation } = request;
    const written = key.length + value.length;
    if (this.#isLru) {
      // Storing this value would evict everything else, and then the value itself.
      if (written <= this.#maxBytes || !addsData(request)) return undefined;
      const detail = `the write has ${written} bytes, but maxBytes of bucket ${this.#name} is`;
      const counts = { needed: this.#maxBytes, got: written };
      return failed("BUCKET_FULL", `${detail} ${this.#maxBytes}`, counts);
    }
    if (keys < this.#maxKeys && bytes + written <= this.#maxBytes) return undefined;
    if (!addsData(request)) return undefined;
    const isOneKey = operation === "put" || operation === "mutate";
    const before = isOneKey ? index.rowBytes(partition, key) : undefined;
    if (before === undefined && keys >= this.#maxKeys) {
      return this.#full(keys, "keys", "maxKeys", this.#maxKeys);
    }
    const growth = operation === "put" ? written - (before ?? 0) : written;
    if (growth <= 0 || bytes + growth <= this.#maxBytes) return undefined;
    return this.#full(bytes, "bytes", "maxBytes", this.#maxBytes);
  }

  /** Queues a stalled write. Returns a function that removes it from the queue. */
  wait(now: Instant, resume: (now: Instant) => void): () => void {
    this.#waiting.add(resume);
    this.#schedulePass(now);
    return () => void this.#waiting.delete(resume);
  }

  onRow(now: Instant, partition: number, key: Key, row: Uint8Array | undefined): void {
    const { usage } = this;
    const before = this.#fill;
    usage.onRow(now, partition, key, row);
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
    if (!this.usage.isCounted && now >= this.#deps.job.readyAt) {
      this.usage.scanSlice(now);
      this.#onChange(now, 0);
      this.#schedulePass(now);
    }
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
    return this.#isLru && this.#canEvict && this.#fill > STALL_RATIO;
  }

  /** Estimates the number of keys to evict, assuming that they have the average size. */
  #excessKeys(): number {
    const { keys, bytes } = this.usage;
    const forBytes = bytes > this.#maxBytes ? Math.ceil(keys * (1 - this.#maxBytes / bytes)) : 0;
    return Math.max(0, keys - this.#maxKeys, forBytes);
  }

  #schedulePass(now: Instant, waitMs: number = PASS_MS): void {
    if (!this.#isOver && this.#waiting.size === 0) return;
    this.#passAt = Math.min(this.#passAt, Math.max(now, this.#lastPassAt + waitMs));
    this.#wasOver ||= this.#isOver;
  }

  #runPass(now: Instant): void {
    const { evictor } = this;
    const evictedBefore = evictor.evictedCount;
    this.#lastPassAt = now;
    this.#passAt = NEVER;
    // A small bucket has room for few writes at a time, so evictions and writes alternate.
    let waiting: number;
    do {
      waiting = this.#waiting.size;
      this.#canEvict = !this.#isOver || evictor.run(now, () => this.#excessKeys());
      if (this.#isOver) this.#onChange(now, 0);
      else evictor.onWithinLimit(now);
      this.#resumeWrites(now);
    } while (this.#waiting.size < waiting);
    // Rows and reports schedule the next pass, so a node that waits for them need not poll often.
    const isBusy = evictor.evictedCount > evictedBefore || this.#waiting.size > 0;
    this.#schedulePass(now, isBusy ? PASS_MS : REPORT_MS.changed / 4);
  }

  #resumeWrites(now: Instant): void {
    for (const resume of this.#waiting) {
      if (this.#isFarOver) return;
      this.#waiting.delete(resume);
      resume(now);
    }
  }

  #onChange(now: Instant, fraction: number): void {
    this.#unreported += fraction;
    const isLarge = this.#unreported * this.#deps.layout().nodes.length >= UNREPORTED_RATIO;
    this.#reportAt = Math.min(this.#reportAt, isLarge ? now : now + REPORT_MS.changed);
  }

  #report(now: Instant): void {
    const { self, effects, isUp } = this.#deps;
    const layout = this.#deps.layout();
    const ageMs = this.evictor.oldestAgeMs(now);
    const state = {
      isEvicting: this.#wasOver,
      hasKeys: ageMs >= 0,
      oldestAgeMs: Math.max(0, ageMs),
    };
    for (const { id } of layout.nodes) {
      if (id === self || !isUp(id)) continue;
      const sizes: PartitionSize[] = [];
      for (const partition of this.#coordinators.own(now)) {
        if (layout.isOwner(id, partition)) continue;
        const { keys, bytes } = this.usage.index.sizeOf(partition);
        sizes.push({ partition, keys, bytes });
      }
      const report = { kind: "usage-report", bucket: this.#name, ...state, sizes } as const;
      effects.send(id, sizeLimitEnvelope(report));
    }
    // The last report of a burst is repeated soon, in case an earlier one has overtaken it.
    this.#reportAt = now + (this.#unreported > 0 ? REPORT_MS.changed : REPORT_MS.idle);
    this.#unreported = 0;
    this.#wasOver = this.#isOver;
  }

  #full(got: number, unit: string, setting: string, needed: number): Failed {
    const detail = `bucket ${this.#name} has ${got} ${unit}, and its ${setting} is ${needed}`;
    return failed("BUCKET_FULL", detail, { needed, got });
  }
}
