/**
 * Bootstraps the routing table and keeps its buckets filled.
 *
 *     no contacts       query the seeds, retrying after 1, 2, 4 … 64 s
 *     first contact     look up the local id, so this node and its neighbors learn of each other
 *     after that        look up a random id in each bucket farther away than the neighbors
 *     periodically      repeat both; the neighbor lookup is repeated sooner at first, because
 *                       other nodes may have joined at the same time
 *
 * One lookup runs at a time. Each neighbor lookup also queries one seed, which merges overlays that
 * started separately or were partitioned for a long time.
 *
 * A bucket here is a k-bucket of the routing table (see `k-bucket.ts`), not a bucket of keys.
 */
import { type DeadlineTarget, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { RpcHandler, RpcTable } from "./rpc-table.ts";
import { randomIdInBucket, sharedBits } from "./distance.ts";
import { Lookup } from "./lookup.ts";
import type { Contact } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { KademliaEnv } from "./env.ts";

const RETRY_MS_MIN = 1_000;
const RETRY_MS_MAX = 64_000;
/** The first neighbor lookup is repeated after 1/16 of the interval, and the delay then doubles. */
const INITIAL_DIVISOR = 16;
/** Intervals are shortened by up to a quarter, so that nodes do not synchronize. */
const JITTER = 0.25;

export class BucketRefresher implements DeadlineTarget, RpcHandler {
  readonly #env: KademliaEnv;
  readonly #rpcs: RpcTable;
  readonly #deadline: Deadline = new Deadline(this);
  /** The next refresh time of each bucket. A bucket without an entry is due now. */
  readonly #dueAt: Instant[] = [];
  #neighborsDueAt: Instant = 0;
  #neighborDivisor = INITIAL_DIVISOR;
  /** The number of buckets to refresh: those that cover ids beyond the nearest neighbors. */
  #farBuckets = 0;
  #retryMs = RETRY_MS_MIN;

  constructor(env: KademliaEnv, rpcs: RpcTable) {
    this.#env = env;
    this.#rpcs = rpcs;
  }

  /**
   * Starts with a table that is already filled, spreading the first refreshes over one interval.
   */
  postpone(now: Instant): void {
    const { config, table, random, self } = this.#env;
    this.#neighborDivisor = 1;
    this.#neighborsDueAt = now + random.fraction() * config.neighborIntervalMs;
    this.#onNeighbors(table.closest(self.id, config.bucketSize));
    for (let index = 0; index < this.#farBuckets; index++) {
      this.#dueAt[index] = now + random.fraction() * config.refreshIntervalMs;
    }
    this.#scheduleNext(now);
  }

  onDeadline(now: Instant): void {
    const { config, deadlines, table, self, random, seeds } = this.#env;
    if (table.isEmpty) {
      for (const address of seeds()) this.#querySeed(now, address);
      deadlines.set(this.#deadline, now + this.#retryMs);
      this.#retryMs = Math.min(this.#retryMs * 2, RETRY_MS_MAX);
      return;
    }
    this.#retryMs = RETRY_MS_MIN;
    if (this.#neighborsDueAt <= now) {
      this.#neighborsDueAt =
        now + this.#withJitter(config.neighborIntervalMs / this.#neighborDivisor);
      this.#neighborDivisor = Math.max(this.#neighborDivisor / 2, 1);
      const addresses = seeds();
      if (addresses.length > 0) this.#querySeed(now, random.pick(addresses));
      return this.#lookup(now, self.id, config.bucketSize, (closest) => this.#onNeighbors(closest));
    }
    for (let index = 0; index < this.#farBuckets; index++) {
      if ((this.#dueAt[index] ?? 0) > now) continue;
      this.#dueAt[index] = now + this.#withJitter(config.refreshIntervalMs);
      const target = randomIdInBucket(self.id, index, random);
      const missing = config.bucketSize - table.bucketOf(target).entries.length;
      return this.#lookup(now, target, Math.max(missing, config.lookupConcurrency), () => {});
    }
    this.#scheduleNext(now);
  }

  /** A seed responded and is now a contact, under the node id that it reported. */
  onReply(now: Instant): void {
    if (this.#farBuckets > 0) return;
    this.#env.deadlines.set(this.#deadline, now);
  }

  onTimeout(): void {}

  #querySeed(now: Instant, address: string): void {
    if (address === this.#env.self.address) return;
    const request = { kind: "find-node", target: this.#env.self.id } as const;
    this.#rpcs.send(now, { node: undefined, address }, request, this);
  }

  #lookup(
    now: Instant,
    target: OverlayId,
    resultCount: number,
    onClosest: (closest: readonly Contact[]) => void,
  ): void {
    new Lookup(this.#env, this.#rpcs, { kind: "find-node", target }, resultCount, (at, found) => {
      onClosest(found.closest);
      this.#env.deadlines.set(this.#deadline, at);
    }).start(now);
  }

  /**
   * The neighbor lookup finds every node closer than the farthest neighbor, so deeper buckets need
   * no refresh.
   */
  #onNeighbors(closest: readonly Contact[]): void {
    const farthest = closest.at(-1);
    if (farthest === undefined) return;
    this.#farBuckets = sharedBits(this.#env.self.id, farthest.id) + 1;
  }

  #scheduleNext(now: Instant): void {
    const { deadlines } = this.#env;
    let next = this.#neighborsDueAt;
    for (let index = 0; index < this.#farBuckets; index++) {
      next = Math.min(next, this.#dueAt[index] ?? now);
    }
    deadlines.set(this.#deadline, next);
  }

  #withJitter(intervalMs: number): number {
    return intervalMs * (1 - this.#env.random.fraction() * JITTER);
  }
}
