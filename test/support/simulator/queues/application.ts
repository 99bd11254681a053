/**
 * One process of the application under test. It uses only the public API, and records its calls.
 */
import type { LinearizableBucket } from "#src/client/api/buckets/linearizable-bucket.ts";
import { JobError } from "#src/client/api/queues/job-error.ts";
import type { Queue } from "#src/client/api/queues/queue.ts";
import type { Job, JobTime } from "#src/client/api/queues/queue-contract.ts";
import { Store } from "#src/client/api/store.ts";
import type { StoreTransaction } from "#src/client/api/transaction.ts";
import { sleep } from "#src/client/request/clock.ts";
import { json } from "#src/client/request/json-codec.ts";
import { type ErrorCode, GrammeError } from "#src/client/request/gramme-error.ts";
import type { VirtualTime } from "#src/app-sim/virtual-time.ts";
import type { Random } from "#src/core/base/random.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import type { BulkService } from "./bulk-service.ts";
import { ClientProcess } from "./client-process.ts";
import {
  type Attempt,
  type Call,
  type Enqueue,
  HANDLER_ERROR,
  occurrenceName,
  PERMANENT_ERROR,
  type QueueHistory,
} from "./history.ts";
import { DATA, GROUP, QUEUE, SCHEDULE, TOTAL } from "./options.ts";
import { ProcessBackend } from "./process-backend.ts";

export type JobKey = string | readonly [tenant: string, number];

interface Gate {
  readonly isOpen: boolean;
}

/** What the workers do with a job. */
export interface Behavior {
  /** This many of its first calls throw. */
  readonly throws?: number;
  /** It throws a `JobError` with these options. */
  readonly thrown?: Attempt["thrown"];
  /** Its first call never returns. */
  readonly hangs?: boolean;
  readonly workMs?: number;
  readonly waitsFor?: Gate;
  readonly callsComplete?: boolean;
  readonly completionWaitsFor?: Gate;
  /** The workers whose codec rejects the value. */
  readonly rejectedBy?: "old" | "all" | undefined;
}

export interface NewJob extends Behavior {
  readonly key: JobKey;
  readonly time?: JobTime;
  readonly transaction?: "commits" | "aborts" | undefined;
  /** How long the callback of the transaction goes on after its enqueue. */
  readonly transactionMs?: number;
  readonly role?: Enqueue["role"];
}

/** What all processes of a run share. */
export interface World {
  readonly sim: Simulation;
  readonly time: VirtualTime;
  readonly bulk: BulkService;
  readonly history: QueueHistory;
  readonly behaviors: Map<string, Behavior>;
  /** Counts an event for the coverage, and writes it to the trace. */
  readonly note: (event: string, detail?: string) => void;
  /** Called before a request that a fault of the process should often hit. */
  onCriticalRequest(app: Application): void;
}

/** A correct application gets these errors from faults. */
const EXPECTED_CODES: readonly ErrorCode[] = [
  "QUORUM_NOT_MET",
  "OUTCOME_UNKNOWN",
  "UNAVAILABLE",
  "OVERLOADED",
];
const ABORT = new Error("the application has aborted the transaction");
const POLL_MS = 200;
/** The timers that were due during a pause have run this long after its end. */
const RESUME_MS = 5;

export class Application {
  readonly name: string;
  readonly isOld: boolean;
  readonly process: ClientProcess;
  readonly backend: ProcessBackend;
  readonly db: Store;
  readonly queue: Queue<string>;
  /** Whether the process has been killed, or told to end. */
  isEnding = false;
  readonly running: Set<Attempt> = new Set();
  readonly #world: World;
  readonly #stopping = new AbortController();
  /** The attempt that has thrown each error. */
  readonly #throwers = new Map<unknown, Attempt>();
  #lastPause = { from: 0, to: 0 };

  constructor(world: World, name: string, random: Random, isOld = false) {
    const { sim, time, bulk } = world;
    this.isOld = isOld;
    this.name = name;
    this.#world = world;
    this.process = new ClientProcess(sim, time, random.fork("process"));
    const backend = new ProcessBackend(sim, bulk, this.process, random.fork("backend"));
    this.backend = backend;
    this.db = new Store({ backend, rows: backend, status: async () => [] });
    this.queue = this.#place.queue(QUEUE, json<string>());
  }

  get data(): LinearizableBucket<string | number> {
    const { isDataApart } = this.#world.history.options;
    return (isDataApart ? this.db : this.#place).bucket<string | number>(DATA);
  }

  /** Returns the key of a list or counter of the tenant. */
  keyOf(tenant: string, name: string): readonly [string, string] {
    return [this.#world.history.options.isDataApart ? `${name} of ${tenant}` : tenant, name];
  }

  get #place() {
    return this.#world.history.options.isGrouped ? this.db.group(GROUP) : this.db;
  }

  get #now(): number {
    return this.#world.time.wallMs();
  }

  async enqueue(job: NewJob): Promise<Enqueue> {
    const { history, behaviors } = this.#world;
    const { key, time = {}, transaction, transactionMs, role = "ordinary" } = job;
    const { at = 0, delayMs = 0 } = time;
    const dueAt = (): number => Math.max(at as number, this.#now + delayMs);
    const name = `j${history.enqueues.length}`;
    const entry: Enqueue = {
      ...this.#newCall(key),
      name,
      isInTransaction: transaction !== undefined,
      dueAt: dueAt(),
      delayMs,
      role,
    };
    history.enqueues.push(entry);
    behaviors.set(name, job);
    if (time.delayMs !== undefined) this.#world.onCriticalRequest(this);
    const kind = transaction === undefined ? "enqueue" : "enqueue-in-transaction";
    await this.#perform(kind, `${name} ${JSON.stringify(job)}`, entry, () => {
      if (transaction === undefined) return this.queue.enqueue(key, name, time);
      return this.db.transaction(async (tx) => {
        tx.in(this.data).valueList(this.keyOf(entry.tenant, "enqueued")).push(name);
        tx.in(this.queue).enqueue(key, name, time);
        if (transactionMs) await sleep(transactionMs, this.process);
        entry.dueAt = dueAt();
        if (transaction === "aborts") throw ABORT;
      });
    });
    return entry;
  }

  cancel(key: JobKey, isInTransaction = false): Promise<void> {
    const call = this.#newCall(key);
    this.#world.history.cancels.push(call);
    return this.#perform("cancel", "", call, () => {
      if (!isInTransaction) return this.queue.cancel(key);
      return this.db.transaction((tx) => tx.in(this.queue).cancel(key));
    });
  }

  replay(key: JobKey): Promise<void> {
    const call = this.#newCall(key);
    this.#world.history.replays.push(call);
    return this.#perform("replay", "", call, () => this.queue.replay(key));
  }

  discard(key: JobKey): Promise<void> {
    const call = this.#newCall(key);
    this.#world.history.discards.push(call);
    return this.#perform("discard", "", call, () => this.queue.discard(key));
  }

  /** Resolves with false if a fault has failed the call. */
  declareSchedule(): Promise<boolean> {
    return this.queue.schedule(SCHEDULE.name, SCHEDULE.cron, SCHEDULE.name).then(
      () => (this.#world.note("schedule-declared", this.name), true),
      (error: unknown) => (this.#onError("schedule", error), false),
    );
  }

  async work(): Promise<void> {
    const { history, note } = this.#world;
    const codec = json<string>();
    const decode = (bytes: Uint8Array): string => this.#accept(codec.decode(bytes));
    await this.#place
      .queue(QUEUE, { ...codec, decode })
      .work((job) => this.#handle(job), {
        ...history.options.work,
        signal: this.#stopping.signal,
        onFinalFailure: history.options.hasFinalFailure
          ? (tx, { key, value }) => this.#onFinalFailure(tx, key as JobKey, value)
          : undefined,
        onError: ({ type, key, error }) => {
          const thrower = this.#throwers.get(error);
          if (thrower !== undefined) thrower.reported = type;
          note(`reported/${type}`, `${this.name} ${JSON.stringify(key)} ${String(error)}`);
        },
      })
      .catch((error: unknown) => history.errors.push(`work has failed with ${String(error)}`));
  }

  pause(): void {
    this.#lastPause = { from: this.#now, to: Infinity };
    this.process.pause();
  }

  resume(): void {
    this.#lastPause.to = Math.min(this.#lastPause.to, this.#now);
    this.process.resume();
  }

  end(how: "kill" | "stop" | "close"): void {
    this.isEnding = true;
    if (how === "stop") return this.#stopping.abort();
    if (how === "close") return void this.db.close();
    this.process.kill();
    for (const attempt of this.running) this.#endAttempt(attempt, "killed");
  }

  #newCall(key: JobKey): Call {
    const call = { key: JSON.stringify(key), tenant: tenantOf(key) };
    return { ...call, invokedAt: this.#now, endedAt: Infinity, outcome: "unknown" };
  }

  async #perform(
    kind: string,
    detail: string,
    call: Call,
    run: () => Promise<boolean | void>,
  ): Promise<void> {
    try {
      const result = await run();
      call.outcome = typeof result === "boolean" ? `${result}` : "committed";
    } catch (error) {
      if (error !== ABORT) this.#onError(kind, error);
      if (!GrammeError.is(error, "OUTCOME_UNKNOWN")) call.outcome = "failed";
    }
    if (call.outcome !== "unknown") call.endedAt = this.#now;
    const took = `after ${this.#now - call.invokedAt} ms`;
    this.#world.note(`${kind}/${call.outcome}`, `${this.name} ${call.key} ${detail} ${took}`);
  }

  #onError(call: string, error: unknown): void {
    const code = GrammeError.is(error) ? error.code : undefined;
    if (EXPECTED_CODES.includes(code!) || (code === "CLOSED" && this.isEnding)) return;
    if (code === "CONFLICT" && !call.startsWith("enqueue")) return;
    this.#world.history.errors.push(`${call} has failed with ${String(error)}`);
  }

  #accept(name: string): string {
    const { history, behaviors, note } = this.#world;
    const rejectedBy = behaviors.get(name)?.rejectedBy;
    if (rejectedBy === undefined || (rejectedBy === "old" && !this.isOld)) return name;
    history.rejections.push({ name, at: this.#now });
    note("rejection", `${this.name} ${name}`);
    throw new Error("the worker does not know this kind of job");
  }

  async #onFinalFailure(tx: StoreTransaction, key: JobKey, value: string): Promise<void> {
    const failure = JSON.stringify({ name: nameOf(key, value), key: JSON.stringify(key) });
    tx.in(this.data)
      .valueList(this.keyOf(tenantOf(key), "failed"))
      .push(failure);
    this.#world.note("final-failure", `${this.name} ${failure}`);
    this.#world.onCriticalRequest(this);
    await sleep(1, this.process);
  }

  /** The handler ignores its signal, so only the queue can keep it from completing a lost job. */
  async #handle(job: Job<string>): Promise<void> {
    // The promises of the last callback before a kill still run.
    if (this.process.isKilled) await new Promise(() => {});
    const { history, behaviors, note } = this.#world;
    const key = job.key as JobKey;
    const [tenant, name] = [tenantOf(key), nameOf(key, job.value)];
    const behavior = behaviors.get(name) ?? { callsComplete: true };
    const earlier = history.attempts.filter((each) => each.name === name).length;
    const attempt: Attempt = {
      name,
      key: JSON.stringify(key),
      tenant,
      id: job.id,
      number: job.attempt,
      startedAt: this.#now,
      endedAt: Infinity,
      activeUntil: Infinity,
      end: undefined,
      hasTimedOut: false,
      thrown: undefined,
      reported: undefined,
      callbacks: [],
    };
    const index = history.attempts.push(attempt) - 1;
    this.running.add(attempt);
    note("attempt", `${this.name} ${name} ${JSON.stringify(key)} number ${job.attempt}`);
    job.signal.addEventListener("abort", () => {
      attempt.hasTimedOut = GrammeError.is(job.signal.reason, "TIMED_OUT");
      this.#endAttempt(attempt, "aborted");
    });
    if (behavior.hangs === true && earlier === 0) await new Promise(() => {});
    if (behavior.workMs) await sleep(behavior.workMs, this.process);
    await this.#pass(behavior.waitsFor);
    if (earlier < (behavior.throws ?? 0)) {
      this.#endAttempt(attempt, "threw");
      const { thrown } = behavior;
      const message = thrown?.permanent === true ? PERMANENT_ERROR : HANDLER_ERROR;
      const error = thrown === undefined ? new Error(message) : new JobError(message, thrown);
      attempt.thrown = thrown;
      this.#throwers.set(error, attempt);
      throw error;
    }
    if (behavior.callsComplete !== true) return this.#endAttempt(attempt, "returned");
    this.#endAttempt(attempt, "completing");
    await job.complete(async (tx) => {
      attempt.callbacks.push(this.#now);
      tx.in(this.data).counter(this.keyOf(tenant, "counter")).add();
      tx.in(this.data).valueList(this.keyOf(tenant, "completed")).push(index);
      if (history.options.isDataApart) {
        tx.in(this.data).put(TOTAL, Number((await tx.in(this.data).get(TOTAL)) ?? 0) + 1);
      }
      this.#world.onCriticalRequest(this);
      await sleep(1, this.process);
      await this.#pass(behavior.completionWaitsFor);
    });
    attempt.end = "completed";
    attempt.endedAt = this.#now;
    note("attempt/completed", `${this.name} ${name}`);
  }

  async #pass(gate: Gate | undefined): Promise<void> {
    while (gate?.isOpen === false) await sleep(POLL_MS, this.process);
  }

  #endAttempt(attempt: Attempt, end: NonNullable<Attempt["end"]>): void {
    if (!this.running.delete(attempt)) return;
    const { from, to } = this.#lastPause;
    attempt.end = end;
    attempt.endedAt = this.#now;
    attempt.activeUntil = this.#now <= to + RESUME_MS ? from : this.#now;
    this.#world.note(`attempt/${end}`, `${this.name} ${attempt.name}`);
  }
}

export function tenantOf(key: JobKey): string {
  return typeof key === "string" ? key : key[0];
}

/** All jobs of the schedule have the same value, so their times name them. */
export function nameOf(key: JobKey, value: string): string {
  return value === SCHEDULE.name ? occurrenceName(key[1] as number) : value;
}
