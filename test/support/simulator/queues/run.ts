/**
 * Runs the real queue code against a simulated cluster, for `npm run sim -- --queues`.
 *
 *     producers, workers and faults ─▶ heal ─▶ the jobs end ─▶ single jobs for idle workers
 *       ─▶ jobs beside a stuck tenant ─▶ no jobs ─▶ the checkers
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
import { Application, type JobKey, type NewJob, type World } from "./application.ts";
import { BulkService } from "./bulk-service.ts";
import { checkQueueHistory, RECOVERY_MS } from "./checks.ts";
import { type Enqueue, occurrenceName, QueueHistory } from "./history.ts";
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
    if (!this.#hasFaults || !this.#random.chance(0.15)) return;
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
    const app = new Application(this, name, this.#random.fork(name));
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
      if (draw < 0.7 || recent.length === 0) void app.enqueue(this.#drawJob(this.#newKey()));
      else if (draw < 0.8) void app.enqueue(this.#drawJob(random.pick(recent)));
      else if (draw < 0.9) void app.cancel(random.pick(recent), random.chance(0.3));
      else void app.replay(random.pick(this.#failingKeys() ?? recent));
    }
  }

  #failingKeys(): JobKey[] | undefined {
    const jobs = [...this.behaviors.values()] as NewJob[];
    const failing = jobs.filter(({ throws = 0 }) => throws > this.#options.work.retries);
    return failing.length === 0 ? undefined : failing.map(({ key }) => key);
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
    const [random, { retries, leaseMs, timeoutMs }] = [this.#random, this.#options.work];
    // A plain key shares its partition with no data.
    const hasData = typeof key !== "string";
    const delayMs = random.pick([5, 300, 3_000]);
    const longMs = Math.min(1.5 * leaseMs, timeoutMs / 2);
    return {
      key,
      time: random.pick([{}, {}, { delayMs }, { at: this.time.wallMs() + delayMs }]),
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
      await this.#probeHandover();
      if (this.#options.isOrdered) await this.#probeCanceledHead();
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
      for (const state of ["running", "waiting", "delayed", "ready", "running"] as const) {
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
      const probe = { ...job, transaction, throws: 0, hangs: false, workMs: 0 } as const;
      await this.#awaitStart(await this.#enqueue({ ...probe, role: "probe" }));
    }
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

  async #probeCanceledHead(): Promise<void> {
    const key = this.#newKey("held");
    await this.#enqueue({ key, time: { delayMs: 3_600_000 } });
    const next = await this.#enqueue({ key: this.#newKey("held"), role: "probe" });
    await this.time.run(this.#random.pick([0, 300]));
    await this.#finish(this.#producer.cancel(key, this.#random.chance(0.5)));
    await this.#awaitStart(next);
  }

  async #probeFairness(): Promise<void> {
    const [gate, producer] = [{ isOpen: false }, this.#producer];
    const time = this.#random.pick([{}, { at: 1 }]);
    const places = this.#live("worker").length * this.#options.work.concurrency;
    const backlog = Array.from({ length: places + BACKLOG }, () => {
      return producer.enqueue({ key: this.#newKey("stuck"), time, waitsFor: gate });
    });
    await this.#finish(Promise.all(backlog));
    await this.time.run(this.#random.pick([0, 300]));
    for (const tenant of ["a", "z"]) {
      const job = await this.#enqueue({ key: this.#newKey(tenant), time, role: "bystander" });
      await this.#awaitStart(job);
    }
    gate.isOpen = true;
  }

  async #readOutcome(): Promise<void> {
    const { history } = this;
    const { queue, data } = this.#reader;
    for await (const { key, value, failures, error } of queue.list("dead")) {
      const name = value === SCHEDULE.name ? occurrenceName((key as number[])[1]!) : value;
      history.deadLetters.push({ name, failures, error });
      this.note("dead-letter", name);
      await queue.cancel(key);
    }
    history.total = Number((await data.get(TOTAL)) ?? 0);
    const tenants = this.#keys.flatMap((key) => (typeof key === "string" ? [] : key[0]));
    for (const tenant of new Set([SCHEDULE.name, ...tenants])) {
      const keyOf = (name: string) => this.#reader.keyOf(tenant, name);
      history.data.set(tenant, {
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

  #enqueue(job: NewJob): Promise<Enqueue> {
    return this.#finish(this.#producer.enqueue(job));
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

function isOf(job: Enqueue): (attempt: { readonly name: string }) => boolean {
  return ({ name }) => name === job.name;
}
