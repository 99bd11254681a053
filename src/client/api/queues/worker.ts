/**
 * Implements `Queue.work`. See docs/internals/queues.md.
 *
 *     scheduled ─▶ enqueues a job
 *     delayed ──── its time ──▶ ready ── claim ──▶ running ── returns ──▶ removed
 *        ▲        waiting ──── the head ─────────▶    │
 *        └──────── throws, or the lease expires ──────┴── no retry left ──▶ dead
 *                                       a cancel ───────▶ stopping ── aborted ──▶ removed
 *
 * One loop claims ready jobs. One loop for each state with a time moves the jobs whose time has
 * come. Every step is a conditional write, so workers need to know nothing of each other.
 */
import { assert } from "../../../core/base/assert.ts";
import {
  bytesOfPayload,
  inState,
  isInternalKey,
  type JobRecord,
  tenantOf,
} from "../../../core/commands/job-record.ts";
import { TTL_MS_MAX } from "../../../core/model/buckets/catalogue.ts";
import { AFTER_ALL, entryAt } from "../../../core/model/buckets/index-entry.ts";
import { bucketOf, type Key, kindOf } from "../../../core/model/keys/key.ts";
import { encodePart } from "../../../core/model/keys/tuple.ts";
import { putItem, triggerItem } from "../../../core/protocol/enqueue-items.ts";
import { INDEX_PAGE_MAX } from "../../../core/protocol/index-query.ts";
import { closed } from "../../request/call.ts";
import { checkNames, checkOptions, invalidOption } from "../../request/call-options.ts";
import type { ClientClock } from "../../request/clock.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { toUserKey } from "../../request/user-key.ts";
import type { BucketAccess } from "../buckets/bucket-access.ts";
import { pause } from "../named-consumer.ts";
import { AvailableJobs, type AvailablePage } from "./available-jobs.ts";
import {
  BACKOFF_MS_MAX,
  decode,
  type JobContext,
  makeDeadLetter,
  messageOf,
  recordFailure,
  type WorkSettings,
} from "./job-failure.ts";
import { JobError } from "./job-error.ts";
import { advanceOrder, joinList } from "./job-order.ts";
import {
  afterLane,
  AT_ONCE,
  isOutage,
  JobStore,
  type Listed,
  type StatedLimit,
  type StoredJob,
} from "./job-store.ts";
import { asRead, deleteItem, newId, stepItems } from "./job-writes.ts";
import type { Job, JobFailure, WorkOptions } from "./queue-contract.ts";
import { QueueSignal } from "./queue-signal.ts";
import { OUTAGE_PAUSE_MS, RunningJob } from "./running-job.ts";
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
  undecodableMs: [10 * 60_000, 0, TTL_MS_MAX],
};
const OPTIONS: ReadonlySet<string> = new Set([
  ...Object.keys(SETTINGS),
  "signal",
  "onError",
  "onFinalFailure",
]);

/** The states with a time. While the queue is busy, each is listed at this interval. */
const LIST_GAP_MS = { delayed: 50, scheduled: 200, running: 500, stopping: 2_000 } as const;
type TimedState = keyof typeof LIST_GAP_MS;

/** Nothing sleeps longer, so a jump of the cluster's time delays a job by at most this. */
const SLEEP_MS_MAX = 60_000;
const TIMED_PAGE = { first: 16, backlog: 256, bytes: 4 * 2 ** 20 };
/** A page has room for this many jobs that a replica lists, but that are no longer ready. */
const OUTDATED_POSITIONS = 16;
/** A worker that is full for a shorter time asks for no signal, which would slow down writes. */
const FULL_MS = 500;
const SPREAD_MAX = 16;
/** A worker with running jobs looks for canceled ones at this interval. */
const CANCEL_CHECK_MS = 400;
/** A worker reads a job that it cannot decode again after this, because a merge may change it. */
const REJECTION = { forMs: 30_000, keysMax: 100_000 };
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
  readonly onFinalFailure: WorkOptions["onFinalFailure"];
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
    stopping: new Wakeup(),
  };
  /** Cancels the timer of the next check for canceled jobs, while there are running ones. */
  #cancelWatch: (() => void) | undefined = undefined;
  /** The keys that this worker leaves to others, each until a time of its monotonic clock. */
  readonly #rejected: Map<Key, number> = new Map();
  /** The keys that are being claimed or run, and how many places they and each tenant have. */
  readonly #taken: Set<Key> = new Set();
  #takenCount = 0;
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
    stated: StatedLimit,
    handler: (job: Job<unknown>) => unknown,
    options: WorkOptions,
  ) {
    if (typeof handler !== "function") throw invalidOption("the handler", "a function", handler);
    this.settings = settingsOf(options);
    this.onFinalFailure = options.onFinalFailure;
    this.#access = access;
    this.#handler = handler;
    this.#options = options;
    this.jobs = new JobStore(access.whileClosing(), stated);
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
      // A claim in flight may still succeed, and a further call must then give its job back.
      this.#access.scope.queue?.addTask(ended);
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
    this.#cancelWatch?.();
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
    return this.settings.concurrency - this.#takenCount;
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
    this.#takenCount += change;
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
    /** The last chosen job before the first one that has found no room. */
    let beforeFull: Listed | undefined;
    for (const each of listed.slice(place * share)) {
      if (this.#freeCount === 0) break;
      last = each;
      if (this.#taken.has(each.key) || !isAvailable(each)) continue;
      if ((this.#rejected.get(each.key) ?? 0) > this.jobs.clock.now()) continue;
      if (!this.#hasRoom(each.key)) {
        beforeFull ??= chosen.at(-1);
        continue;
      }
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
    // The chosen jobs were outdated, so there is room after all, and no job would wake this loop.
    if (beforeFull !== undefined && !isTaken.includes(true)) {
      this.#after = beforeFull.position;
      return;
    }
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
    await ready.wait(this.jobs.clock, this.#forgetRejections());
  }

  /** Forgets the rejected jobs whose time is up, and returns how long to wait for the next one. */
  #forgetRejections(): number {
    const now = this.jobs.clock.now();
    let waitMs = Infinity;
    for (const [key, until] of this.#rejected) {
      if (until <= now) this.#rejected.delete(key);
      waitMs = Math.min(waitMs, until - now);
    }
    return waitMs;
  }

  /** Starts the job for which a key stands, or frees its place. Returns whether it did anything. */
  async #take(key: Key): Promise<boolean> {
    let ended: Promise<void> | undefined;
    const start = async (job: StoredJob): Promise<boolean> => {
      ended = (await this.#claim(job))?.ended;
      if (ended === undefined) return false;
      // The job gets the place of its trigger, which may have more jobs to start meanwhile.
      this.#count(key, -1);
      this.#count(job.key, 1);
      void ended.then(() => (this.#count(job.key, -1), this.#wakeups.ready.set()));
      return true;
    };
    const take = (job: StoredJob): Promise<boolean> => {
      // Rule Q7: The producer may not know of the queue's tenant limit yet.
      const needsEntry = job.record.entryId === undefined && this.jobs.needsList(key);
      return needsEntry ? joinList(this.jobs, job) : start(job);
    };
    try {
      // The step has a condition, so an outdated job of the signal only leads to the read.
      const signaled = isInternalKey(key) ? undefined : this.#signal.takeJob(key);
      if (signaled !== undefined && (await take(signaled))) return true;
      const job = await this.jobs.read(key);
      if (job?.record.state !== "ready") return false;
      if (!isInternalKey(key)) return await take(job);
      await advanceOrder(this.jobs, job, start);
      return true;
    } finally {
      if (ended === undefined) this.#count(key, -1);
    }
  }

  async #claim(job: StoredJob): Promise<{ readonly ended: Promise<void> } | undefined> {
    const { jobs } = this;
    const { key, record: read } = job;
    assert(read.state === "ready" || read.state === "waiting", "a {} job is claimed", read.state);
    let decoded = decode(jobs, key, read);
    if ("error" in decoded) return this.#reject(job, decoded.error).then(() => undefined);
    // Suspects run one at a time, so one job that ends its worker makes no other a dead letter.
    const isSuspect = (read.expiries ?? 0) >= SUSPECT_EXPIRIES;
    if (isSuspect && this.#runsSuspect) return undefined;
    const sentAt = jobs.clock.now();
    this.#runsSuspect ||= isSuspect;
    let record: JobRecord | undefined;
    try {
      record = await this.#storeClaim(job);
    } finally {
      if (isSuspect && record === undefined) this.#runsSuspect = false;
    }
    this.#hasLostClaim ||= record === undefined;
    if (record === undefined) return undefined;
    if (record.merges !== read.merges) decoded = decode(jobs, key, record);
    const running = new RunningJob(this, key, record, sentAt);
    if (this.#access.scope.isClosed) running.interrupt(closed());
    const ended = running.run(this.#handler, decoded).finally(() => {
      this.#running.delete(running);
      if (isSuspect) this.#runsSuspect = false;
    });
    this.#running.set(running, ended);
    if (this.#cancelWatch === undefined) this.#watchCancels();
    return { ended };
  }

  /** Returns the job as the claim has stored it, or undefined if another step has come first. */
  async #storeClaim({ key, record }: StoredJob): Promise<JobRecord | undefined> {
    const { jobs } = this;
    const at = jobs.nowMs + this.settings.leaseMs;
    const claim = newId(jobs.clock);
    const change = { state: "running", at, claim, isStarted: true, rejectedAt: undefined } as const;
    const merges = await jobs.send(stepItems({ key, expected: asRead(record), change }, false));
    if (merges === undefined) return undefined;
    if (merges === (record.merges ?? 0)) return { ...record, ...change };
    // Rule Q2: An enqueue has replaced the value since it was read.
    const claimed = (await jobs.read(key))?.record;
    if (claimed?.claim !== claim) return undefined;
    if (claimed.state === "running") return claimed;
    await jobs.step(jobs.endOf(key, claimed, asRead(claimed)));
    return undefined;
  }

  /** Leaves a job that the codec rejects to other workers, or makes it a dead letter. */
  async #reject({ key, record }: StoredJob, thrown: unknown): Promise<void> {
    const { jobs } = this;
    const { merges, rejectedAt } = record;
    const expected = { ...asRead(record), merges, rejectedAt };
    const { undecodableMs } = this.settings;
    const waitedMs = rejectedAt === undefined ? 0 : jobs.reachedMs - rejectedAt;
    // Rule Q11: A job that has run may need its `onFinalFailure`, which needs the value.
    const needsValue = record.isStarted === true && this.onFinalFailure !== undefined;
    const leftMs = needsValue ? Infinity : undecodableMs - waitedMs;
    // The codec of a consumer's queue has jobs that no worker can decode.
    const { cause } = thrown as Error;
    const isPermanent = cause instanceof JobError && cause.permanent;
    const error = isPermanent ? (cause.cause ?? cause) : thrown;
    // Rule Q12: A worker of a newer version may be able to decode the job, so it stays ready.
    if (leftMs <= 0 || isPermanent) {
      const failed = { ...record, failures: (record.failures ?? 0) + 1, error: messageOf(error) };
      await makeDeadLetter(this, { key, record: failed, expected }, error);
      return;
    }
    if (this.#rejected.size >= REJECTION.keysMax) this.#rejected.clear();
    this.#rejected.set(key, jobs.clock.now() + Math.min(leftMs, REJECTION.forMs));
    if (rejectedAt !== undefined) return;
    const isFirst = await jobs.step({ key, expected, change: { rejectedAt: jobs.nowMs } });
    if (isFirst) this.report("undecodable", error, key);
  }

  /** Aborts the handlers of canceled jobs. It goes on while a stopping worker ends its jobs. */
  #watchCancels(): void {
    this.#cancelWatch = undefined;
    if (this.#running.size === 0) return;
    this.#cancelWatch = this.jobs.clock.after(CANCEL_CHECK_MS, () => {
      // The renewals report an outage, and find a cancel that this check has missed.
      void this.#checkCancels()
        .catch(() => {})
        .then(() => this.#watchCancels());
    });
  }

  async #checkCancels(): Promise<void> {
    for (let after: string | undefined; this.#running.size > 0;) {
      const query = { limit: INDEX_PAGE_MAX, after, mayBePartial: true };
      const { listed, hasMore } = await this.jobs.list("stopping", query);
      const keys = new Set(listed.map(({ key }) => key));
      const listedJobs = [...this.#running.keys()].filter(({ key }) => keys.has(key));
      await Promise.allSettled(listedJobs.map((job) => job.checkCancellation()));
      if (!hasMore) return;
      after = listed.at(-1)!.position;
    }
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
    if (state === "scheduled") return this.#enqueueOccurrence(job);
    // A trigger has no ID, and each of its writes replaces it.
    if (isInternalKey(key)) {
      return jobs.write(job, [putItem(key, inState(record, "ready", record.at))]);
    }
    // Rule Q5: The condition has the time, so a lease that has been renewed does not expire.
    const expected = asRead(record);
    if (state === "delayed") {
      if (record.entryId === undefined) {
        return jobs.step({ key, expected, change: { state: "ready" } });
      }
      // Rule Q7: After a restore or a lower limit, the entry may no longer be among the first.
      const change = { state: "waiting", isDelayed: undefined } as const;
      return jobs.step({ key, expected, change, others: [triggerItem(key)] });
    }
    if (state === "stopping") return jobs.step(jobs.endOf(key, record, expected));
    const problem = "the lease has expired, because the worker has ended, paused or been cut off";
    const error = new GrammeError("TIMED_OUT", problem, { remedy: "", key });
    const expired = { ...record, expiries: (record.expiries ?? 0) + 1 };
    return recordFailure(this, { key, record: expired, expected }, error);
  }

  /** One write enqueues the job and advances the schedule, so each time has one job. */
  async #enqueueOccurrence(schedule: StoredJob): Promise<boolean> {
    const { jobs } = this;
    const { at, cron, timeZone } = schedule.record;
    const key = (tenantOf(schedule.key) + encodePart(at)) as Key;
    const value = bytesOfPayload(schedule.record);
    const job = { id: newId(jobs.clock), value, priority: 0, ...AT_ONCE };
    const next = await nextTimeOf(cron!, timeZone!, Math.max(at, jobs.reachedMs));
    const advance =
      next === undefined
        ? deleteItem(schedule.key)
        : putItem(schedule.key, { ...schedule.record, at: next });
    return jobs.write(schedule, [advance, ...jobs.enqueueItems(key, job)]);
  }
}

/** Returns a position after all jobs that have the time and the tenant of this one. */
function afterTenant({ key, position }: Listed): string {
  return entryAt(position) + tenantOf(key).slice(bucketOf(key).length) + AFTER_ALL;
}

function settingsOf(options: WorkOptions): WorkSettings {
  checkNames("work", options, OPTIONS);
  checkOptions("get", { signal: options.signal });
  for (const name of ["onError", "onFinalFailure"] as const) {
    const { [name]: callback = warn } = options;
    if (typeof callback !== "function") throw invalidOption(name, "a function", callback);
  }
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
    undecodable: "leaves a job that it cannot decode to other workers",
    "final-failure": "will repeat onFinalFailure, which has thrown",
    outage: "will try again",
  };
  process.emitWarning(`queue ${queue} ${events[type]}: ${messageOf(error)}`);
}
