/**
 * One chaos run, from cluster startup to the report.
 *
 *     baseline, kill, baseline, stutter, bad link, isolation    measured, under full load
 *     the fault plan of the seed                                under moderate load
 *     heal: every operation must succeed                        liveness
 *     read all keys and copy all rows until replicas agree      convergence
 *     check the history
 *
 * The logs (operations, faults, GC events, node stderr) are kept in a directory if the run finds a
 * problem or `keepsLogs` is set.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { ChaosCluster, missingConnections, NODES } from "./chaos-cluster.ts";
import { checkHistory } from "./check-history.ts";
import { FaultLog } from "./fault-log.ts";
import { type Fault, type FaultKind, planOf } from "./fault-plan.ts";
import { differingKeys, layoutIn, openSecret, rowsIn } from "./final-rows.ts";
import { FinalView } from "./final-view.ts";
import { EventLog, readEventLog } from "./event-log.ts";
import { entriesOf, readHistory } from "./history-line.ts";
import type { LoadCommand, LoadResponse, LoadSettings } from "./load-main.ts";
import type { LoadProcess } from "./load-process.ts";
import { Nemesis } from "./nemesis.ts";
import { type Phases, Report } from "./report.ts";
import type { DiskSettings } from "./small-disks.ts";
import { chaosKey } from "./load.ts";

export interface ChaosOptions {
  readonly seed: number;
  /** Duration of the fault plan, excluding the other phases. */
  readonly faultsMs: number;
  readonly keepsLogs: boolean;
  /** Whether to inject a bug that the checkers must detect. */
  readonly isInjected: boolean;
  readonly show?: (line: string) => void;
}

export const CHAOS_DISK: DiskSettings = { fileSystem: "tmpfs", mebibytes: 24 };
/**
 * Small sizes, so that segments are sealed and compacted constantly and a full disk is hit quickly.
 */
const FLAGS = [
  ...["--engine", "log", "--sync", "always"],
  ...["--set", "storage.segmentBytes=64KiB", "--set", "storage.reserveBytes=64KiB"],
];
/** No injected fault explains these log lines, because no disk is corrupted or replaced. */
const UNEXPLAINED = /damaged|were lost|new identity|connection-rejected|state is unknown/;
const LOAD_MAIN = new URL("./load-main.js", import.meta.url);
const CLIENTS = 2;
const KEYS = 300;
/**
 * Loops per client while measuring, and during the fault plan, where many of them are blocked.
 */
const LOOPS_MEASURED = 8;
const LOOPS = 24;
const THINK_MS = 60;
const START_WITHIN_MS = 20_000;
const HEAL_WITHIN_MS = 20_000;
const READ_WITHIN_MS = 15_000;
const CONVERGE_WITHIN_MS = 30_000;
const BASELINE_MS = 3_000;

export async function chaosRun(options: ChaosOptions): Promise<Report> {
  const run = new ChaosRun(options);
  try {
    return await run.run();
  } finally {
    run.close();
  }
}

class ChaosRun {
  readonly #options: ChaosOptions;
  readonly #folder: string;
  readonly #zeroMs: number = Number(process.hrtime.bigint() / 1_000n) / 1_000;
  readonly #cluster: ChaosCluster;
  readonly #clients: LoadProcess<LoadCommand, LoadResponse>[] = [];
  readonly #log: FaultLog;
  readonly #nemesis: Nemesis;
  readonly #phases: Phases = new Map();
  readonly #problems: string[] = [];
  #dropped = 0;

  constructor(options: ChaosOptions) {
    this.#options = options;
    this.#folder = mkdtempSync(join(tmpdir(), `gramme-chaos-log-${options.seed}-`));
    this.#cluster = new ChaosCluster({
      spares: 0,
      clients: CLIENTS,
      disk: CHAOS_DISK,
      folder: this.#folder,
      flags: () => FLAGS,
      recordsEvents: true,
      losesReserve: true,
    });
    const now = (): number => this.#now();
    this.#log = new FaultLog(join(this.#folder, "faults.jsonl"), now, options.show);
    this.#nemesis = new Nemesis(this.#cluster, this.#log, now);
  }

  async run(): Promise<Report> {
    const { seed } = this.#options;
    this.#log.record("run", { seed, nodes: NODES, netem: this.#cluster.network.hasNetem });
    await this.#start();
    await this.#measure();
    await this.#runFaultPlan();
    await this.#heal();
    const last = await this.#readEverything();
    return this.#checkHistory(last);
  }

  close(): void {
    this.#cluster.close();
  }

  #now(): number {
    return Number(process.hrtime.bigint() / 1_000n) / 1_000 - this.#zeroMs;
  }

  async #start(): Promise<void> {
    this.#cluster.startAll();
    const { seed } = this.#options;
    const addresses = this.#cluster.nodes.map(({ address }) => address);
    const common = { seed, addresses, keys: KEYS, loops: LOOPS, zeroMs: this.#zeroMs };
    for (let number = 0; number < CLIENTS; number++) {
      const file = this.#historyFile(number);
      const settings: LoadSettings = { ...common, client: `c${number}`, file };
      this.#clients.push(await this.#cluster.addClient(LOAD_MAIN, settings));
    }
    const disconnected = await this.#untilConnected(START_WITHIN_MS);
    if (disconnected !== undefined) throw new Error(`the cluster did not start: ${disconnected}`);
  }

  /** Measures throughput and latency under the highest load that the clients can generate. */
  async #measure(): Promise<void> {
    await this.#pace(LOOPS_MEASURED, 0);
    await sleep(1_500);
    await this.#phase("baseline", () => sleep(BASELINE_MS));
    const victim = this.#options.seed % NODES;
    await this.#phase("one killed", () => this.#injectNow("kill", victim, 4_000));
    await this.#untilConnected(START_WITHIN_MS);
    await sleep(1_000);
    await this.#phase("baseline again", () => sleep(BASELINE_MS));
    const slow = (victim + 1) % NODES;
    await this.#phase("one stuttering", () => this.#injectNow("stutter", slow, 4_000, 100));
    await sleep(500);
    const kind = this.#cluster.network.hasNetem ? "late-link" : "slow-link";
    const amount = kind === "late-link" ? 30 : 1_000;
    await this.#phase("one behind a bad link", () => this.#injectNow(kind, slow, 4_000, amount));
    await sleep(500);
    const cutOff = (victim + 2) % NODES;
    await this.#phase("one isolated", () => {
      return this.#injectNow("isolate", cutOff, 5_000);
    });
  }

  async #runFaultPlan(): Promise<void> {
    const { seed, faultsMs, isInjected } = this.#options;
    if (isInjected) await this.#nemesis.loseEverything();
    const { hasNetem } = this.#cluster.network;
    const isSupported = (kind: FaultKind): boolean => hasNetem || kind !== "late-link";
    const plan = planOf(seed, NODES, faultsMs, isSupported);
    await this.#pace(LOOPS, THINK_MS);
    await this.#phase("faults", () => this.#nemesis.execute(plan));
    this.#dropped = this.#cluster.network.dropped();
  }

  /** Checks liveness: within a bounded time after the last fault, every operation must succeed. */
  async #heal(): Promise<void> {
    this.#cluster.startAll();
    const healedAt = this.#now();
    const disconnected = await this.#untilConnected(HEAL_WITHIN_MS);
    if (disconnected !== undefined) {
      this.#problems.push(`recovery: the cluster did not heal in time: ${disconnected}`);
    }
    this.#log.record("healed", { afterMs: Math.round(this.#now() - healedAt) });
    // Earlier requests may still fail, and this machine may not sustain the full load.
    await this.#pace(LOOPS_MEASURED, THINK_MS);
    await sleep(1_500);
    await this.#phase("healed", () => sleep(2_000));
    await Promise.all(this.#clients.map((each) => each.command({ kind: "end-load" })));
  }

  async #readEverything(): Promise<{
    readonly response: LoadResponse;
    readonly statuses: readonly NodeStatus[];
  }> {
    const [first] = this.#clients;
    const startedAt = this.#now();
    for (;;) {
      await this.#readAll();
      const response = await first!.command({ kind: "rows" });
      const differing = differingKeys(response, allKeys());
      this.#log.record("rows", { differing: differing.length });
      if (differing.length === 0 || this.#now() - startedAt > CONVERGE_WITHIN_MS) {
        const { statuses = [] } = await first!.command({ kind: "statuses" });
        for (const each of this.#clients) await each.command({ kind: "close" });
        return { response, statuses };
      }
      await sleep(1_000);
    }
  }

  async #readAll(): Promise<void> {
    const all = allKeys();
    const shares = this.#clients.map((client, number) => {
      const keys = all.filter((_, index) => index % CLIENTS === number);
      return client.command({ kind: "read-all", keys, withinMs: READ_WITHIN_MS });
    });
    for (const { unread = [] } of await Promise.all(shares)) {
      for (const { key, reason } of unread) {
        this.#problems.push(`recovery: ${key} cannot be read: ${reason}`);
      }
    }
  }

  #checkHistory({
    response,
    statuses,
  }: {
    readonly response: LoadResponse;
    readonly statuses: readonly NodeStatus[];
  }): Report {
    const endedAt = this.#now();
    const view = this.#view(response, statuses);
    const eventLog = this.#eventLog();
    const findings = checkHistory(view, this.#nemesis.crashes, eventLog);
    for (const node of this.#cluster.nodes) {
      this.#problems.push(...node.problems, ...node.logged(UNEXPLAINED));
    }
    const report = new Report({
      seed: this.#options.seed,
      history: view.history,
      phases: this.#phases,
      faults: this.#nemesis.counts,
      findings,
      problems: this.#problems,
      hasNetem: this.#cluster.network.hasNetem,
      dropped: this.#dropped,
      folder: this.#folder,
      tookMs: this.#now(),
    });
    this.#log.record("checked", { checkingMs: Math.round(this.#now() - endedAt) });
    if (report.isClean && !this.#options.keepsLogs) rmSync(this.#folder, { recursive: true });
    return report;
  }

  #eventLog(): EventLog {
    const entries = this.#cluster.nodes.flatMap(({ eventLogFile, id }) => {
      return readEventLog(eventLogFile, id as NodeId, this.#zeroMs);
    });
    const lines = entries.map((entry) => `${JSON.stringify(entry)}\n`);
    writeFileSync(join(this.#folder, "events.jsonl"), lines.join(""));
    return new EventLog(entries);
  }

  #view(response: LoadResponse, statuses: readonly NodeStatus[]): FinalView {
    const secret = openSecret();
    const lines = this.#clients.flatMap((_, number) => {
      return readHistory(this.#historyFile(number));
    });
    return new FinalView({
      now: this.#now(),
      history: entriesOf(lines, secret),
      layout: layoutIn(response),
      secret,
      rows: rowsIn(response),
      openRequests: new Map(statuses.map(({ id, openRequests }) => [id as NodeId, openRequests])),
    });
  }

  async #injectNow(kind: FaultKind, node: number, forMs: number, amount = 0): Promise<void> {
    const nodes = Array.from({ length: NODES }, (_, each) => (node + each) % NODES);
    const fault: Fault = { number: 0, kind, atMs: 0, forMs, nodes, amount };
    await this.#nemesis.inject(fault);
  }

  async #phase(name: string, during: () => Promise<void>): Promise<void> {
    const fromMs = this.#now();
    this.#log.record("phase", { name });
    await during();
    this.#phases.set(name, { fromMs, toMs: this.#now() });
  }

  async #pace(loops: number, thinkMs: number): Promise<void> {
    for (const each of this.#clients) {
      await each.command({ kind: "pace", loops, thinkMs });
    }
  }

  /**
   * Waits until all nodes are connected to each other. On timeout, returns the missing connections.
   */
  async #untilConnected(withinMs: number): Promise<string | undefined> {
    const until = this.#now() + withinMs;
    for (;;) {
      const { statuses = [] } = await this.#clients[0]!.command({ kind: "statuses" });
      const members = this.#cluster.nodes.map(({ id }) => id);
      const missing = missingConnections(members, statuses);
      if (missing.length === 0) return undefined;
      if (this.#now() > until) return missing.join(", ");
      await sleep(100);
    }
  }

  #historyFile(number: number): string {
    return join(this.#folder, `history-c${number}.jsonl`);
  }
}

function allKeys(): readonly Key[] {
  return Array.from({ length: KEYS }, (_, index) => chaosKey(index));
}
