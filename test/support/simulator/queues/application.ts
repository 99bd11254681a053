/**
 * One process of the application under test. It uses only the public API, and records its calls.
 */
import type { LinearizableBucket } from "#src/client/api/buckets/linearizable-bucket.ts";
import type { Queue } from "#src/client/api/queues/queue.ts";
import type { Job, JobTime } from "#src/client/api/queues/queue-contract.ts";
import { Store } from "#src/client/api/store.ts";
import { sleep } from "#src/client/request/clock.ts";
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
  type QueueHistory,
} from "./history.ts";
import { DATA, GROUP, QUEUE, SCHEDULE, TOTAL } from "./options.ts";
import { ProcessBackend } from "./process-backend.ts";

export type JobKey = string | readonly [tenant: string, number];

/** What the handler does with a job. */
export interface Behavior {
  /** This many of its first calls throw. */
  readonly throws?: number;
  /** Its first call never returns. */
  readonly hangs?: boolean;
  readonly workMs?: number;
  readonly waitsFor?: { readonly isOpen: boolean };
  readonly callsComplete?: boolean;
}

export interface NewJob extends Behavior {
  readonly key: JobKey;
  readonly time?: JobTime;
  readonly transaction?: "commits" | "aborts" | undefined;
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

/** A correct application gets these errors from faults and from contention. */
const EXPECTED_CODES: readonly ErrorCode[] = [
  "QUORUM_NOT_MET",
  "OUTCOME_UNKNOWN",
  "UNAVAILABLE",
  "OVERLOADED",
  "CONFLICT",
];
const ABORT = new Error("the application has aborted the transaction");
const POLL_MS = 200;
/** The timers that were due during a pause have run this long after its end. */
const RESUME_MS = 5;

export class Application {
  readonly name: string;
  readonly process: ClientProcess;
  readonly backend: ProcessBackend;
  readonly db: Store;
  readonly queue: Queue<string>;
  /** Whether the process has been killed, or told to end. */
  isEnding = false;
  readonly running: Set<Attempt> = new Set();
  readonly #world: World;
  readonly #stopping = new AbortController();
  #lastPause = { from: 0, to: 0 };

  constructor(world: World, name: string, random: Random) {
    const { sim, time, bulk, history } = world;
    this.name = name;
    this.#world = world;
    this.process = new ClientProcess(sim, time, random.fork("process"));
    const backend = new ProcessBackend(sim, bulk, this.process, random.fork("backend"));
    this.backend = backend;
    this.db = new Store({ backend, rows: backend, status: async () => [] });
    this.queue = this.#place.queue<string>(QUEUE, undefined, {
      ordered: history.options.isOrdered,
    });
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
    const { key, time = {}, transaction, role = "ordinary" } = job;
    const name = `j${history.enqueues.length}`;
    const entry: Enqueue = {
      ...this.#newCall(key),
      name,
      isInTransaction: transaction !== undefined,
      dueAt: (time.at as number | undefined) ?? this.#now + (time.delayMs ?? 0),
      role,
    };
    history.enqueues.push(entry);
    behaviors.set(name, job);
    if (time.delayMs !== undefined) this.#world.onCriticalRequest(this);
    const kind = transaction === undefined ? "enqueue" : "enqueue-in-transaction";
    await this.#perform(kind, `${name} ${JSON.stringify(time)}`, entry, () => {
      if (transaction === undefined) return this.queue.enqueue(key, name, time);
      return this.db.transaction(async (tx) => {
        tx.in(this.data).valueList(this.keyOf(entry.tenant, "enqueued")).push(name);
        tx.in(this.queue).enqueue(key, name, time);
        if (transaction === "aborts") throw ABORT;
        return "committed" as const;
      });
    });
    return entry;
  }

  cancel(key: JobKey, isInTransaction = false): Promise<void> {
    const call = this.#newCall(key);
    this.#world.history.cancels.push(call);
    return this.#perform("cancel", "", call, () => {
      if (!isInTransaction) return this.queue.cancel(key);
      return this.db.transaction((tx) => (tx.in(this.queue).cancel(key), "committed" as const));
    });
  }

  replay(key: JobKey): Promise<void> {
    const call = this.#newCall(key);
    this.#world.history.replays.push(call);
    return this.#perform("replay", "", call, () => this.queue.replay(key));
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
    await this.queue
      .work((job) => this.#handle(job), {
        ...history.options.work,
        signal: this.#stopping.signal,
        onError: ({ type, key, error }) => {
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
    const call = { key: JSON.stringify(key), tenant: typeof key === "string" ? key : key[0] };
    return { ...call, invokedAt: this.#now, endedAt: Infinity, outcome: "unknown" };
  }

  async #perform(
    kind: string,
    detail: string,
    call: Call,
    run: () => Promise<boolean | "committed">,
  ): Promise<void> {
    try {
      call.outcome = `${await run()}`;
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
    this.#world.history.errors.push(`${call} has failed with ${String(error)}`);
  }

  /** The handler ignores its signal, so only the queue can keep it from completing a lost job. */
  async #handle(job: Job<string>): Promise<void> {
    // The promises of the last callback before a kill still run.
    if (this.process.isKilled) await new Promise(() => {});
    const { history, behaviors, note } = this.#world;
    const key = job.key as JobKey;
    const tenant = typeof key === "string" ? key : key[0];
    const name = tenant === SCHEDULE.name ? occurrenceName(key[1] as number) : job.value;
    const behavior = behaviors.get(name) ?? { callsComplete: true };
    const earlier = history.attempts.filter((each) => each.name === name).length;
    const attempt: Attempt = {
      name,
      tenant,
      id: job.id,
      number: job.attempt,
      startedAt: this.#now,
      endedAt: Infinity,
      activeUntil: Infinity,
      end: undefined,
      hasTimedOut: false,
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
    while (behavior.waitsFor?.isOpen === false) await sleep(POLL_MS, this.process);
    if (earlier < (behavior.throws ?? 0)) {
      this.#endAttempt(attempt, "threw");
      throw new Error(HANDLER_ERROR);
    }
    if (behavior.callsComplete !== true) return this.#endAttempt(attempt, "returned");
    this.#endAttempt(attempt, "completing");
    await job.complete(async (tx) => {
      tx.in(this.data).counter(this.keyOf(tenant, "counter")).add();
      tx.in(this.data).valueList(this.keyOf(tenant, "completed")).push(index);
      if (history.options.isDataApart) {
        tx.in(this.data).put(TOTAL, Number((await tx.in(this.data).get(TOTAL)) ?? 0) + 1);
      }
      this.#world.onCriticalRequest(this);
      await sleep(1, this.process);
    });
    attempt.end = "completed";
    attempt.endedAt = this.#now;
    note("attempt/completed", `${this.name} ${name}`);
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
