/** Implements the methods of `Queue`. */
import { callOf } from "../../../core/commands/command.ts";
import {
  bytesOfPayload,
  decodeRecord,
  idOf,
  inState,
  type JobRecord,
  payloadOf,
} from "../../../core/commands/job-record.ts";
import { CANCEL_JOB_SIGNATURE, type NewJob } from "../../../core/commands/signatures.ts";
import { TTL_MS_MAX } from "../../../core/model/buckets/catalogue.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { type AtomicItem, commandItem } from "../../../core/protocol/atomic-batch.ts";
import { internalKey, putItem, triggerItem } from "../../../core/protocol/enqueue-items.ts";
import { checkNames, checkOptions, invalidOption } from "../../request/call-options.ts";
import { decodeWith } from "../../request/codec.ts";
import { mapConcurrent } from "../../request/map-concurrent.ts";
import { refuseInCallback } from "../../request/running-callback.ts";
import { TimeBudget } from "../../request/time-budget.ts";
import type { UserKey } from "../../request/user-key.ts";
import type { BucketAccess } from "../buckets/bucket-access.ts";
import { waitToStart } from "../buckets/declaration.ts";
import { withValue } from "../listed-entry.ts";
import { startTransaction } from "../run-transaction.ts";
import { AT_ONCE, JobStore, type StatedLimit, type StoredJob } from "./job-store.ts";
import {
  checkValueSize,
  deadKeyOf,
  deleteItem,
  jobKeyOf,
  newId,
  shownKeyOf,
} from "./job-writes.ts";
import type {
  EnqueueOptions,
  Job,
  JobInfo,
  JobState,
  JobTime,
  ScheduleOptions,
  WorkOptions,
} from "./queue-contract.ts";
import { isShown, JOB_STATES, type QueueStats, readStats } from "./queue-stats.ts";
import { nextTimeOf } from "./schedules.ts";
import { Worker } from "./worker.ts";

const TIME_OPTIONS: ReadonlySet<string> = new Set<keyof JobTime>(["delayMs", "at", "priority"]);
const SCHEDULE_OPTIONS: ReadonlySet<string> = new Set<keyof ScheduleOptions>(["timeZone"]);
const PAGE_JOBS = 64;
const PRIORITY_MAX = 1_000_000;

export class QueueClient {
  readonly #access: BucketAccess<unknown>;
  readonly #stated: StatedLimit;
  #store: JobStore | undefined = undefined;

  constructor(access: BucketAccess<unknown>, statedLimit?: number) {
    this.#access = access;
    this.#stated = { limit: statedLimit };
  }

  get #jobs(): JobStore {
    return (this.#store ??= new JobStore(this.#access, this.#stated));
  }

  async enqueue(userKey: UserKey, encoded: Uint8Array, options: EnqueueOptions): Promise<void> {
    const { delayMs, at, priority, ...rest } = options;
    const callOptions = checkOptions("transaction", rest);
    refuseInCallback(this.#access.name);
    const { clock } = this.#jobs;
    const budget = new TimeBudget(callOptions.timeoutMs, clock);
    let items: readonly AtomicItem[] = [];
    const prepare = async () =>
      (items = await this.enqueueItems(userKey, encoded, { delayMs, at, priority }));
    await waitToStart(prepare, callOptions, clock);
    await this.#jobs.send(items, budget.withRemaining(callOptions));
  }

  async enqueueItems(userKey: UserKey, encoded: Uint8Array, time: JobTime): Promise<AtomicItem[]> {
    const key = jobKeyOf(this.#access.name, userKey);
    const checked = checkTime(time);
    const value = checkValueSize(encoded, key);
    const jobs = this.#jobs;
    await jobs.ready();
    if (checked.priority > 0 && jobs.tenantLimit !== undefined) {
      throw invalidOption("priority", "0 in a queue with a tenant limit", checked.priority);
    }
    return jobs.enqueueItems(key, { ...checked, id: newId(jobs.clock), value });
  }

  async cancelItems(userKey: UserKey): Promise<AtomicItem[]> {
    const key = jobKeyOf(this.#access.name, userKey);
    await this.#jobs.ready();
    return this.#cancelItems(key);
  }

  async get(userKey: UserKey): Promise<JobInfo<unknown> | undefined> {
    const key = jobKeyOf(this.#access.name, userKey);
    await this.#jobs.ready();
    const record = currentOf((await this.#jobs.read(key))?.record);
    const job = record ? { key, record } : await this.#jobs.read(deadKeyOf(key));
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
      const wanted = listed.filter(({ key }) => isShown(state, key));
      // A replica that is behind lists a key again, with the time of an earlier record.
      const byKey = Map.groupBy(wanted, ({ key }) => key);
      for (const job of await mapConcurrent([...byKey.keys()], (key) => jobs.read(key))) {
        if (job?.record.state !== state) continue;
        // A job whose time has changed, such as a schedule that has just fired, is on a later page.
        const isCurrent = byKey.get(job.key)!.some(({ at }) => at === job.record.at);
        if (isCurrent || !hasMore) yield this.#infoOf(job);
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

  /** With `state`, it keeps a job that has another state by now. `"dead"` names the dead letter. */
  cancel(userKey: UserKey, state?: JobState): Promise<boolean> {
    const key = jobKeyOf(this.#access.name, userKey);
    if (state === "dead") return this.#remove(deadKeyOf(key));
    return this.#change([key], (stored) => {
      const job = currentOf(stored);
      return job && job.state === (state ?? job.state) ? this.#cancelItems(key) : [];
    });
  }

  replay(userKey: UserKey): Promise<boolean> {
    const key = jobKeyOf(this.#access.name, userKey);
    return this.#change([deadKeyOf(key), key], (letter, job) => {
      if (letter === undefined) return [];
      // Rule Q10: The merged job must keep the value that was enqueued last.
      const later = job?.isStarted ? job.successor : job;
      const [id, value] = [idOf(later ?? letter), bytesOfPayload(later ?? letter)];
      const added = { id, value, priority: letter.priority ?? 0, ...AT_ONCE };
      return [deleteItem(deadKeyOf(key)), ...this.#jobs.enqueueItems(key, added)];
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
    const declared = { cron, timeZone, ...payloadOf(checkValueSize(encoded, key)) };
    await this.#jobs.ready();
    await this.#jobs.readTime();
    await this.#change([key], async (old) => {
      // The time follows the read, because the old schedule may just have enqueued a job.
      const at = await nextTimeOf(cron, timeZone, this.#jobs.nowMs);
      if (at === undefined) throw invalidOption("cron", "an expression with a future time", cron);
      // A process that starts must neither skip a time that is due, nor repeat one.
      const isSame = old?.cron === cron && old.timeZone === timeZone;
      return [putItem(key, inState(declared, "scheduled", isSame ? old.at : at))];
    });
  }

  unschedule(name: string): Promise<boolean> {
    return this.#remove(this.#scheduleKey(name));
  }

  async work(handler: (job: Job<unknown>) => unknown, options: WorkOptions): Promise<void> {
    refuseInCallback(this.#access.name);
    if (this.#access.scope.isClosed) return;
    await new Worker(this.#access, this.#stated, handler, options).run();
  }

  #cancelItems(key: Key): AtomicItem[] {
    const cancel = commandItem(key, callOf(CANCEL_JOB_SIGNATURE, undefined));
    return this.#jobs.needsList(key) ? [cancel, triggerItem(key)] : [cancel];
  }

  #remove(key: Key): Promise<boolean> {
    return this.#change([key], (record) => (record ? [deleteItem(key)] : []));
  }

  #scheduleKey(name: string): Key {
    if (typeof name !== "string") throw invalidOption("the name of a schedule", "a string", name);
    return internalKey(jobKeyOf(this.#access.name, [name]), "schedule");
  }

  /** Stores the writes that follow from these records. Returns false if there are none. */
  async #change(
    keys: readonly Key[],
    itemsOf: (...records: (JobRecord | undefined)[]) => AtomicItem[] | Promise<AtomicItem[]>,
  ): Promise<boolean> {
    await this.#jobs.ready();
    return startTransaction(
      this.#access,
      (attempt) => attempt,
      async (attempt) => {
        const values = await Promise.all(keys.map((key) => attempt.values(key)));
        const items = await itemsOf(...values.map(([stored]) => stored && decodeRecord(stored)));
        attempt.append(async () => items);
        return items.length > 0;
      },
      undefined,
    );
  }

  #infoOf({ key, record }: Pick<StoredJob, "key" | "record">): JobInfo<unknown> {
    const { state, at, failures = 0, error, cron, timeZone } = record;
    const shown = shownKeyOf(key);
    return withValue(
      { key: shown, id: idOf(record), state, at, failures, error, cron, timeZone },
      () => {
        return { value: decodeWith(this.#access.codec, bytesOfPayload(record), key) };
      },
    );
  }
}

/** A job that was canceled no longer counts, although its handler may still run. */
function currentOf(record: JobRecord | undefined): JobRecord | undefined {
  return record?.state === "stopping" ? record.successor : record;
}

function checkTime(time: JobTime): Pick<NewJob, "delayMs" | "at" | "priority"> {
  checkNames("a job", time, TIME_OPTIONS);
  const { delayMs = 0, at, priority = 0 } = time;
  if (!(Number.isInteger(priority) && priority >= 0 && priority <= PRIORITY_MAX)) {
    throw invalidOption("priority", `an integer from 0 to ${PRIORITY_MAX}`, priority);
  }
  if (!(Number.isFinite(delayMs) && delayMs <= TTL_MS_MAX)) {
    throw invalidOption("delayMs", `a number up to ${TTL_MS_MAX}`, delayMs);
  }
  if (at === undefined) return { delayMs: Math.max(0, Math.ceil(delayMs)), at, priority };
  if (time.delayMs !== undefined) throw invalidOption("delayMs", "used without at", delayMs);
  const atMs = at instanceof Date ? at.getTime() : at;
  if (Number.isFinite(atMs)) return { delayMs: 0, at: Math.ceil(atMs), priority };
  throw invalidOption("at", "a valid Date, or the milliseconds since 1970", at);
}
