/**
 * Executes one plan on a new simulated cluster.
 *
 *     setup ─▶ the steps ─▶ heal and restart ─▶ operations end ─▶ replicas agree ─▶ invariant
 */
import { type Confirm, confirmInCatalogue } from "../client/api/buckets/declaration.ts";
import { Store } from "../client/api/store.ts";
import { sleep } from "../client/request/clock.ts";
import { type ErrorCode, GrammeError } from "../client/request/gramme-error.ts";
import { assert } from "../core/base/assert.ts";
import { Random } from "../core/base/random.ts";
import type { Partition } from "../sim/cluster/network.ts";
import { Simulation } from "../sim/cluster/simulation.ts";
import type { ApplicationContext, ResolvedApplication } from "./application.ts";
import { formatHistory, formatResult, type HistoryItem } from "./history.ts";
import type { ApplicationPlan, ApplicationStep } from "./plan.ts";
import { SimulatedBackend } from "./simulated-backend.ts";
import { VirtualTime } from "./virtual-time.ts";

export interface Violation {
  /** Names the function that failed, such as `The invariant`. */
  readonly source: string;
  readonly error: unknown;
}

export interface ApplicationRun {
  readonly plan: ApplicationPlan;
  readonly history: string;
  readonly traceHash: string;
  readonly violation: Violation | undefined;
  /** The operations that ended without a violation. */
  readonly operations: readonly { readonly name: string; readonly isOk: boolean }[];
}

/** A correct application gets these errors from faults and from contention. */
const EXPECTED_CODES: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "QUORUM_NOT_MET",
  "OUTCOME_UNKNOWN",
  "UNAVAILABLE",
  "OVERLOADED",
  "TIMED_OUT",
  "CONFLICT",
]);

/** How long a step waits for operations. One of them may be waiting for a later step to heal. */
const STEP_WAIT_MS = 5_000;
/** How long application code may take on a healthy cluster. */
const FINISH_MS = 300_000;
const CONVERGENCE_MS = 600_000;
/** The time that nodes get to connect to each other. */
const CONNECT_MS = 1_000;
/** Anti-entropy runs more often than by default, so that a run needs little CPU time to end. */
const ANTI_ENTROPY_INTERVAL_MS = 60_000;
/** A real node closes a silent connection after this long, by default. */
const CONNECTION_TIMEOUT_MS = 6_000;

interface Session {
  readonly name: string;
  readonly backend: SimulatedBackend;
  readonly db: Store;
}

interface Task<State> {
  readonly source: string;
  readonly title: string;
  readonly node: string;
  readonly seed: number;
  readonly body: (context: ApplicationContext<State>) => unknown;
  /** Set for an operation, which unlike `setup` and the invariant may fail because of faults. */
  readonly operation?: string;
}

export function runPlan<State>(
  app: ResolvedApplication<State>,
  plan: ApplicationPlan,
): Promise<ApplicationRun> {
  return new Runner(app, plan).run();
}

class Runner<State> {
  readonly #app: ResolvedApplication<State>;
  readonly #plan: ApplicationPlan;
  readonly #sim: Simulation;
  readonly #time: VirtualTime;
  readonly #sessions: ReadonlyMap<string, Session>;
  readonly #running = new Map<Session, Task<State>>();
  readonly #history: HistoryItem[] = [];
  readonly #operations: { readonly name: string; readonly isOk: boolean }[] = [];
  #partition: Partition | undefined = undefined;
  #violation: Violation | undefined = undefined;
  #state = undefined as State;

  constructor(app: ResolvedApplication<State>, plan: ApplicationPlan) {
    this.#app = app;
    this.#plan = plan;
    this.#sim = new Simulation({
      seed: plan.seed,
      nodes: app.nodes,
      replicas: Math.min(3, app.nodes),
      declaresClientBuckets: false,
      config: { antiEntropyIntervalMs: ANTI_ENTROPY_INTERVAL_MS },
      connections: { timeoutMs: CONNECTION_TIMEOUT_MS },
    });
    this.#time = new VirtualTime(this.#sim, new Random(plan.seed).fork("client library"));
    this.#sessions = new Map(app.clients.map((name) => [name, this.#connect(name)]));
  }

  async run(): Promise<ApplicationRun> {
    const stages = [
      () => this.#setUp(),
      ...this.#plan.steps.map((step) => () => this.#step(step)),
      () => this.#awaitOperations(STEP_WAIT_MS),
      () => this.#recover(),
      () => this.#checkInvariant(),
    ];
    for (const stage of stages) if (this.#violation === undefined) await stage();
    return {
      plan: this.#plan,
      history: formatHistory(this.#history),
      traceHash: this.#sim.traceHash,
      violation: this.#violation,
      operations: this.#operations,
    };
  }

  async #setUp(): Promise<void> {
    this.#sim.runFor(CONNECT_MS);
    const { setup } = this.#app;
    if (setup === undefined) return;
    await this.#runAlone("setup", "The setup", async (context) => {
      this.#state = await setup({ ...context, state: undefined });
    });
    if (this.#violation === undefined && this.#history[0]!.exchanges!.length === 0) {
      this.#history.pop();
    }
    await this.#converge();
  }

  async #step(step: ApplicationStep): Promise<void> {
    if (step.afterMs === undefined) await this.#awaitOperations(STEP_WAIT_MS);
    else await this.#time.run(step.afterMs);
    if (step.kind === "run") {
      const session = this.#sessions.get(step.client)!;
      await this.#awaitOperations(STEP_WAIT_MS, session);
      if (this.#violation !== undefined || this.#running.has(session)) return;
      const { operation, node, seed, client } = step;
      const [source, title] = [`The operation ${operation}`, `${client} runs ${operation}`];
      const body = this.#app.operations[operation]!;
      return this.#start(session, { source, title, node, seed, body, operation });
    }
    if (this.#violation !== undefined) return;
    if (step.kind === "wait") {
      this.#note(`The clock advances by ${step.ms / 1_000} s`);
      return this.#time.run(step.ms);
    }
    if (step.kind === "partition") this.#cut(step.nodes);
    else if (step.kind === "heal") this.#heal();
    else if (step.kind === "crash") this.#crash(step.node);
    else this.#restart(step.node);
  }

  #cut(side: readonly string[]): void {
    this.#heal();
    this.#partition = this.#sim.network.partition(side);
    const others = this.#sim.nodes.filter((node) => !side.includes(node));
    this.#note(`A partition separates ${side.join(", ")} from ${others.join(", ")}`);
  }

  #heal(): void {
    if (this.#partition?.isHealed !== false) return;
    this.#partition.heal();
    this.#note("The partition heals");
  }

  #crash(node: string): void {
    if (this.#sim.node(node).isDown) return;
    this.#sim.node(node).crash();
    this.#note(`${node} crashes`);
  }

  #restart(node: string): void {
    if (!this.#sim.node(node).isDown) return;
    this.#sim.node(node).restart();
    this.#note(`${node} restarts`);
  }

  async #recover(): Promise<void> {
    this.#heal();
    for (const node of this.#sim.nodes) this.#restart(node);
    await this.#finishOperations();
    await this.#time.run(CONNECT_MS);
    await this.#converge();
  }

  async #converge(): Promise<void> {
    const sim = this.#sim;
    const end = sim.now + CONVERGENCE_MS;
    while (this.#violation === undefined && !(sim.converged && sim.hints.length === 0)) {
      assert(sim.now < end, "the replicas of seed {} did not converge", this.#plan.seed);
      await this.#time.run(500);
    }
  }

  #checkInvariant(): Promise<void> {
    return this.#runAlone("invariant", "The invariant", async (context) => {
      if ((await this.#app.invariant(context)) === false) throw new Error("it returned false");
    });
  }

  async #runAlone(name: string, source: string, body: Task<State>["body"]): Promise<void> {
    const task = { source, title: `${source} runs`, node: "n1", seed: this.#plan.seed, body };
    this.#start(this.#connect(name), task);
    await this.#finishOperations();
  }

  #start(session: Session, task: Task<State>): void {
    const { name: client, backend, db } = session;
    const exchanges = backend.begin(task.node);
    const { node } = backend;
    const title = `${task.title} on ${node}${this.#overlap}.`;
    const item: HistoryItem = { title, node, exchanges };
    this.#history.push(item);
    this.#running.set(session, task);
    void this.#perform(session, task, item, {
      db,
      client,
      state: this.#state,
      random: new Random(task.seed),
      now: () => this.#time.wallMs(),
      sleep: (ms) => sleep(ms, this.#time),
    });
  }

  async #perform(
    session: Session,
    { source, body, operation }: Task<State>,
    item: HistoryItem,
    context: ApplicationContext<State>,
  ): Promise<void> {
    try {
      const value = await body(context);
      if (value !== undefined) item.result = `returns ${formatResult(value)}`;
      if (operation !== undefined) this.#operations.push({ name: operation, isOk: true });
    } catch (error) {
      if (operation !== undefined && GrammeError.is(error) && EXPECTED_CODES.has(error.code)) {
        item.result = `ends with the error ${error.code}`;
        this.#operations.push({ name: operation, isOk: false });
      } else {
        item.result = `fails: ${messageOf(error).split("\n", 1)[0]}`;
        this.#violation ??= { source, error };
      }
    }
    this.#running.delete(session);
  }

  /** Waits for the operation of one client, or for those of all clients. */
  async #awaitOperations(ms: number, only?: Session): Promise<void> {
    const isDone = (): boolean =>
      this.#violation !== undefined ||
      (only === undefined ? this.#running.size === 0 : !this.#running.has(only));
    await this.#time.run(ms, () => isDone() || this.#time.isIdle);
    if (isDone() || !this.#time.isIdle) return;
    const { source } = this.#running.values().next().value!;
    const problem =
      `${source.replace("The", "the")} waits for something outside the simulation, ` +
      "such as a real timer, a file or a socket";
    const remedy = "Await only the db and the sleep function of the context";
    throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
  }

  async #finishOperations(): Promise<void> {
    await this.#awaitOperations(FINISH_MS);
    for (const { source } of this.#running.values()) {
      const error = new Error(`it did not end within ${FINISH_MS / 1_000} s on a healthy cluster`);
      this.#violation ??= { source, error };
    }
  }

  #connect(name: string): Session {
    const backend = new SimulatedBackend(this.#sim, this.#time, name);
    const status = (): never => {
      const remedy = "Call status only on a store from open() or connect()";
      throw new GrammeError("INVALID_ARGUMENT", "a simulated store has no status", { remedy });
    };
    const confirm: Confirm = (bucket, stated) =>
      confirmInCatalogue(backend, backend, bucket, stated);
    return { name, backend, db: new Store({ backend, rows: undefined, confirm, status }) };
  }

  #note(event: string): void {
    this.#history.push({ title: `${event}${this.#overlap}.` });
  }

  get #overlap(): string {
    const names = [...this.#running.keys()].map(({ name }) => name);
    if (names.length === 0) return "";
    return `, while ${names.join(" and ")} ${names.length === 1 ? "is" : "are"} still running`;
  }
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
