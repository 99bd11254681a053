/**
 * Implements `Queue.work`. See docs/internals/queues.md.
 *
 *     scheduled ─▶ enqueues a job
 *     delayed ──── its time ──▶ ready ── claim ──▶ running ── returns ──▶ removed
 *        ▲        waiting ──── the head ─────────▶    │
 *        └──────── throws, or the lease expires ──────┴── no retry left ──▶ dead
 *
 * One loop claims ready jobs. One loop for each state with a time moves the jobs whose time has
 * come. Every step is a conditional write, so workers need to know nothing of each other.
 */
import { TTL_MS_MAX } from "../../../core/model/buckets/catalogue.ts";
import { AFTER_ALL, entryAt } from "../../../core/model/buckets/index-entry.ts";
import { bucketOf, type Key, kindOf } from "../../../core/model/keys/key.ts";
import { encodePart } from "../../../core/model/keys/tuple.ts";
import { INDEX_PAGE_MAX } from "../../../core/protocol/index-query.ts";
import { closed } from "../../request/call.ts";
import { checkNames, checkOptions, invalidOption } from "../../request/call-options.ts";
import type { ClientClock } from "../../request/clock.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { toUserKey } from "../../request/user-key.ts";
import type { BucketAccess } from "../buckets/bucket-access.ts";
import { pause } from "../named-consumer.ts";
import { AvailableJobs, type AvailablePage } from "./available-jobs.ts";
import { advanceOrder } from "./job-order.ts";
import {
  addItems,
  deleteItem,
  inState,
  isInternal,
  leaseItems,
  newId,
  putItem,
  tenantOf,
} from "./job-record.ts";
import { afterLane, isOutage, JobStore, type Listed, type StoredJob } from "./job-store.ts";
import type { Job, JobFailure, WorkOptions } from "./queue-contract.ts";
import { QueueSignal } from "./queue-signal.ts";
import {
  afterFailure,
  BACKOFF_MS_MAX,
  type JobContext,
  messageOf,
  OUTAGE_PAUSE_MS,
  RunningJob,
  type WorkSettings,
} from "./running-job.ts";
import { nextTimeOf } from "./schedules.ts";

/** A timer of Node.js cannot be longer than 24 days. */
const TIMER_MS_MAX = 2 ** 31 - 1;
const SETTINGS: Record<keyof WorkSettings, readonly [initial: number, min: number, max: number]> = {
  concurrency: [16, 1, 10_000],
  retries: [5, 0, Infinity],
  backoffMs: [1_000, 0, BACKOFF_MS_MAX],
  timeoutMs: [15 * 60_000, 1, TIMER_MS_MAX],
  leaseMs: [30_000, 1_000, TIMER_MS_MAX],
  deadLetterTtlMs: [14 * 86_400_000, 1, TTL_MS_MAX],
};
const OPTIONS: ReadonlySet<string> = new Set([...Object.keys(SETTINGS), "signal", "onError"]);

/** The states with a time. While the queue is busy, each is listed at this interval. */
const LIST_GAP_MS = { delayed: 50, scheduled: 200, running: 500 } as const;
type TimedState = keyof typeof LIST_GAP_MS;

/** Nothing sleeps longer, so a jump of the cluster's time delays a job by at most this. */
const SLEEP_MS_MAX = 60_000;
const TIMED_PAGE = { first: 16, backlog: 256, bytes: 4 * 2 ** 20 };
/** A page has room for this many jobs that a replica lists, but that are no longer ready. */
const OUTDATED_POSITIONS = 16;
/** A worker that is full for a shorter time asks for no signal, which would slow down writes. */
const FULL_MS = 500;
/** A closing store waits this long for its jobs to be given back. Otherwise their leases expire. */
const CLOSE_MS = 2_000;
const SPREAD_MAX = 16;
/** A job whose lease has expired this often may be what ends its workers. */
const SUSPECT_EXPIRIES = 2;

/** Lets one loop sleep until it may have work. A call of `set` is never lost. */
class Wakeup {
  #isSet = false;
  #resolve: () => void = () => {};

  set(): void {
    this.#isSet = true;
    this.#resolve();
  }

  clear(): void {
    this.#isSet = false;
  }

  async wait(clock: ClientClock, ms: number): Promise<void> {
    if (this.#isSet || ms <= 0) return;
    const cancel = clock.after(Math.min(ms, SLEEP_MS_MAX), () => this.#resolve());
    await new Promise<void>((resolve) => (this.#resolve = resolve));
    cancel();
  }
}

export class Worker implements JobContext {
  readonly jobs: JobStore;
  readonly settings: WorkSettings;
  readonly #access: BucketAccess<unknown>;
  readonly #handler: (job: Job<unknown>) => unknown;
  readonly #options: WorkOptions;
  readonly #stopping: AbortController = new AbortController();
  readonly #signal: QueueSignal;
  readonly #available: AvailableJobs;
  readonly #wakeups = {
    ready: new Wakeup(),
    delayed: new Wakeup(),
    scheduled: new Wakeup(),
    running: new Wakeup(),
  };
  /** The keys that are being claimed or run, and how many of them each tenant has. */
  readonly #taken: Set<Key> = new Set();
  readonly #tenants: Map<Key, number> = new Map();
  readonly #running: Map<RunningJob, Promise<void>> = new Map();
  /** The ready jobs before this position have had their turn in the current cycle. */
  #after: string | undefined = undefined;
  /** Whether the current cycle may have left jobs that this worker could take. */
  #needsAnotherCycle = false;
  /** The number of places in the index among which this worker chooses, to avoid other workers. */
  #spread = 1;
  #hasLostClaim = false;
  /** Whether the last page has ended among plain keys of partitions that are unavailable. */
  #isSkipping = false;
  #runsSuspect = false;
  #failure: { readonly error: unknown } | undefined = undefined;

  constructor(
    access: BucketAccess<unknown>,
    handler: (job: Job<unknown>) => unknown,
    options: WorkOptions,
  ) {
    if (typeof handler !== "function") throw invalidOption("the handler", "a function", handler);
    this.settings = settingsOf(options);
    this.#access = access;
    this.#handler = handler;
    this.#options = options;
    this.jobs = new JobStore(access.whileClosing());
    this.#signal = new QueueSignal(this.jobs, this.#stopping.signal, () => this.#wakeAll());
    this.#available = new AvailableJobs(this.jobs, {
      stopping: this.#stopping.signal,
      onOutage: (error, key) => this.report("outage", error, key),
      onFailure: (error) => access.scope.isClosed || this.#fail(error),
      onAvailable: () => this.#wakeAll(),
    });
  }

  async run(): Promise<void> {
    const { signal } = this.#options;
    const { feeds } = this.#access.journals();
    const end = async (): Promise<void> => {
      this.#stop();
      for (const job of this.#running.keys()) job.interrupt(closed());
      const giveUp = new AbortController();
      await Promise.race([ended, pause(this.jobs.clock, CLOSE_MS, giveUp.signal)]);
      giveUp.abort();
    };
    const entry = { prefix: `${this.#access.name}/`, end };
    feeds.add(entry);
    signal?.addEventListener("abort", this.#stop);
    if (signal?.aborted === true) this.#stop();
    const timed = (Object.keys(LIST_GAP_MS) as TimedState[]).map(
      (state) => () => this.#moveDue(state),
    );
    const loops = [() => this.#claimPage(), ...timed].map((step) => this.#repeat(step));
    const ended = Promise.all(loops)
      .then(() => this.#available.drain())
      .then(() => Promise.all(this.#running.values()));
    await ended;
    signal?.removeEventListener("abort", this.#stop);
    feeds.delete(entry);
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  report(type: JobFailure["type"], error: unknown, key?: Key): void {
    const { onError = (failure: JobFailure) => warn(this.#access.name, failure) } = this.#options;
    const failure = { type, error, key: key && toUserKey(key) };
    new Promise((resolve) => resolve(onError(failure))).catch((thrown: unknown) =>
      this.#fail(thrown),
    );
  }

  get #isStopping(): boolean {
    return this.#stopping.signal.aborted;
  }

  readonly #stop = (): void => {
    this.#stopping.abort();
    this.#wakeAll();
  };

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.#stop();
  }

  #wakeAll(): void {
    for (const wakeup of Object.values(this.#wakeups)) wakeup.set();
  }

  async #repeat(step: () => Promise<void>): Promise<void> {
    while (!this.#isStopping) {
      try {
        await this.jobs.ready();
        if (!this.#isStopping) await step();
      } catch (error) {
        if (this.#access.scope.isClosed) return;
        if (!isOutage(error)) return this.#fail(error);
        this.report("outage", error);
        await pause(this.jobs.clock, OUTAGE_PAUSE_MS, this.#stopping.signal);
      }
    }
  }

  // Ready jobs

  get #freeCount(): number {
    return this.settings.concurrency - this.#taken.size;
  }

  /** A tenant leaves as many places free as it has, so its slow jobs never fill the worker. */
  #hasRoom(key: Key): boolean {
    return (this.#tenants.get(tenantOf(key)) ?? 0) < this.#freeCount;
  }

  #count(key: Key, change: 1 | -1): void {
    const tenant = tenantOf(key);
    const count = (this.#tenants.get(tenant) ?? 0) + change;
    if (count === 0) this.#tenants.delete(tenant);
    else this.#tenants.set(tenant, count);
    if (change > 0) this.#taken.add(key);
    else this.#taken.delete(key);
  }

  /**
   * Claims jobs from the next page of a cycle through all lanes. The cycle leaves a lane as soon as
   * that has had a turn, so the length of one tenant's backlog does not matter to the others.
   */
  async #claimPage(): Promise<void> {
    const { ready, ...timed } = this.#wakeups;
    if (this.#after === undefined || this.#freeCount === 0) ready.clear();
    if (this.#freeCount === 0) {
      this.#needsAnotherCycle = true;
      await ready.wait(this.jobs.clock, FULL_MS);
      // A worker that stays full must still learn of new schedules and times.
      if (this.#freeCount === 0) this.#signal.request();
      if (this.#freeCount === 0) await ready.wait(this.jobs.clock, Infinity);
      return;
    }
    if (this.#after === undefined) this.#needsAnotherCycle = false;
    const share = this.#freeCount + OUTDATED_POSITIONS;
    const limit = Math.min(this.#isSkipping ? Infinity : share * this.#spread, INDEX_PAGE_MAX);
    const query = { limit, after: this.#after };
    const { listed, hasMore, isAvailable } = await this.#available.list("ready", query);
    if (this.#isStopping) return;
    const place = Math.floor(
      this.jobs.clock.random() * Math.min(this.#spread, listed.length / share),
    );
    const chosen: Listed[] = [];
    let last: Listed | undefined;
    for (const each of listed.slice(place * share)) {
      if (this.#freeCount === 0) break;
      last = each;
      if (this.#taken.has(each.key) || !this.#hasRoom(each.key) || !isAvailable(each)) continue;
      this.#count(each.key, 1);
      chosen.push(each);
    }
    // The jobs of a tenant are in one partition, but the lane of plain keys has all partitions.
    const isSkipped = last !== undefined && !isAvailable(last);
    this.#isSkipping = isSkipped && kindOf(last!.key) !== "tuple";
    const hadRoom = last !== undefined && (isSkipped ? this.#isSkipping : this.#hasRoom(last.key));
    const isTaken = await this.#available.forEach(chosen, (key) => this.#take(key));
    this.#spread = this.#hasLostClaim
      ? Math.min(2 * this.#spread, SPREAD_MAX)
      : Math.max(1, this.#spread - 1);
    this.#hasLostClaim = false;
    this.#needsAnotherCycle ||= place > 0 || isTaken.includes(true);
    // A busy worker asks for no signal, so it has to look for new times by itself.
    if (this.#needsAnotherCycle) for (const wakeup of Object.values(timed)) wakeup.set();
    if (last !== undefined) {
      const lane = afterLane(last);
      const ofLane = isTaken.filter((_, at) => afterLane(chosen[at]!) === lane);
      // The listed jobs may all be taken already, and hide the ready ones behind them.
      const staysInLane = !ofLane.includes(true) && (hadRoom || ofLane.length > 0);
      this.#after = staysInLane ? last.position : lane;
      if (hasMore || listed.at(-1)!.position > this.#after) return;
    }
    this.#after = undefined;
    if (this.#needsAnotherCycle) return;
    this.#signal.request();
    await ready.wait(this.jobs.clock, Infinity);
  }

  /** Starts the job for which a key stands, or frees its place. Returns whether it did anything. */
  async #take(key: Key): Promise<boolean> {
    let ended: Promise<void> | undefined;
    const start = async (job: StoredJob): Promise<boolean> => {
      ended = (await this.#claim(job))?.ended;
      return ended !== undefined;
    };
    try {
      // The claim checks the version, so an outdated job of the signal only leads to the read.
      const signaled = isInternal(key) ? undefined : this.#signal.takeJob(key);
      if (signaled !== undefined && (await start(signaled))) return true;
      const job = await this.jobs.read(key);
      if (job?.record.state !== "ready") return false;
      if (!isInternal(key)) return await start(job);
      await advanceOrder(this.jobs, job, start);
      return true;
    } finally {
      if (ended === undefined) this.#count(key, -1);
      void ended?.then(() => {
        this.#count(key, -1);
        this.#wakeups.ready.set();
      });
    }
  }

  async #claim(job: StoredJob): Promise<{ readonly ended: Promise<void> } | undefined> {
    const { clock, nowMs } = this.jobs;
    const {
      key,
      record: { id = newId(clock), expiries = 0 },
    } = job;
    // Suspects run one at a time, so one job that ends its worker makes no other a dead letter.
    const isSuspect = expiries >= SUSPECT_EXPIRIES;
    if (isSuspect && this.#runsSuspect) return undefined;
    const leased = inState(key, job.record, "running", nowMs + this.settings.leaseMs);
    const [record, sentAt] = [{ ...leased, id, claim: newId(clock) }, clock.now()];
    this.#runsSuspect ||= isSuspect;
    const items = leaseItems(key, record, this.settings.leaseMs);
    let version: StoredJob["version"] | undefined;
    try {
      version = await this.jobs.write(job, items);
    } finally {
      if (isSuspect && version === undefined) this.#runsSuspect = false;
    }
    this.#hasLostClaim ||= version === undefined;
    if (version === undefined) return undefined;
    const running = new RunningJob(this, { key, record, version }, sentAt);
    if (this.#access.scope.isClosed) running.interrupt(closed());
    const ended = running.run(this.#handler).finally(() => {
      this.#running.delete(running);
      if (isSuspect) this.#runsSuspect = false;
    });
    this.#running.set(running, ended);
    return { ended };
  }

  // Jobs with a time

  /** Moves all jobs of a state whose time has come, and then sleeps until the next time. */
  async #moveDue(state: TimedState): Promise<void> {
    const { jobs } = this;
    const wakeup = this.#wakeups[state];
    const available = this.#available;
    const move = async (page: AvailablePage, dueMs: number): Promise<boolean> => {
      const due = page.listed.filter((each) => each.at <= dueMs && page.isAvailable(each));
      const moved = await available.forEach(due, (key) => this.#move(key, state, dueMs));
      const hasMoved = moved.includes(true);
      if (hasMoved) this.#wakeAll();
      return hasMoved;
    };
    wakeup.clear();
    let [limit, hasSkipped] = [TIMED_PAGE.first, false];
    let after: string | undefined;
    while (!this.#isStopping) {
      const page = await available.list(state, { limit, after });
      const { listed, hasMore } = page;
      const { reachedMs } = jobs;
      const due = listed.filter(({ at }) => at <= reachedMs);
      const hasMoved = await move(page, reachedMs);
      if (hasMore && due.length === listed.length) {
        // A backlog must not delay other tenants. Their jobs are either the latest ones, or follow
        // those that one tenant has for the same time.
        limit = Math.min(TIMED_PAGE.backlog, Math.ceil(TIMED_PAGE.bytes / jobs.largestBytes));
        const latest = hasMoved && (await available.list(state, { limit, backFrom: reachedMs }));
        if (latest) await move(latest, reachedMs);
        after = hasMoved ? afterTenant(due.at(-1)!) : due.at(-1)!.position;
        hasSkipped ||= hasMoved;
      } else if (hasSkipped) [after, hasSkipped] = [undefined, false];
      else {
        const leftMs = (): number => (listed[due.length]?.at ?? Infinity) - jobs.reachedMs;
        await pause(
          jobs.clock,
          Math.max(1, Math.min(leftMs(), LIST_GAP_MS[state])),
          this.#stopping.signal,
        );
        return wakeup.wait(jobs.clock, leftMs());
      }
    }
  }

  /** `dueMs` is the time of the listing, because the next node to respond may be behind it. */
  async #move(key: Key, state: TimedState, dueMs: number): Promise<boolean> {
    const { jobs } = this;
    const job = await jobs.read(key);
    if (job?.record.state !== state || job.record.at > dueMs) return false;
    const { record } = job;
    const isValid = !Number.isNaN(record.at);
    if (state === "delayed" && isValid) {
      return !!(await jobs.write(job, [putItem(key, inState(key, record, "ready", record.at))]));
    }
    if (state === "scheduled" && isValid) return this.#enqueueOccurrence(job);
    const problem = "the lease has expired, because the worker has ended, paused or been cut off";
    const error = isValid
      ? new GrammeError("TIMED_OUT", problem, { remedy: "", key })
      : new GrammeError("INVALID_ARGUMENT", "the field at of a job must be a number", { key });
    const expired = { key, record: { ...record, expiries: (record.expiries ?? 0) + 1 } };
    const { type, items } = afterFailure(this, expired, error, isValid);
    if ((await jobs.write(job, items)) === undefined) return false;
    this.report(type, error, key);
    return true;
  }

  /** One write enqueues the job and advances the schedule, so each time has one job. */
  async #enqueueOccurrence(schedule: StoredJob): Promise<boolean> {
    const { jobs } = this;
    const { at, cron, timeZone, entryId, value, base64 } = schedule.record;
    const key = (tenantOf(schedule.key) + encodePart(at)) as Key;
    const job = { id: newId(jobs.clock), entryId: entryId && newId(jobs.clock), value, base64 };
    const next = await nextTimeOf(cron!, timeZone!, Math.max(at, jobs.reachedMs));
    const advance =
      next === undefined
        ? deleteItem(schedule.key)
        : putItem(schedule.key, { ...schedule.record, at: next });
    const items = addItems(key, inState(key, job, entryId ? "waiting" : "ready", at));
    return !!(await jobs.write(schedule, [advance, ...items]));
  }
}

/** Returns a position after all jobs that have the time and the tenant of this one. */
function afterTenant({ key, position }: Listed): string {
  return entryAt(position) + tenantOf(key).slice(bucketOf(key).length) + AFTER_ALL;
}

function settingsOf(options: WorkOptions): WorkSettings {
  checkNames("work", options, OPTIONS);
  const { signal, onError = warn } = options;
  checkOptions("get", { signal });
  if (typeof onError !== "function") throw invalidOption("onError", "a function", onError);
  const entries = Object.entries(SETTINGS).map(([name, [initial, min, max]]) => {
    const value = options[name as keyof WorkSettings] ?? initial;
    if (value >= min && value <= max && Math.floor(value) === value) return [name, value];
    throw invalidOption(name, `an integer from ${min} to ${max}`, value);
  });
  return Object.fromEntries(entries) as WorkSettings;
}

/** A warning has no key, because warnings end up in logs. */
export function warn(queue: string, { type, error }: JobFailure): void {
  const events: Record<JobFailure["type"], string> = {
    retry: "will retry a job",
    "dead-letter": `has a new dead letter (see gramme queue list ${queue} --state dead)`,
    "lease-lost": "has given up a job",
    "after-completion": "has completed a job whose handler then failed",
    outage: "will try again",
  };
  process.emitWarning(`queue ${queue} ${events[type]}: ${messageOf(error)}`);
}
