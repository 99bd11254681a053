/**
 * Finds the first contacts, and keeps every bucket filled.
 *
 *     nobody known      seeds are asked, again and again: after 1, 2, 4 … 64 s
 *     somebody known    looks itself up: now its neighbours know it, and it knows them all
 *     after that        looks up a place in every bucket that is farther away than those
 *     later             the same, whenever the last time was long ago; the neighbours soon again,
 *                       since others may have come at the same time
 *
 * One look-up at a time. At every look at the neighbours one seed is asked as well: two overlays
 * that began apart, or were cut apart for long, find together in this way.
 */
import { type DeadlineTarget, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { RpcHandler, RpcTable } from "./rpc-table.ts";
import { randomIdInBucket, sharedBits } from "./distance.ts";
import { Lookup } from "./lookup.ts";
import type { Contact, KademliaReply } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { KademliaEnv } from "./env.ts";

const RETRY_MS_MIN = 1_000;
const RETRY_MS_MAX = 64_000;
/** The first look at the neighbours is repeated after this part of an interval, then twice that. */
const INITIAL_DIVISOR = 16;
/** Intervals are shortened by up to a quarter, so that no two nodes keep step. */
const JITTER = 0.25;

export class BucketRefresher implements DeadlineTarget, RpcHandler {
  readonly #env: KademliaEnv;
  readonly #rpcs: RpcTable;
  readonly #seeds: readonly string[];
  readonly #deadline: Deadline = new Deadline(this);
  /** When each bucket is to be filled again; those not looked into yet are due. */
  readonly #dueAt: Instant[] = [];
  #neighborsDueAt: Instant = 0;
  #neighborDivisor = INITIAL_DIVISOR;
  /** Buckets before this one reach beyond the neighbours. */
  #farBuckets = 0;
  #retryMs = RETRY_MS_MIN;
  #isStopped = false;

  constructor(env: KademliaEnv, rpcs: RpcTable, seeds: readonly string[]) {
    this.#env = env;
    this.#rpcs = rpcs;
    this.#seeds = seeds;
  }

  start(now: Instant): void {
    this.onDeadline(now);
  }

  stop(): void {
    this.#isStopped = true;
    this.#env.deadlines.cancel(this.#deadline);
  }

  /** Everything has been looked up already. */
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
    const { config, deadlines, table, self, random } = this.#env;
    if (table.isEmpty) {
      for (const seed of this.#seeds) this.#querySeed(now, seed);
      deadlines.set(this.#deadline, now + this.#retryMs);
      this.#retryMs = Math.min(this.#retryMs * 2, RETRY_MS_MAX);
      return;
    }
    this.#retryMs = RETRY_MS_MIN;
    if (this.#neighborsDueAt <= now) {
      this.#neighborsDueAt =
        now + this.#withJitter(config.neighborIntervalMs / this.#neighborDivisor);
      this.#neighborDivisor = Math.max(this.#neighborDivisor / 2, 1);
      if (this.#seeds.length > 0) this.#querySeed(now, random.pick(this.#seeds));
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

  /** A seed has answered, and is a contact now, by the name it gave. */
  onReply(now: Instant, _from: unknown, _reply: KademliaReply): void {
    if (this.#farBuckets > 0 || this.#isStopped) return;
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
    const request = { kind: "find-node", target } as const;
    const params = { request, resultCount, paths: 1 };
    new Lookup(this.#env, this.#rpcs, params, (at, { responders }) => {
      onClosest(responders.slice(0, resultCount).map(({ contact }) => contact));
      if (!this.#isStopped) this.#env.deadlines.set(this.#deadline, at);
    }).start(now);
  }

  /** Nearer than the farthest neighbour there is nobody else to be found. */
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
