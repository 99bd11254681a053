/** Implements the methods of `Queue`. */
import { TTL_MS_MAX } from "../../../core/model/buckets/catalogue.ts";
import { type Key, kindOf } from "../../../core/model/keys/key.ts";
import type { AtomicItem } from "../../../core/protocol/atomic-batch.ts";
import type { CommandCall } from "../../../core/commands/command.ts";
import {
  checkNames,
  checkOptions,
  invalidOption,
  type TransactionOptions,
} from "../../request/call-options.ts";
import { decodeWith } from "../../request/codec.ts";
import { mapConcurrent } from "../../request/map-concurrent.ts";
import { refuseInCallback } from "../../request/running-callback.ts";
import { TimeBudget } from "../../request/time-budget.ts";
import { toUserKey, type UserKey } from "../../request/user-key.ts";
import type { BucketAccess } from "../buckets/bucket-access.ts";
import { waitToStart } from "../buckets/declaration.ts";
import { sendCommand } from "../key-request.ts";
import { withValue } from "../listed-entry.ts";
import { startTransaction } from "../run-transaction.ts";
import {
  addItems,
  bytesOfPayload,
  decodeRecord,
  deleteItem,
  endItems,
  inState,
  internalKey,
  isInternal,
  jobKeyOf,
  type JobRecord,
  newId,
  payloadOf,
  putItem,
  tenantOf,
  triggerItem,
} from "./job-record.ts";
import { JobStore, type StoredJob } from "./job-store.ts";
import type {
  EnqueueOptions,
  Job,
  JobInfo,
  JobState,
  JobTime,
  ScheduleOptions,
  WorkOptions,
} from "./queue-contract.ts";
import { JOB_STATES, type QueueStats, readStats } from "./queue-stats.ts";
import { nextTimeOf } from "./schedules.ts";
import { Worker } from "./worker.ts";

const TIME_OPTIONS: ReadonlySet<string> = new Set<keyof JobTime>(["delayMs", "at"]);
const SCHEDULE_OPTIONS: ReadonlySet<string> = new Set<keyof ScheduleOptions>(["timeZone"]);
const PAGE_JOBS = 64;

export class QueueClient {
  readonly #access: BucketAccess<unknown>;
  readonly #isOrdered: boolean;
  #store: JobStore | undefined = undefined;

  constructor(access: BucketAccess<unknown>, isOrdered: boolean) {
    this.#access = access;
    this.#isOrdered = isOrdered;
  }

  get #jobs(): JobStore {
    return (this.#store ??= new JobStore(this.#access));
  }

  async enqueue(userKey: UserKey, encoded: Uint8Array, options: EnqueueOptions): Promise<boolean> {
    const { delayMs, at, ...rest } = options;
    const callOptions = checkOptions("transaction", rest);
    refuseInCallback(this.#access.name);
    const { clock } = this.#jobs;
    const budget = new TimeBudget(callOptions.timeoutMs, clock);
    let items: readonly AtomicItem[] = [];
    const prepare = async () =>
      (items = await this.enqueueItems(userKey, encoded, { delayMs, at }));
    await waitToStart(prepare, callOptions, clock);
    const { key, body } = items[0] as { readonly key: Key; readonly body: CommandCall<number> };
    const remaining = budget.withRemaining(callOptions);
    if (items.length > 1) return this.#change(key, (job) => (job ? [] : items), remaining);
    // Unlike transactions, the commands of one tick share a request.
    return (await sendCommand({ ...this.#access.bucket, key }, body, remaining)) === 1;
  }

  async enqueueItems(userKey: UserKey, encoded: Uint8Array, time: JobTime): Promise<AtomicItem[]> {
    const key = jobKeyOf(this.#access.name, userKey);
    const { delayMs, at } = checkTime(time);
    const payload = payloadOf(encoded, key);
    const jobs = this.#jobs;
    await jobs.ready();
    const state = delayMs > 0 || at !== undefined ? "delayed" : "ready";
    const nowMs = state === "delayed" ? await jobs.readTime() : jobs.nowMs;
    // A time in the past would make the job look late.
    const dueAt = Math.max(at ?? 0, nowMs + delayMs);
    const record = inState(key, { id: newId(jobs.clock), ...payload }, state, dueAt);
    return addItems(key, this.#keepsOrder(key) ? this.#withEntry(key, record) : record);
  }

  async cancelItems(userKey: UserKey): Promise<AtomicItem[]> {
    const key = jobKeyOf(this.#access.name, userKey);
    await this.#jobs.ready();
    // Another handle may have enqueued the job as an ordered one.
    return kindOf(key) === "tuple" ? [deleteItem(key), triggerItem(key)] : [deleteItem(key)];
  }

  async get(userKey: UserKey): Promise<JobInfo<unknown> | undefined> {
    const key = jobKeyOf(this.#access.name, userKey);
    await this.#jobs.ready();
    const job = await this.#jobs.read(key);
    return job && this.#infoOf(job);
  }

  async *list(state: JobState): AsyncGenerator<JobInfo<unknown>, void> {
    if (!JOB_STATES.includes(state)) {
      throw invalidOption("state", `one of ${JOB_STATES.join(", ")}`, state);
    }
    refuseInCallback(this.#access.name);
    const jobs = this.#jobs;
    await jobs.ready();
    for (let after: string | undefined; ;) {
      const { listed, hasMore } = await jobs.list(state, { limit: PAGE_JOBS, after });
      const wanted = listed.filter(({ key }) => state === "scheduled" || !isInternal(key));
      for (const [at, job] of (
        await mapConcurrent(wanted, ({ key }) => jobs.read(key))
      ).entries()) {
        if (job?.record.state !== state) continue;
        // A job whose time has changed, such as a schedule that has just fired, is on a later page.
        if (job.record.at === wanted[at]!.at || !hasMore) yield this.#infoOf(job);
      }
      if (!hasMore) return;
      after = listed.at(-1)!.position;
    }
  }

  async stats(): Promise<QueueStats> {
    refuseInCallback(this.#access.name);
    await this.#jobs.ready();
    return readStats(this.#jobs);
  }

  /** With `state`, it keeps a job that has another state by now. */
  cancel(userKey: UserKey, state?: JobState): Promise<boolean> {
    const key = jobKeyOf(this.#access.name, userKey);
    return this.#change(key, (job) => {
      return job && job.state === (state ?? job.state) ? endItems(key, job) : [];
    });
  }

  replay(userKey: UserKey): Promise<boolean> {
    const key = jobKeyOf(this.#access.name, userKey);
    return this.#change(key, (job) => {
      if (job?.state !== "dead") return [];
      const { id, value, base64, entryId } = job;
      const record = inState(key, { id, value, base64 }, "ready", this.#jobs.nowMs);
      // A new entry ID keeps the job from matching its old entry, which may still be in the list.
      return [deleteItem(key), ...addItems(key, entryId ? this.#withEntry(key, record) : record)];
    });
  }

  async schedule(
    name: string,
    cron: string,
    encoded: Uint8Array,
    options: ScheduleOptions,
  ): Promise<void> {
    checkNames("schedule", options, SCHEDULE_OPTIONS);
    const { timeZone = "UTC" } = options;
    const key = this.#scheduleKey(name);
    const fields = { cron, timeZone, entryId: this.#isOrdered ? "any" : undefined };
    const declared = { ...fields, ...payloadOf(encoded, key) };
    await this.#jobs.ready();
    const first = await nextTimeOf(cron, timeZone, await this.#jobs.readTime());
    if (first === undefined) throw invalidOption("cron", "an expression with a future time", cron);
    await this.#change(key, (old) => {
      // A process that starts must neither skip a time that is due, nor repeat one.
      const isSame = old?.cron === cron && old.timeZone === timeZone;
      return [putItem(key, inState(key, declared, "scheduled", isSame ? old.at : first))];
    });
  }

  unschedule(name: string): Promise<boolean> {
    const key = this.#scheduleKey(name);
    return this.#change(key, (schedule) => (schedule ? [deleteItem(key)] : []));
  }

  async work(handler: (job: Job<unknown>) => unknown, options: WorkOptions): Promise<void> {
    refuseInCallback(this.#access.name);
    if (!this.#access.scope.isClosed) await new Worker(this.#access, handler, options).run();
  }

  /** A plain key is its own tenant, so it needs no list. */
  #keepsOrder(key: Key): boolean {
    return this.#isOrdered && kindOf(key) === "tuple";
  }

  #withEntry(key: Key, record: JobRecord): JobRecord {
    const isDelayed = record.state === "delayed" || undefined;
    const entryId = newId(this.#jobs.clock);
    return inState(key, { ...record, entryId, isDelayed }, "waiting", record.at);
  }

  #scheduleKey(name: string): Key {
    if (typeof name !== "string") throw invalidOption("the name of a schedule", "a string", name);
    return internalKey(jobKeyOf(this.#access.name, [name]), "schedule");
  }

  /** Stores the writes that follow from a key's record. Returns false if there are none. */
  async #change(
    key: Key,
    itemsOf: (record: JobRecord | undefined) => readonly AtomicItem[],
    options?: TransactionOptions,
  ): Promise<boolean> {
    await this.#jobs.ready();
    return startTransaction(
      this.#access,
      (attempt) => attempt,
      async (attempt) => {
        const [stored] = await attempt.values(key);
        const items = itemsOf(stored && decodeRecord(stored));
        attempt.append(async () => items);
        return items.length > 0;
      },
      options,
    );
  }

  #infoOf({ key, record }: StoredJob): JobInfo<unknown> {
    const { id = "", state, at, failures = 0, error, cron, timeZone } = record;
    const shown = toUserKey(isInternal(key) ? tenantOf(key) : key);
    return withValue({ key: shown, id, state, at, failures, error, cron, timeZone }, () => {
      return { value: decodeWith(this.#access.codec, bytesOfPayload(record), key) };
    });
  }
}

function checkTime(time: JobTime): { readonly delayMs: number; readonly at: number | undefined } {
  checkNames("a job", time, TIME_OPTIONS);
  const { delayMs = 0, at } = time;
  if (!(Number.isFinite(delayMs) && delayMs <= TTL_MS_MAX)) {
    throw invalidOption("delayMs", `a number up to ${TTL_MS_MAX}`, delayMs);
  }
  if (at === undefined) return { delayMs: Math.max(0, Math.ceil(delayMs)), at };
  if (time.delayMs !== undefined) throw invalidOption("delayMs", "used without at", delayMs);
  const atMs = at instanceof Date ? at.getTime() : at;
  if (Number.isFinite(atMs)) return { delayMs: 0, at: Math.ceil(atMs) };
  throw invalidOption("at", "a valid Date, or the milliseconds since 1970", at);
}
