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
import { type Timed, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { Asker, Calls } from "./calls.ts";
import { randomPlaceBeyond, sharedBits } from "./distance.ts";
import { LookUp } from "./look-up.ts";
import type { Contact, Reply } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { Seat } from "./seat.ts";

const RETRY_MS_MIN = 1_000;
const RETRY_MS_MAX = 64_000;
/** The first look at the neighbours is repeated after this part of an interval, then twice that. */
const FIRST_PART = 16;
/** Intervals are shortened by up to a quarter, so that no two nodes keep step. */
const JITTER = 0.25;

export class Refresher implements Timed, Asker {
  readonly #seat: Seat;
  readonly #calls: Calls;
  readonly #seeds: readonly string[];
  readonly #deadline: Deadline = new Deadline(this);
  /** When each bucket is to be filled again; those not looked into yet are due. */
  readonly #dueAt: Instant[] = [];
  #neighboursDueAt: Instant = 0;
  #neighbourPart = FIRST_PART;
  /** Buckets before this one reach beyond the neighbours. */
  #farBuckets = 0;
  #retryMs = RETRY_MS_MIN;
  #isStopped = false;

  constructor(seat: Seat, calls: Calls, seeds: readonly string[]) {
    this.#seat = seat;
    this.#calls = calls;
    this.#seeds = seeds;
  }

  start(now: Instant): void {
    this.onDeadline(now);
  }

  stop(): void {
    this.#isStopped = true;
    this.#seat.deadlines.cancel(this.#deadline);
  }

  /** Everything has been looked up already. */
  postpone(now: Instant): void {
    const { config, table, random, self } = this.#seat;
    this.#neighbourPart = 1;
    this.#neighboursDueAt = now + random.fraction() * config.neighbourIntervalMs;
    this.#onNeighbours(table.closest(self.id, config.bucketSize));
    for (let index = 0; index < this.#farBuckets; index++) {
      this.#dueAt[index] = now + random.fraction() * config.refreshIntervalMs;
    }
    this.#sleep(now);
  }

  onDeadline(now: Instant): void {
    const { config, deadlines, table, self, random } = this.#seat;
    if (table.isEmpty) {
      for (const seed of this.#seeds) this.#askSeed(now, seed);
      deadlines.set(this.#deadline, now + this.#retryMs);
      this.#retryMs = Math.min(this.#retryMs * 2, RETRY_MS_MAX);
      return;
    }
    this.#retryMs = RETRY_MS_MIN;
    if (this.#neighboursDueAt <= now) {
      this.#neighboursDueAt =
        now + this.#shortened(config.neighbourIntervalMs / this.#neighbourPart);
      this.#neighbourPart = Math.max(this.#neighbourPart / 2, 1);
      if (this.#seeds.length > 0) this.#askSeed(now, random.pick(this.#seeds));
      return this.#lookUp(now, self.id, config.bucketSize, (closest) =>
        this.#onNeighbours(closest),
      );
    }
    for (let index = 0; index < this.#farBuckets; index++) {
      if ((this.#dueAt[index] ?? 0) > now) continue;
      this.#dueAt[index] = now + this.#shortened(config.refreshIntervalMs);
      const target = randomPlaceBeyond(self.id, index, random);
      const missing = config.bucketSize - table.bucketOf(target).held.length;
      return this.#lookUp(now, target, Math.max(missing, config.parallelAsks), () => {});
    }
    this.#sleep(now);
  }

  /** A seed has answered, and is a contact now, by the name it gave. */
  onReply(now: Instant, _from: unknown, _reply: Reply): void {
    if (this.#farBuckets > 0 || this.#isStopped) return;
    this.#seat.deadlines.set(this.#deadline, now);
  }

  onSilence(): void {}

  #askSeed(now: Instant, address: string): void {
    if (address === this.#seat.self.address) return;
    const question = { kind: "find-node", target: this.#seat.self.id } as const;
    this.#calls.ask(now, { node: undefined, address }, question, this);
  }

  #lookUp(
    now: Instant,
    target: OverlayId,
    wanted: number,
    onClosest: (closest: readonly Contact[]) => void,
  ): void {
    const question = { kind: "find-node", target } as const;
    const order = { question, wanted, paths: 1 };
    new LookUp(this.#seat, this.#calls, order, (at, { answered }) => {
      onClosest(answered.slice(0, wanted).map(({ contact }) => contact));
      if (!this.#isStopped) this.#seat.deadlines.set(this.#deadline, at);
    }).start(now);
  }

  /** Nearer than the farthest neighbour there is nobody else to be found. */
  #onNeighbours(closest: readonly Contact[]): void {
    const farthest = closest.at(-1);
    if (farthest === undefined) return;
    this.#farBuckets = sharedBits(this.#seat.self.id, farthest.id) + 1;
  }

  #sleep(now: Instant): void {
    const { deadlines } = this.#seat;
    let next = this.#neighboursDueAt;
    for (let index = 0; index < this.#farBuckets; index++) {
      next = Math.min(next, this.#dueAt[index] ?? now);
    }
    deadlines.set(this.#deadline, next);
  }

  #shortened(intervalMs: number): number {
    return intervalMs * (1 - this.#seat.random.fraction() * JITTER);
  }
}
