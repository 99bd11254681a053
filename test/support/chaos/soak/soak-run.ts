/**
 * One soak run, from cluster startup to the report.
 *
 *     once per interval    inject a fault, and wait until the cluster has recovered
 *     every five seconds   take a sample of the nodes and the client
 *     at the end           read every key, and write the report and the plots
 *
 * The client checks each read when it returns, so no history is kept.
 */
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { ChaosCluster, NODES } from "../chaos-cluster.ts";
import { FaultLog } from "../fault-log.ts";
import { type Fault, soakFaults } from "../fault-plan.ts";
import { addressOf } from "../link-condition.ts";
import type { LoadProcess } from "../load-process.ts";
import { Nemesis } from "../nemesis.ts";
import type { DiskSettings } from "../small-disks.ts";
import type { ClientCommand, ClientResponse, ClientSettings } from "./client-main.ts";
import { emptyTotals, type Totals } from "./operations.ts";
import { plotsOf } from "./plots.ts";
import {
  acknowledgedIn,
  count,
  findingsIn,
  reportOf,
  type SoakOptions,
  type SoakReport,
} from "./report.ts";
import { ProcessMeter, type Sample, usedMiB } from "./samples.ts";

export const SOAK_DISK: DiskSettings = { fileSystem: "ext4", mebibytes: 512 };
/** No injected fault explains these log lines, because no disk is corrupted. */
const UNEXPLAINED = /damaged|were lost|no readable copy|internal error|has failed:/;
const CLIENT_MAIN = new URL("./client-main.js", import.meta.url);
const SAMPLE_EVERY_MS = 5_000;
const PROGRESS_EVERY_SAMPLES = 6;
const RECOVER_WITHIN_MS = 180_000;

export async function soakRun(options: SoakOptions): Promise<SoakReport> {
  const run = new SoakRun(options);
  try {
    return await run.run();
  } finally {
    run.close();
  }
}

class SoakRun {
  readonly #options: SoakOptions;
  readonly #zeroMs: number = Number(process.hrtime.bigint()) / 1_000_000;
  readonly #cluster: ChaosCluster;
  readonly #log: FaultLog;
  readonly #nemesis: Nemesis;
  readonly #nodeMeters: readonly ProcessMeter[];
  readonly #clientMeter: ProcessMeter = new ProcessMeter();
  readonly #samples: Sample[] = [];
  readonly #problems: string[] = [];
  readonly #skipped: string[] = [];
  #client: LoadProcess<ClientCommand, ClientResponse> | undefined = undefined;
  #totals: Totals = emptyTotals();
  /** The fault that is active, or from which the cluster is recovering. */
  #fault: Fault | undefined = undefined;
  #recoveredAt = 0;
  #longestRecoveryMs = 0;
  #earlyFindings = 0;
  #isSampling = true;

  constructor(options: SoakOptions) {
    const { folder, sync } = options;
    this.#options = options;
    this.#cluster = new ChaosCluster({
      spares: 1,
      clients: 1,
      disk: SOAK_DISK,
      folder,
      flags: ({ location }) => [
        ...["--sync", sync],
        ...["--redis", redisAddress(location.host), "--redis-allow-anonymous"],
      ],
      recordsEvents: false,
      losesReserve: false,
    });
    const now = (): number => this.#now();
    this.#log = new FaultLog(join(folder, "faults.jsonl"), now);
    this.#nemesis = new Nemesis(this.#cluster, this.#log, now);
    this.#nodeMeters = this.#cluster.nodes.map(() => new ProcessMeter());
  }

  async run(): Promise<SoakReport> {
    try {
      await this.#start();
      const faults = this.#runFaults().finally(() => (this.#isSampling = false));
      await Promise.all([faults, this.#takeSamples()]);
      this.#show("reading every key");
      await this.#command({ kind: "finish" });
    } catch (error) {
      this.#problems.push(`the run ended early: ${(error as Error).message}`);
    }
    return this.#report();
  }

  close(): void {
    this.#cluster.close();
  }

  #now(): number {
    return Number(process.hrtime.bigint()) / 1_000_000 - this.#zeroMs;
  }

  async #start(): Promise<void> {
    const { nodes } = this.#cluster;
    this.#cluster.startAll();
    const settings: ClientSettings = {
      seed: this.#options.seed,
      perSecond: this.#options.perSecond,
      addresses: nodes.slice(0, NODES).map(({ address }) => address),
      redisAddresses: nodes.map((_, host) => redisAddress(host)),
      zeroMs: this.#zeroMs,
    };
    this.#client = await this.#cluster.addClient(CLIENT_MAIN, settings);
    await this.#untilRecovered();
    await this.#command({ kind: "start" });
    this.#show("the workload has started");
  }

  async #runFaults(): Promise<void> {
    const { seed, minutes, intervalMs, sync } = this.#options;
    const kinds = this.#options.kinds.filter((kind) => {
      if (kind !== "late-link" || this.#cluster.network.hasNetem) return true;
      this.#skipped.push("late-link, because this kernel has no netem");
      return false;
    });
    if (kinds.length === 0) throw new Error("this kernel supports none of the selected faults");
    const startedAt = this.#now();
    const endAt = startedAt + minutes * 60_000;
    for (const fault of soakFaults(seed, NODES, intervalMs, kinds)) {
      // After a slow recovery, the cluster still gets some time without a fault.
      const dueAt = Math.max(startedAt + fault.atMs, this.#recoveredAt + intervalMs / 4);
      await sleep(Math.max(0, Math.min(dueAt, endAt) - this.#now()));
      // A wiped disk must not hold the last copy of a write that is still in a hint.
      await this.#untilRecovered();
      if (dueAt >= endAt || (sync === "never" && this.#totals.findings.lost > 0)) return;
      if (fault.number === 0) this.#earlyFindings = findingsIn(this.#totals);
      await this.#inject(fault);
    }
  }

  async #inject(fault: Fault): Promise<void> {
    this.#show(`fault ${fault.number + 1}: ${fault.kind} at n${fault.nodes[0]!}`);
    this.#fault = fault;
    await this.#command({ kind: "fault", fault });
    await this.#nemesis.inject(fault);
    const endedAt = this.#now();
    await this.#untilRecovered();
    this.#fault = undefined;
    await this.#command({ kind: "fault" });
    this.#recoveredAt = this.#now();
    const afterMs = Math.round(this.#recoveredAt - endedAt);
    this.#longestRecoveryMs = Math.max(this.#longestRecoveryMs, afterMs);
    this.#log.record("recovered", { afterMs });
  }

  async #untilRecovered(): Promise<void> {
    for (const until = this.#now() + RECOVER_WITHIN_MS; ; await sleep(500)) {
      const members = this.#cluster.nodes.filter(({ isRunning }) => isRunning).map(({ id }) => id);
      const { waitsFor = [] } = await this.#command({ kind: "recovery", members });
      if (waitsFor.length === 0) return;
      if (this.#now() > until) {
        throw new Error(`the cluster did not recover: ${waitsFor.join(", ")}`);
      }
    }
  }

  async #takeSamples(): Promise<void> {
    for (let previousAt = this.#now(); ;) {
      await sleep(SAMPLE_EVERY_MS);
      if (!this.#isSampling) return;
      const { latency, modelSize } = await this.#command({ kind: "sample" });
      const atMs = this.#now();
      const sample: Sample = {
        atMs: Math.round(atMs),
        forMs: Math.round(atMs - previousAt),
        isCalm: this.#fault === undefined && this.#recoveredAt < previousAt,
        ...latency!,
        nodes: this.#measureNodes(),
        client: this.#clientMeter.measure(this.#client!.pid),
        modelSize: modelSize!,
      };
      previousAt = atMs;
      appendFileSync(join(this.#options.folder, "samples.jsonl"), `${JSON.stringify(sample)}\n`);
      if (this.#samples.push(sample) % PROGRESS_EVERY_SAMPLES === 0) this.#showProgress(sample);
    }
  }

  #measureNodes(): Sample["nodes"] {
    return this.#cluster.nodes.map(({ pid, location }, host) => {
      const measured = this.#nodeMeters[host]!.measure(pid);
      const isFilled = this.#fault?.kind === "full-disk" && this.#fault.nodes[0] === host;
      return measured && { ...measured, diskMiB: isFilled ? null : usedMiB(location.disk) };
    });
  }

  async #command(command: ClientCommand): Promise<ClientResponse> {
    const stopped = this.#cluster.nodes.find(({ problems }) => problems.length > 0);
    if (stopped !== undefined) throw new Error(`${stopped.id} has stopped by itself`);
    const response = await this.#client!.command(command);
    const known = new Set(this.#totals.examples);
    this.#totals = response.totals;
    for (const line of response.totals.examples) if (!known.has(line)) this.#show(`FOUND ${line}`);
    return response;
  }

  #showProgress({ count: operations, forMs, p99Ms }: Sample): void {
    this.#show(
      `${count(acknowledgedIn(this.#totals))} operations, ` +
        `${count((operations * 1_000) / forMs)} per second, p99 ${count(p99Ms)} ms, ` +
        `findings: ${findingsIn(this.#totals)}`,
    );
  }

  #show(line: string): void {
    console.log(`${new Date(this.#now()).toISOString().slice(11, 19)} ${line}`);
  }

  #report(): SoakReport {
    const { folder } = this.#options;
    const ofNodes = this.#cluster.nodes.flatMap((node) => {
      return [...node.problems, ...node.logged(UNEXPLAINED)];
    });
    const report = reportOf({
      options: this.#options,
      totals: this.#totals,
      samples: this.#samples,
      faults: this.#nemesis.counts,
      skipped: this.#skipped,
      longestRecoveryMs: this.#longestRecoveryMs,
      earlyFindings: this.#earlyFindings,
      problems: [...this.#problems, ...ofNodes],
    });
    const plots = plotsOf(this.#samples);
    for (const [name, svg] of plots) writeFileSync(join(folder, name), svg);
    const images = [...plots.keys()].map((name) => `\n![${name}](${name})\n`);
    writeFileSync(join(folder, "report.md"), report.text + images.join(""));
    return report;
  }
}

function redisAddress(host: number): string {
  return `${addressOf(host)}:6379`;
}
