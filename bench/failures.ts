/**
 * Measures the effect of a node failure on clients. Three nodes and a client run as processes on
 * this machine with N=3 and R=W=2. The load is half gets and half puts, at a fraction of the peak
 * throughput measured just before.
 *
 *     killed    one node is killed and soon restarted                 failures, throughput
 *     slowed    one node runs for a tenth of the time                 p99
 *     outage    one node is killed and restarted after many writes    p99 during recovery
 *
 * Each phase is compared with the baseline of the same run, at the same request rate, so other load
 * on the machine affects both. Unlike in production, all processes share the cores: a killed node
 * frees CPU for the others, and a restarted node takes it back. Each result includes the load
 * average at its end.
 */
import { type ChildProcess, execFile, fork } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { loadavg, tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { compareRows } from "./compare-rows.ts";
import { CLI, type NodeProcess, type Nodes, startNodes } from "./nodes.ts";
import { type LoadSample, PacedLoad, WINDOW_MS } from "./paced-load.ts";
import { measuredOf } from "./record.ts";
import { formatPhases, type Phase, Phases } from "./phases.ts";

export type FailureName = "killed" | "slowed" | "outage";
export type FailureEngine = "memory" | "durable";

export interface FailurePlan {
  readonly failures: readonly FailureName[];
  readonly engines: readonly FailureEngine[];
  /** Fraction of peak throughput, from 0 to 1. */
  readonly loadShare: number;
  /** How long the node is down in the `outage` scenario. */
  readonly outageSeconds: number;
}

export interface FailureCell {
  readonly failure: FailureName;
  readonly engine: FailureEngine;
  /**
   * Peak throughput with many requests in flight. The next field is the fixed rate used afterwards.
   */
  readonly peakPerSecond: number;
  readonly pacePerSecond: number;
  readonly phases: readonly Phase[];
  /** Additional measurements by name. */
  readonly findings: Readonly<Record<string, number>>;
  readonly loadAverage: number;
}

const VALUE_BYTES = 100;
const KEYS = { killed: 20_000, slowed: 20_000, outage: 50_000 };
const PEAK_IN_FLIGHT = 64;
const WARM_UP_SECONDS = 4;
const PEAK_TRIALS = 5;
const SETTLE_SECONDS = 2;
/** Long enough to include the latency spikes of any disk, which the later phases also have. */
const BEFORE_SECONDS = 30;
const AFTER_SECONDS = 8;
const BEFORE_TRIES = 4;
/** An unsaturated cluster on an idle machine stays far below this p99. */
const HEALTHY_P99_MS = 100;
const CALM_DOWN_SECONDS = 10;
const KILLED_SECONDS = 8;
const SLOWED_SECONDS = 15;
/** A restarted node must compile its code first, even if it has no writes to catch up on. */
const WARM_AGAIN_SECONDS = 5;
/** Time for clients and nodes to detect the slow node. */
const NOTICE_SECONDS = 2;
const SLOW_SHARE = 0.1;
const SLOW_PROCESS = fileURLToPath(new URL("slow-process.js", import.meta.url));
const HEAL_WITHIN_MS = 600_000;
const POLL_INTERVAL_MS = 250;
const REPAIR_WITHIN_MS = 900_000;
const ADMIN_TIMEOUT_MS = 2_000;

export async function benchFailures(plan: FailurePlan): Promise<readonly FailureCell[]> {
  const cells: FailureCell[] = [];
  for (const failure of plan.failures) {
    for (const engine of plan.engines) {
      // An in-memory node loses all data on restart, however long the outage was.
      if (failure === "outage" && engine === "memory") continue;
      const cell = await measureCell(failure, engine, plan);
      console.error(`${formatCell(cell)}\n`);
      cells.push(cell);
    }
  }
  return cells;
}

function formatCell(cell: FailureCell): string {
  const { failure, engine, peakPerSecond, pacePerSecond, loadAverage } = cell;
  const title =
    `${failure}, ${engine}: ${Math.round(pacePerSecond)} ops/s (peak ` +
    `${Math.round(peakPerSecond)}); load average ${loadAverage.toFixed(1)}`;
  return [title, formatPhases(cell.phases, cell.findings)].join("\n");
}

async function measureCell(
  failure: FailureName,
  engine: FailureEngine,
  { outageSeconds, loadShare }: FailurePlan,
): Promise<FailureCell> {
  const directory = mkdtempSync(join(tmpdir(), "gramme-bench-"));
  const nodes = await startNodes(engine === "durable" ? directory : undefined);
  const { addresses } = nodes;
  const loading = PacedLoad.start({ addresses, keys: KEYS[failure], valueBytes: VALUE_BYTES });
  try {
    const run = new FailureRun(nodes, await loading, loadShare);
    await run.warmUp();
    if (failure === "killed") await run.killed();
    if (failure === "slowed") await run.slowed();
    if (failure === "outage") await run.outage(outageSeconds);
    return { failure, engine, ...run.result() };
  } finally {
    await loading.then(
      (load) => load.stop(),
      () => {},
    );
    await nodes.stop();
    rmSync(directory, { recursive: true, force: true });
  }
}

class FailureRun {
  readonly #nodes: Nodes;
  readonly #load: PacedLoad;
  readonly #phases: Phases = new Phases();
  readonly #findings: Record<string, number> = {};
  readonly #loadShare: number;
  #peakPerSecond = 0;

  constructor(nodes: Nodes, load: PacedLoad, loadShare: number) {
    this.#nodes = nodes;
    this.#load = load;
    this.#loadShare = loadShare;
  }

  /** Warms up the JIT compiler, measures peak throughput, and records the healthy baseline. */
  async warmUp(): Promise<void> {
    await this.#load.peak(PEAK_IN_FLIGHT, WARM_UP_SECONDS);
    for (let tries = 0; tries < BEFORE_TRIES; tries++) {
      const peaks: number[] = [];
      for (let peak = 0; peak < PEAK_TRIALS; peak++) {
        peaks.push(await this.#load.peak(PEAK_IN_FLIGHT, 1));
      }
      this.#peakPerSecond = measuredOf(peaks).median;
      await this.#load.pace(this.#pacePerSecond);
      await sleep(SETTLE_SECONDS * 1_000);
      await this.#load.sample();
      await sleep(BEFORE_SECONDS * 1_000);
      const before = await this.#load.sample();
      if (this.#isHealthy(before)) return this.#phases.add("before", before);
      // The machine has become busy with other work, so a measurement now would be meaningless.
      await this.#load.pace(0);
      await sleep(CALM_DOWN_SECONDS * 1_000);
    }
    throw new Error("the machine is too busy: the healthy cluster cannot sustain the request rate");
  }

  #isHealthy({ failures, done, ms, getP99Ms, putP99Ms }: LoadSample): boolean {
    const isInTime = Math.max(getP99Ms, putP99Ms) <= HEALTHY_P99_MS;
    const hasKept = (done * 1_000) / ms >= this.#pacePerSecond * 0.95;
    return Object.keys(failures).length === 0 && isInTime && hasKept;
  }

  async killed(): Promise<void> {
    const [victim] = this.#nodes.processes as [NodeProcess];
    await this.#load.sample();
    await victim.kill();
    await sleep(KILLED_SECONDS * 1_000);
    const sample = await this.#end("killed");
    const { perSecond } = this.#phases.before;
    this.#findings["ms to regain 80 % of throughput"] = recoveryMs(sample, perSecond * 0.8);
    this.#findings["slowest 250 ms / baseline"] = lowest(sample, perSecond);
    await this.#restartAndRecover(victim);
  }

  async slowed(): Promise<void> {
    const [victim] = this.#nodes.processes as [NodeProcess];
    const slower = fork(SLOW_PROCESS, [String(victim.pid), String(SLOW_SHARE)]);
    try {
      await this.#load.sample();
      await sleep(NOTICE_SECONDS * 1_000);
      await this.#end("slowed, first seconds");
      await sleep(SLOWED_SECONDS * 1_000);
      await this.#end("slowed");
    } finally {
      this.#findings["run time share of the slowed node"] = await stopThrottling(slower);
    }
    await this.#load.sample();
    await sleep(AFTER_SECONDS * 1_000);
    await this.#end("after");
  }

  async outage(seconds: number): Promise<void> {
    const [victim] = this.#nodes.processes as [NodeProcess];
    await victim.kill();
    await this.#load.sample();
    await sleep(seconds * 1_000);
    await this.#end("outage");
    await this.#restartAndRecover(victim);
    await this.#load.pace(0);
    await sleep(SETTLE_SECONDS * 1_000);
    await this.#verifyConvergence();
  }

  result(): Pick<
    FailureCell,
    "peakPerSecond" | "pacePerSecond" | "phases" | "findings" | "loadAverage"
  > {
    return {
      peakPerSecond: this.#peakPerSecond,
      pacePerSecond: this.#pacePerSecond,
      phases: this.#phases.all,
      findings: this.#findings,
      loadAverage: loadavg()[0]!,
    };
  }

  get #pacePerSecond(): number {
    return this.#peakPerSecond * this.#loadShare;
  }

  /** Restarts the node and waits until all its hints are delivered. */
  async #restartAndRecover(victim: NodeProcess): Promise<void> {
    const client = await RemoteClient.connect(this.#nodes.addresses);
    try {
      const others = this.#nodes.processes.filter((node) => node !== victim);
      this.#findings["hints stored"] = await countHints(client, others);
      await this.#load.sample();
      const startedAt = performance.now();
      await victim.start();
      this.#findings["ms until ready"] = performance.now() - startedAt;
      await sleep(WARM_AGAIN_SECONDS * 1_000);
      await this.#end("recovery, first seconds");
      while ((await countHints(client, others)) > 0) {
        if (performance.now() - startedAt > HEAL_WITHIN_MS) {
          throw new Error("hint delivery did not finish in time");
        }
        await sleep(POLL_INTERVAL_MS);
      }
      this.#findings["ms to recover"] = performance.now() - startedAt;
      await this.#end("recovery");
    } finally {
      await client.close();
    }
  }

  /** Verifies convergence by comparing every row and by running anti-entropy. */
  async #verifyConvergence(): Promise<void> {
    const client = await RemoteClient.connect(this.#nodes.addresses);
    try {
      const { keys, differing } = await compareRows(client);
      this.#findings["keys"] = keys;
      this.#findings["keys that differ"] = differing;
    } finally {
      await client.close();
    }
    const repaired = await repair(this.#nodes.addresses);
    this.#findings["pairs"] = repaired.requested;
    this.#findings["pairs verified in sync"] = repaired.verified;
    this.#findings["keys moved by repair"] = repaired.keysMoved;
    this.#findings["ms to repair"] = repaired.elapsedMs;
  }

  async #end(name: string): Promise<LoadSample> {
    const sample = await this.#load.sample();
    this.#phases.add(name, sample);
    return sample;
  }
}

const WINDOWS = 250 / WINDOW_MS;

/** Returns the time from the start of the sample to the first 250 ms that reach `perSecond`. */
function recoveryMs({ doneIn }: LoadSample, perSecond: number): number {
  const index = quarters(doneIn).findIndex((done) => done * 4 >= perSecond);
  return index === -1 ? Number.POSITIVE_INFINITY : index * WINDOW_MS;
}

/**
 * Returns the lowest 250 ms throughput as a fraction of the baseline. Skips the incomplete last
 * window.
 */
function lowest({ doneIn }: LoadSample, perSecond: number): number {
  return (Math.min(...quarters(doneIn.slice(0, -1))) * 4) / perSecond;
}

/** Returns the operation counts of sliding 250 ms periods, one starting at each window. */
function quarters(doneIn: readonly number[]): readonly number[] {
  return doneIn
    .slice(0, 1 - WINDOWS)
    .map((_, from) => doneIn.slice(from, from + WINDOWS).reduce((sum, done) => sum + done, 0));
}

async function countHints(client: RemoteClient, nodes: readonly NodeProcess[]): Promise<number> {
  let kept = 0;
  for (const { id } of client.layout().nodes) {
    if (!nodes.some((node) => node.id === id)) continue;
    const report = await client.admin(id, "hints.list", {}, ADMIN_TIMEOUT_MS);
    if ("code" in report) throw new Error(`cannot list the hints of ${id}: ${report.detail}`);
    for (const { keys } of report.targets) kept += keys;
  }
  return kept;
}

interface Repaired {
  readonly requested: number;
  readonly verified: number;
  readonly keysMoved: number;
  readonly elapsedMs: number;
}

async function repair(addresses: readonly string[]): Promise<Repaired> {
  const args = [CLI, "repair", "--json", "--node", addresses.join(",")];
  const stdout = await new Promise<string>((resolve, reject) => {
    const options = { timeout: REPAIR_WITHIN_MS };
    // An unverified pair causes a nonzero exit code, but the JSON output reports it too.
    execFile(process.execPath, args, options, (error, out) =>
      out === "" ? reject(error ?? new Error("gramme repair printed no output")) : resolve(out),
    );
  });
  return JSON.parse(stdout) as Repaired;
}

/** Stops the throttling process. Returns the fraction of time that its target ran. */
function stopThrottling(slower: ChildProcess): Promise<number> {
  return new Promise((resolve, reject) => {
    slower.once("message", ({ share }: { readonly share: number }) => resolve(share));
    slower.once("exit", () => reject(new Error("the throttling process exited")));
    slower.send("end");
  });
}
