/**
 * Runs the real queue code against a simulated cluster, for `npm run sim -- --queues`.
 *
 *     producers, workers and faults ─▶ heal ─▶ the jobs end ─▶ single jobs for idle workers
 *       ─▶ merges, successors and failures ─▶ jobs beside a stuck tenant ─▶ no jobs ─▶ the checkers
 */
import { VirtualTime } from "#src/app-sim/virtual-time.ts";
import { nextTimeOf } from "#src/client/api/queues/schedules.ts";
import { sleep } from "#src/client/request/clock.ts";
import { GrammeError } from "#src/client/request/gramme-error.ts";
import { toUserKey } from "#src/client/request/user-key.ts";
import { hash32OfString } from "#src/core/base/hashes/hash.ts";
import { Random } from "#src/core/base/random.ts";
import { bucketOf } from "#src/core/model/keys/key.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { Nemesis } from "../runner/nemesis.ts";
import type { Finding } from "../runner/run.ts";
import {
  Application,
  type JobKey,
  nameOf,
  type NewJob,
  tenantOf,
  type World,
} from "./application.ts";
import { BulkService } from "./bulk-service.ts";
import { checkQueueHistory, RECOVERY_MS } from "./checks.ts";
import { type Attempt, type Enqueue, type FinalFailure, QueueHistory } from "./history.ts";
import { QUEUE, type QueueRunOptions, SCHEDULE, TOTAL } from "./options.ts";

// The virtual time would pass while the queue loads these modules on first use.
await import("#src/client/api/queues/queue-client.ts");
await nextTimeOf(SCHEDULE.cron, "UTC", 0);

export interface QueueRunResult {
  readonly seed: number;
  readonly findings: readonly Finding[];
  /** How often each kind of call, outcome and fault has occurred. */
  readonly counts: ReadonlyMap<string, number>;
  /** The number of cases that each checker has examined. */
  readonly checked: ReadonlyMap<string, number>;
  readonly virtualMs: number;
  /** It covers the events of the cluster and of the application. */
  readonly traceHash: string;
}

const CONNECT_MS = 1_000;
const POLL_MS = 500;
/** It exceeds the longest sleep of a worker, so that a late job differs from a lost one. */
const WAIT_MS_MAX = 200_000;
const PROCESS_FAULT_MS_MEAN = 2_500;
const PROBES = 5;
/** A job with this delay is late if it waits for it. */
const LATE_MS = 20_000;
const HOUR_MS = 3_600_000;
/** The stuck tenant has this many more jobs than the workers have places. */
const BACKLOG = 20;
const IDLE_MS = { settle: 5_000, watch: 6_000 };

export function runQueues(
  options: QueueRunOptions,
  trace?: (line: string) => void,
): Promise<QueueRunResult> {
  return new QueueRun(options, trace).run();
}

class QueueRun implements World {
  readonly sim: Simulation;
  readonly time: VirtualTime;
  readonly bulk: BulkService;
  readonly history: QueueHistory;
  readonly behaviors: World["behaviors"] = new Map();
  readonly #options: QueueRunOptions;
  readonly #random: Random;
  readonly #trace: ((line: string) => void) | undefined;
  readonly #counts = new Map<string, number>();
  readonly #apps: Application[] = [];
  readonly #keys: JobKey[] = [];
  /** This process has no faults, and only reads. */
  readonly #reader: Application;
  #hasFaults = true;
  #hasSchedule: boolean;
  #hash = 0;

  constructor(options: QueueRunOptions, trace: ((line: string) => void) | undefined) {
    this.#options = options;
    this.#trace = trace;
    this.#hasSchedule = options.hasSchedule;
    this.#random = new Random(options.simulation.seed).fork("application");
    this.sim = new Simulation(options.simulation);
    this.time = new VirtualTime(this.sim, this.#random.fork("time"));
    this.bulk = new BulkService(this.sim);
    this.history = new QueueHistory(options);
    this.#reader = new Application(this, "reader", this.#random.fork("reader"));
    this.sim.observe({
      onFault: (kind, node) => this.note(`node/${kind}`, node),
      onRestart: (node, kind) => this.note(`node/restart-${kind}`, node),
    });
  }

  async run(): Promise<QueueRunResult> {
    const findings: Finding[] = [];
    let checked: QueueRunResult["checked"] = new Map();
    try {
      await this.#runFaults();
      await this.#runHealthy();
      const result = checkQueueHistory(this.history);
      findings.push(...result.findings);
      checked = result.checked;
    } catch (error) {
      findings.push({ verdict: "crash", checker: "run", detail: (error as Error).stack! });
    }
    const { settings, now, traceHash } = this.sim;
    return {
      seed: settings.seed,
      findings,
      counts: this.#counts,
      checked,
      virtualMs: now,
      traceHash: `${traceHash}-${(this.#hash >>> 0).toString(16)}`,
    };
  }

  readonly note = (event: string, detail = ""): void => {
    const line = `${this.sim.now.toFixed(1).padStart(9)} ${event} ${detail}`;
    this.#counts.set(event, (this.#counts.get(event) ?? 0) + 1);
    this.#hash = hash32OfString(line, this.#hash);
    this.#trace?.(line);
  };

  onCriticalRequest(app: Application): void {
    if (!this.#hasFaults || !this.#random.chance(this.#options.criticalFaultRate)) return;
    const fault = this.#random.pick(["pause", "cut"] as const);
    if (!this.#options.processFaults.includes(fault)) return;
    if (fault === "pause") this.#pause(app);
    else this.#cut(app);
  }

  // The phase with faults

  async #runFaults(): Promise<void> {
    const { sim, time, history } = this;
    const { nemesis: faults, producers, workers, faultsMs } = this.#options;
    await time.run(CONNECT_MS);
    const nemesis = new Nemesis(sim, this.#random.fork("nemesis"), faults);
    nemesis.start();
    for (let count = 0; count < producers; count++) this.#start("producer");
    for (let count = 0; count < workers; count++) this.#start("worker");
    this.#injectLater();
    await time.run(faultsMs);
    this.#hasFaults = false;
    nemesis.stop();
    for (const app of this.#apps) {
      app.backend.cut = undefined;
      app.resume();
    }
    const isRecovered = (id: string): boolean => {
      const { hasAcceptorState, refillReport } = sim.node(id);
      return hasAcceptorState && refillReport!.remaining === 0;
    };
    if (!(await this.#until(() => sim.members.every(isRecovered) && sim.isRebalanced))) {
      throw new Error(`the cluster has not recovered: ${sim.layoutBlockers}`);
    }
    history.healthyAt = time.wallMs();
    this.note("phase/healthy");
  }

  #start(role: "producer" | "worker"): void {
    const name = `${role}${this.#apps.length}`;
    const mayBeOld = role === "worker" && this.#hasFaults && this.#options.hasOldWorkers;
    const isOld = mayBeOld && this.#random.chance(0.6);
    const app = new Application(this, name, this.#random.fork(name), isOld);
    if (isOld) this.note("process/old-worker", name);
    this.#apps.push(app);
    this.#setClock(app);
    void this.#declareSchedule(app);
    void (role === "worker" ? app.work() : this.#produce(app));
  }

  #live(role = ""): Application[] {
    return this.#apps.filter(({ name, isEnding }) => !isEnding && name.startsWith(role));
  }

  #setClock(app: Application): void {
    const errorMs = this.#random.pick(this.#options.clockErrorsMs);
    app.process.offsetMs = errorMs * this.#random.pick([-1, 1]);
    if (errorMs > 0) this.note("process/wrong-clock", `${app.name} ${app.process.offsetMs}`);
  }

  async #declareSchedule(app: Application): Promise<void> {
    while (this.#hasSchedule && !app.isEnding && !(await app.declareSchedule())) {
      await sleep(POLL_MS, app.process);
    }
  }

  /** A producer does not wait for its calls, so a fault finds several of them in flight. */
  async #produce(app: Application): Promise<void> {
    const [random, { faultsMs, producers, calls }] = [this.#random, this.#options];
    const meanMs = (faultsMs * producers) / calls;
    for (;;) {
      await sleep(random.chance(0.4) ? 1 : random.exponential(meanMs / 0.6), app.process);
      if (!this.#hasFaults || app.isEnding) return;
      const [draw, recent] = [random.fraction(), this.#keys.slice(-4)];
      if (draw < 0.5 || recent.length === 0) void app.enqueue(this.#drawJob(this.#newKey()));
      else if (draw < 0.8) {
        const keys = random.pick([recent, this.#runningKeys(), this.#failedKeys()]);
        void app.enqueue(this.#drawJob(random.pick(keys ?? recent)));
      } else if (draw < 0.9) {
        const keys = random.pick([recent, this.#runningKeys()]);
        void app.cancel(random.pick(keys ?? recent), random.chance(0.3));
      } else if (draw < 0.97) void app.replay(random.pick(this.#failedKeys() ?? recent));
      else void app.discard(random.pick(this.#failedKeys() ?? recent));
    }
  }

  #runningKeys(): JobKey[] | undefined {
    return keysOf(this.history.attempts.filter(({ end }) => end === undefined));
  }

  #failedKeys(): JobKey[] | undefined {
    const { retries } = this.#options.work;
    return keysOf(
      this.history.attempts.filter(({ end, number, thrown }) => {
        return end === "threw" && (number > retries || thrown?.permanent === true);
      }),
    );
  }

  /** The numbers decrease, so the order of the keys is not that of the commits. */
  #newKey(tenant?: string): JobKey {
    const [random, number] = [this.#random, -1 - this.#keys.length];
    const isPlain = tenant === undefined && random.chance(0.15);
    const first = tenant ?? `t${random.integer(this.#options.tenants)}`;
    this.#keys.push(isPlain ? `plain${number}` : [first, number]);
    return this.#keys.at(-1)!;
  }

  #drawJob(key: JobKey): NewJob {
    const [random, { work, hasOldWorkers, tenantLimit }] = [this.#random, this.#options];
    const { retries, leaseMs, timeoutMs, undecodableMs } = work;
    // A plain key shares its partition with no data.
    const hasData = typeof key !== "string";
    const delayMs = random.pick([5, 300, 3_000]);
    const longMs = Math.min(1.5 * leaseMs, timeoutMs / 2);
    const time = random.pick([{}, {}, { delayMs }, { at: this.time.wallMs() + delayMs }]);
    // The run must outlast the time for which the workers leave a job to each other.
    const isInvalid = undecodableMs < LATE_MS && random.chance(0.05);
    return {
      key,
      time: tenantLimit === undefined && random.chance(0.2) ? { ...time, priority: 1 } : time,
      transactionMs: random.chance(0.2) ? 200 : 0,
      rejectedBy: isInvalid ? "all" : hasOldWorkers && random.chance(0.3) ? "old" : undefined,
      thrown: random.pick([undefined, undefined, { delayMs }, { permanent: true }]),
      transaction:
        hasData && random.chance(0.5) ? (random.chance(0.2) ? "aborts" : "commits") : undefined,
      throws: random.chance(0.25) ? random.pick([1, retries + 1]) : 0,
      hangs: random.chance(0.04),
      workMs: random.chance(0.1) ? longMs : random.pick([0, 5, 200]),
      callsComplete: hasData && random.chance(0.7),
    };
  }

  #injectLater(): void {
    const [random, { processFaults }] = [this.#random, this.#options];
    this.time.after(random.exponential(PROCESS_FAULT_MS_MEAN), () => {
      if (!this.#hasFaults || processFaults.length === 0) return;
      this.#injectLater();
      const fault = random.pick(processFaults);
      const busy = this.#live().filter(({ running }) => running.size > 0);
      const app = random.pick(busy.length > 0 && random.chance(0.5) ? busy : this.#live());
      if (!app.process.isRunning) return;
      if (fault === "pause") return this.#pause(app);
      if (fault === "cut") return this.#cut(app);
      if (fault === "clock-jump") {
        this.note("process/clock-jump", app.name);
        return this.#setClock(app);
      }
      this.#replace(app, fault);
    });
  }

  /** About half of the faults of a process outlast a lease. */
  #drawDurationMs(): number {
    const { leaseMs } = this.#options.work;
    return this.#random.pick([300, leaseMs, 3 * leaseMs, 16_000]) * (0.5 + this.#random.fraction());
  }

  #pause(app: Application): void {
    if (!app.process.isRunning) return;
    const ms = this.#drawDurationMs();
    const isLong = ms > this.#options.work.leaseMs;
    this.note(isLong ? "process/pause-beyond-lease" : "process/pause", `${app.name} ${ms}`);
    app.pause();
    this.time.after(ms, () => this.#hasFaults && app.resume());
  }

  #cut({ name, backend }: Application): void {
    if (backend.cut !== undefined) return;
    const ms = this.#drawDurationMs();
    backend.cut = { isOneWay: this.#random.chance(0.4), drops: this.#random.chance(0.5) };
    this.note("process/cut", `${name} ${ms} ${JSON.stringify(backend.cut)}`);
    this.time.after(ms, () => (backend.cut = undefined));
  }

  #replace(app: Application, how: "kill" | "stop" | "close"): void {
    this.note(`process/${how}`, app.name);
    app.end(how);
    this.#start(app.name.startsWith("worker") ? "worker" : "producer");
  }

  // The phases without faults

  async #runHealthy(): Promise<void> {
    const { time, history } = this;
    const workers = this.#live("worker");
    if (workers.every(({ isOld }) => isOld)) this.#replace(workers[0]!, "stop");
    await time.run(RECOVERY_MS);
    if (this.#hasSchedule) {
      const from = time.wallMs();
      await time.run(3 * SCHEDULE.intervalMs);
      history.scheduled = { from, to: time.wallMs() - SCHEDULE.intervalMs };
      this.#hasSchedule = false;
      await this.#finish(this.#reader.queue.unschedule(SCHEDULE.name));
    }
    // If jobs remain, a checker reports them, and further jobs would only repeat that.
    if (await this.#drain()) {
      this.note("phase/probes");
      await this.#probe();
      for (const app of this.#live()) if (app.isOld) this.#replace(app, "stop");
      await this.#probeMerge();
      await this.#probeSuccessor();
      await this.#probeCancel();
      await this.#probeFailures();
      const { tenantLimit } = this.#options;
      if (tenantLimit === 1) await this.#probeOrder();
      else if (tenantLimit !== undefined) await this.#probeFreePlaces(tenantLimit);
      await this.#probeHandover();
      await this.#probeFairness();
      await this.#drain();
    }
    await this.#finish(this.#readOutcome());
    // A replica that has missed a completion still lists the lease, whose end wakes a worker once.
    await time.run(this.#options.work.leaseMs + IDLE_MS.settle);
    const queries = (): number => {
      return this.#apps.reduce((sum, { backend }) => sum + backend.indexQueries, 0);
    };
    const before = queries();
    await time.run(IDLE_MS.watch);
    history.idleQueries = queries() - before;
    await this.#finish(this.#readRemainingKeys());
  }

  /** Waits until the queue has only dead letters. Its reads do not wake a worker. */
  #drain(): Promise<boolean> {
    const hasJobs = async (): Promise<boolean> => {
      // A job can move to a state that has already been listed.
      const states = ["running", "stopping", "waiting", "delayed", "ready", "running"] as const;
      for (const state of states) {
        for await (const _ of this.#reader.queue.list(state)) return true;
      }
      return false;
    };
    let quietPolls = 0;
    return this.#until(async () => {
      const isBusy = this.#apps.some(({ running }) => running.size > 0);
      quietPolls = isBusy || (await this.#finish(hasJobs())) ? 0 : quietPolls + 1;
      return quietPolls === 2;
    });
  }

  /** Enqueues one job at a time, so that no later change makes up for a lost wake-up. */
  async #probe(): Promise<void> {
    for (let count = 0; count < PROBES; count++) {
      await this.time.run(this.#random.pick([0, 3, 12, 60, 1_000, 3_500]));
      const job = this.#drawJob(this.#newKey(`probe${count % 2}`));
      const transaction = job.transaction && "commits";
      const rejectedBy = job.rejectedBy && "old";
      const quick = { throws: 0, hangs: false, workMs: 0 };
      await this.#run({ ...job, ...quick, transaction, rejectedBy, role: "probe" });
    }
  }

  /** Two enqueues are merged, and either of them has the earlier time. */
  async #probeMerge(): Promise<void> {
    const key = this.#newKey("merged");
    const delays = this.#random.chance(0.5) ? [LATE_MS, 0] : [500, LATE_MS];
    await this.#enqueue({ key, time: { delayMs: delays[0] } });
    await this.#run({ key, time: { delayMs: delays[1] }, role: "probe" });
  }

  /** Two enqueues arrive while the job of their key is in its handler, or in `complete`. */
  async #probeSuccessor(): Promise<void> {
    const [key, gate] = [this.#newKey("followed"), { isOpen: false }];
    const waits = this.#random.pick([{ waitsFor: gate }, { completionWaitsFor: gate }]);
    await this.#run({ key, callsComplete: true, ...waits, role: "probe" });
    await this.time.run(50);
    await this.#enqueue({ key, transaction: "commits" });
    const successor = await this.#enqueue({ key, role: "probe" });
    gate.isOpen = true;
    await this.#awaitStart(successor);
  }

  /** A running job is canceled with its successor, and its key or its tenant gets another job. */
  async #probeCancel(): Promise<void> {
    const key = this.#newKey("canceled");
    await this.#run({ key, hangs: true, role: "probe" });
    await this.#enqueue({ key });
    await this.#finish(this.#producer.cancel(key, this.#random.chance(0.5)));
    await this.#run({ key: this.#random.pick([key, this.#newKey("canceled")]), role: "probe" });
    const isOver = (): boolean => this.#runningKeys() === undefined;
    await this.time.run(WAIT_MS_MAX, isOver);
  }

  /** A job fails for good, and the next job of its key sets the time of its retry. */
  async #probeFailures(): Promise<void> {
    const failing = { key: this.#newKey("failed"), throws: 1, role: "probe" } as const;
    await this.#run({ ...failing, thrown: { permanent: true } });
    await this.time.run(this.#random.pick([0, 100]));
    await this.#awaitStart(await this.#enqueue({ ...failing, thrown: { delayMs: 700 } }), 2);
  }

  /** More delayed jobs and retries than the limit allows, and a running job, leave a place free. */
  async #probeFreePlaces(limit: number): Promise<void> {
    const [gate, first] = [{ isOpen: false }, this.#keys.length];
    for (let count = 0; count < limit; count++) {
      await this.#enqueue({ key: this.#newKey("free"), time: { delayMs: HOUR_MS } });
      const thrown = { delayMs: HOUR_MS };
      await this.#run({ key: this.#newKey("free"), throws: 1, thrown, role: "probe" });
    }
    const held = this.#keys.slice(first);
    await this.#run({ key: this.#newKey("free"), waitsFor: gate, role: "probe" });
    await this.#run({ key: this.#newKey("free"), role: "probe" });
    gate.isOpen = true;
    await this.#finish(Promise.all(held.map((key) => this.#producer.cancel(key))));
  }

  /** A worker ends while it runs a job, which one of the idle workers must take over. */
  async #probeHandover(): Promise<void> {
    const job = await this.#enqueue({ key: this.#newKey("handover"), hangs: true, role: "probe" });
    await this.#awaitStart(job);
    await this.time.run(this.#random.pick([0, 1_500]));
    const app = this.#live().find(({ running }) => [...running].some(isOf(job)));
    const how = this.#random.pick(["kill", "close"] as const);
    this.note(`process/${how}`, app?.name);
    app?.end(how);
    await this.#awaitStart(job, 2);
  }

  /** Behind a delayed job, one job is merged with a later one. Then the first is canceled. */
  async #probeOrder(): Promise<void> {
    const [head, merged] = [this.#newKey("held"), this.#newKey("held")];
    await this.#enqueue({ key: head, time: { delayMs: HOUR_MS } });
    await this.#enqueue({ key: merged, time: { delayMs: this.#random.pick([0, 5, LATE_MS]) } });
    await this.time.run(5);
    const next = await this.#enqueue({ key: this.#newKey("held"), role: "probe" });
    await this.time.run(this.#random.pick([5, 300]));
    const last = await this.#enqueue({ key: merged, role: "probe" });
    await this.#finish(this.#producer.cancel(head, this.#random.chance(0.5)));
    for (const job of [next, last]) await this.#awaitStart(job);
  }

  /** One place of the stuck tenant becomes free, and a merged job with a priority must get it. */
  async #probePriority(gate: { isOpen: boolean }): Promise<void> {
    await this.time.run(300);
    const [key, priority] = [this.#newKey("stuck"), this.#random.pick([0, 1])];
    await this.#enqueue({ key, time: { delayMs: LATE_MS, priority } });
    const job = await this.#enqueue({ key, time: { priority: 1 - priority }, role: "urgent" });
    await this.time.run(100);
    gate.isOpen = true;
    await this.#awaitStart(job);
  }

  async #probeFairness(): Promise<void> {
    const [gate, producer] = [{ isOpen: false }, this.#producer];
    const time = this.#random.pick([{}, { at: 1 }]);
    const places = this.#live("worker").length * this.#options.work.concurrency;
    const addBacklog = (length: number): Promise<unknown> => {
      const jobs = Array.from({ length }, () => ({ key: this.#newKey("stuck"), time }));
      return this.#finish(
        Promise.all(jobs.map((job) => producer.enqueue({ ...job, waitsFor: gate }))),
      );
    };
    const firstGate = { isOpen: false };
    await this.#run({ key: this.#newKey("stuck"), waitsFor: firstGate });
    // A tenant gets half of the places, so two of these jobs wait.
    await addBacklog(places / 2 + 1);
    if (this.#options.tenantLimit === undefined) await this.#probePriority(firstGate);
    await addBacklog(places / 2 + BACKLOG - 2);
    await this.time.run(this.#random.pick([0, 300]));
    for (const tenant of ["a", "z"]) {
      await this.#run({ key: this.#newKey(tenant), time, role: "bystander" });
    }
    firstGate.isOpen = gate.isOpen = true;
  }

  async #readOutcome(): Promise<void> {
    const { history } = this;
    const { queue, data } = this.#reader;
    for await (const { key, value, failures, error } of queue.list("dead")) {
      const name = nameOf(key as JobKey, value);
      history.deadLetters.push({ name, key: JSON.stringify(key), failures, error });
      this.note("dead-letter", `${name} ${error}`);
      await queue.discard(key);
    }
    history.total = Number((await data.get(TOTAL)) ?? 0);
    for (const tenant of new Set([SCHEDULE.name, ...this.#keys.map(tenantOf)])) {
      const keyOf = (name: string) => this.#reader.keyOf(tenant, name);
      const failed = (await data.valueList(keyOf("failed")).values()) as string[];
      history.data.set(tenant, {
        failed: failed.map((each) => JSON.parse(each) as FinalFailure),
        enqueued: (await data.valueList(keyOf("enqueued")).values()) as string[],
        completed: (await data.valueList(keyOf("completed")).values()) as number[],
        counter: await data.counter(keyOf("counter")).value(),
      });
    }
  }

  /** The rows of the nodes name the keys, because the index does not have all of them. */
  async #readRemainingKeys(): Promise<void> {
    const rows = this.sim.members.flatMap((node) => this.sim.contents(node));
    const bucket = this.#reader.db.bucket(QUEUE);
    for (const key of new Set(rows.map((row) => row.key))) {
      if (bucketOf(key) !== QUEUE) continue;
      const value = await bucket.get(toUserKey(key)).catch((error: unknown) => {
        if (GrammeError.is(error, "WRONG_TYPE")) return "a list";
        throw error;
      });
      if (value !== undefined) {
        this.history.remainingKeys.push(JSON.stringify([toUserKey(key), value]));
      }
    }
  }

  get #producer(): Application {
    return this.#random.pick(this.#live("producer"));
  }

  /** The pause lets the checkers see that the next call has followed this one. */
  async #enqueue(job: NewJob): Promise<Enqueue> {
    const enqueue = await this.#finish(this.#producer.enqueue(job));
    await this.time.run(1);
    return enqueue;
  }

  /** Enqueues a job, and waits until it has started. */
  async #run(job: NewJob): Promise<void> {
    await this.#awaitStart(await this.#enqueue(job));
  }

  #awaitStart(job: Enqueue, count = 1): Promise<void> {
    const { attempts } = this.history;
    return this.time.run(WAIT_MS_MAX, () => attempts.filter(isOf(job)).length >= count);
  }

  async #until(condition: () => boolean | Promise<boolean>): Promise<boolean> {
    for (const end = this.sim.now + WAIT_MS_MAX; this.sim.now < end;) {
      if (await condition()) return true;
      await this.time.run(POLL_MS);
    }
    return false;
  }

  /** Runs the simulation until the promise has settled. */
  async #finish<Result>(promise: Promise<Result>): Promise<Result> {
    let isDone = false;
    const onDone = (): void => void (isDone = true);
    promise.then(onDone, onDone);
    await this.time.run(WAIT_MS_MAX, () => isDone);
    if (!isDone) throw new Error("a call has not ended on a healthy cluster");
    return promise;
  }
}

/** Returns the keys of these attempts, without those of the schedule, unless none remains. */
function keysOf(attempts: readonly Attempt[]): JobKey[] | undefined {
  const others = attempts.filter(({ tenant }) => tenant !== SCHEDULE.name);
  return others.length === 0 ? undefined : others.map(({ key }) => JSON.parse(key) as JobKey);
}

function isOf(job: Enqueue): (attempt: { readonly name: string }) => boolean {
  return ({ name }) => name === job.name;
}
