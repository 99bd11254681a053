/**
 * Runs transactions across partitions and a continuous backup on a new cluster, injects one fault
 * after another, and then checks the history and the restored moments.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { connect, type Store } from "gramme/client";
import { Archive } from "#src/backup/archive/archive.ts";
import { DirectoryStore } from "#src/backup/storage/directory-store.ts";
import { Random } from "#src/core/base/random.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { slotOf } from "#src/core/model/ring/slot.ts";
import { findAnomalies } from "../../../support/chaos/list-append.ts";
import { RunningProcess } from "../../../support/clusters/cli.ts";
import { eventually } from "../../../support/eventually.ts";
import { SmallDisks } from "../../../support/faults/small-disks.ts";
import { at } from "../../../support/ports.ts";
import { membersOf, recovered, saveLogs } from "../exactly-once/run-faults.ts";
import { type DefaultNodes, startDefaultNodes } from "../nodes.ts";
import {
  BUCKETS,
  DISK_BYTES,
  type Fault,
  type FaultEnv,
  FAULTS,
  GROUPED,
  OF_SEVERAL_NODES,
  WITH_NEW_NODE,
} from "./faults.ts";
import { loadAccounts, restoreAccounts } from "./moments.ts";
import {
  type Account,
  ACCOUNTS,
  accountsOf,
  now,
  type RecordedCall,
  sumOf,
  TOTAL,
  Workload,
} from "./workload.ts";

export interface TransactionRunPlan {
  readonly nodes: number;
  /** It selects the calls, the faulty nodes and the moments. */
  readonly seed: number;
  readonly faults: readonly Fault[];
  /** The calls per second. */
  readonly rate: number;
  /** The number of moments to load, in addition to the last one and those around a lost disk. */
  readonly moments: number;
  /** This many of the moments are also restored into a new node. */
  readonly restores: number;
  readonly print: (line: string) => void;
}

/** A fault, until the cluster has recovered from it. */
interface Period {
  readonly kind: string;
  readonly name: string;
  readonly startedAt: number;
  endedAt: number;
}

export const FULL_RUN = { rate: 120, moments: 20, restores: 2 } as const;

/** The callers hurry for this long before a fault. */
const HURRY_MS = 150;
/** After a fault, the next one waits for this many successful calls. */
const RECOVERED_CALLS = 40;
const STEP_MS_MAX = 120_000;
/** Frequent base backups keep each restore short, and meet open transactions too. */
const BASE_INTERVAL = "20s";
const AROUND_LOSS_MS: readonly number[] = [0, -20, 20, 300, 2_000];
/** These codes say that too few nodes have responded. */
const UNREACHED = /^(OUTCOME_UNKNOWN|QUORUM_NOT_MET|UNAVAILABLE|OVERLOADED):/;
const EXAMPLES = 5;

/** Prints each fault and a summary, and returns the problems. */
export async function runTransactions(plan: TransactionRunPlan): Promise<readonly string[]> {
  const kinds = plan.faults.map(({ kind }) => kind);
  const count = plan.nodes + kinds.filter((kind) => WITH_NEW_NODE.has(kind)).length;
  const disks = kinds.includes("full-disk") ? new SmallDisks() : undefined;
  const release = (): void => disks?.release();
  process.once("exit", release);
  let nodes: DefaultNodes | undefined;
  try {
    const mounts =
      disks && Array.from({ length: count }, (_, node) => disks.mount(`n${node}`, DISK_BYTES));
    nodes = await startDefaultNodes(plan.nodes, count, {
      ...(mounts && { dirOf: (node) => join(mounts[node]!, "data") }),
      // A node without its disk must find the cluster, although its first peers may have left.
      joinOf: (node) => {
        const others = nodes?.cluster.addresses.filter((_, other) => other !== node);
        return others?.join();
      },
    });
    return await new TransactionRun(plan, nodes, disks).run();
  } finally {
    await nodes?.cluster.end();
    process.off("exit", release);
    release();
  }
}

class TransactionRun {
  readonly #plan: TransactionRunPlan;
  readonly #nodes: DefaultNodes;
  readonly #disks: SmallDisks | undefined;
  readonly #random: Random;
  readonly #directory = mkdtempSync(join(tmpdir(), "gramme-transactions-"));
  readonly #archive = join(this.#directory, "backup");
  readonly #stores: Store[] = [];
  readonly #workload: Workload;
  readonly #periods: Period[] = [];
  readonly #problems: string[] = [];
  #backup: RunningProcess | undefined = undefined;

  constructor(plan: TransactionRunPlan, nodes: DefaultNodes, disks: SmallDisks | undefined) {
    this.#plan = plan;
    this.#nodes = nodes;
    this.#disks = disks;
    this.#random = new Random(plan.seed);
    this.#workload = new Workload(
      this.#stores,
      nodes.httpPorts.slice(0, plan.nodes),
      this.#random.fork("calls"),
    );
  }

  async run(): Promise<readonly string[]> {
    const { print, nodes, seed, faults } = this.#plan;
    const [problems, startedAt] = [this.#problems, now()];
    const endBackup = (): void => this.#backup?.kill("SIGKILL");
    process.once("exit", endBackup);
    let last: readonly Account[] | undefined;
    try {
      await this.#step("the start", this.#start());
      for (const fault of faults) await this.#step(fault.kind, this.#inject(fault));
      last = await this.#step("the final reads", this.#finish());
    } catch (error) {
      problems.push(`the run did not finish: ${inspect(error)}`);
    }
    process.off("exit", endBackup);
    endBackup();
    await Promise.all([this.#workload.stop(), ...this.#stores.map((store) => store.close())]);
    await this.#nodes.cluster.kill(...membersOf(this.#nodes.cluster));
    const summary = [this.#describeFaults(), ...this.#checkCalls(last !== undefined)];
    if (last !== undefined) summary.push(await this.#checkMoments(last));
    const seconds = Math.round((now() - startedAt) / 1_000);
    const verdict = problems.length === 0 ? "ok" : "FAILED";
    print([`${verdict}: ${nodes} nodes, seed ${seed}, ${seconds} s`, ...summary].join("\n  "));
    for (const problem of problems) print(problem);
    if (problems.length === 0) rmSync(this.#directory, { recursive: true });
    else print(`the history, the backup and the logs are in ${this.#save()}`);
    return problems;
  }

  /** Fails as soon as a node or the backup ends with an error, or if the step takes too long. */
  async #step<Result>(name: string, step: Promise<Result>): Promise<Result> {
    const { cluster } = this.#nodes;
    const deadlineAt = now() + STEP_MS_MAX;
    for (const done = step.then((result) => ({ result })); ;) {
      const ended = await Promise.race([done, sleep(100)]);
      for (const node of membersOf(cluster)) {
        const { process, stderr } = cluster.running(node);
        const hasCrashed = process.exitCode || (process.signalCode ?? "SIGKILL") !== "SIGKILL";
        if (hasCrashed) assert.fail(`n${node} has exited: ${stderr.slice(-2_000)}`);
      }
      const backup = this.#backup;
      if (backup?.process.exitCode) assert.fail(`the backup has exited: ${backup.stderr}`);
      if (ended !== undefined) return ended.result;
      assert.ok(now() < deadlineAt, `${name} did not end within ${STEP_MS_MAX} ms`);
    }
  }

  async #start(): Promise<void> {
    const { nodes, faults, rate } = this.#plan;
    const addresses = this.#nodes.cluster.addresses.slice(0, nodes);
    await recovered(this.#nodes);
    this.#stores.push(await connect(addresses), await connect(addresses));
    for (const bucket of faults.some(({ kind }) => kind === "shard") ? BUCKETS : GROUPED) {
      await this.#stores[0]!.bucket(bucket).configure({ group: "main" });
    }
    await this.#workload.openAccounts();
    this.#backup = await RunningProcess.start([
      ...["backup", this.#archive, "--follow", "--base-interval", BASE_INTERVAL],
      ...addresses.flatMap((address) => ["--node", address]),
    ]);
    this.#workload.start(rate);
    await this.#progress();
  }

  async #inject({ kind, ms }: Fault): Promise<void> {
    const [workload, random] = [this.#workload, this.#random];
    const env: FaultEnv = { ...this.#nodes, db: this.#stores[0]!, random, disks: this.#disks };
    const { node, role } = this.#chooseNode();
    workload.isHurried = true;
    await sleep(HURRY_MS);
    workload.isHurried = false;
    const startedAt = now();
    const name = `${timeOf(startedAt)} ${kind} (n${node}, ${role}, ${ms} ms)`;
    const period = { kind, name, startedAt, endedAt: Infinity };
    this.#periods.push(period);
    await FAULTS[kind]!(env, node, ms);
    await recovered(this.#nodes);
    period.endedAt = now();
    await this.#progress();
    const calls = workload.history.filter(({ endedAt }) => endedAt >= startedAt);
    const seconds = ((period.endedAt - startedAt) / 1_000).toFixed(1);
    this.#plan.print(`${name}: over after ${seconds} s; ${describeCalls(calls)}`);
  }

  /**
   * Faults alternate between the leaders of the highest and the lowest scope of the accounts. The
   * first is the home of every transfer that uses it, and the second is always a participant.
   */
  #chooseNode(): { readonly node: number; readonly role: string } {
    const db = this.#stores[0]!;
    const ranked = ACCOUNTS.map(({ bucket, key }) => {
      const accounts = accountsOf(db, bucket);
      const rank = accounts.settings().group ? Number.MAX_VALUE : slotOf(keyOf(bucket, key));
      return { rank, node: Number(accounts.ownersOf(key)[0]!.slice(1)) };
    }).sort((one, other) => one.rank - other.rank);
    const roles = [
      { node: ranked.at(-1)!.node, role: "a home" },
      { node: ranked[0]!.node, role: "a participant" },
      { node: this.#random.pick(membersOf(this.#nodes.cluster)), role: "any node" },
    ];
    const { kind } = this.#plan.faults[this.#periods.length]!;
    return roles[this.#periods.filter((each) => each.kind === kind).length % roles.length]!;
  }

  async #progress(): Promise<void> {
    const { history } = this.#workload;
    const from = history.length;
    const check = async (): Promise<void> => {
      const calls = history.slice(from).filter(({ outcome }) => outcome === "committed");
      assert.ok(calls.length >= RECOVERED_CALLS);
    };
    await eventually(`${RECOVERED_CALLS} calls`, check, STEP_MS_MAX, 20);
  }

  /** Returns the final accounts, once the backup has them. */
  async #finish(): Promise<readonly Account[]> {
    await this.#workload.stop();
    await this.#workload.readAll();
    const { cluster, httpPorts } = this.#nodes;
    for (const node of membersOf(cluster)) {
      await eventually(`n${node} holds no scope`, async () => {
        const metrics = await (await fetch(`http://${at(httpPorts[node]!)}/metrics`)).text();
        assert.equal(/^gramme_held_scopes\S* (\d+)$/m.exec(metrics)?.[1], "0");
      });
    }
    const last = await Promise.all(
      ACCOUNTS.map(
        async ({ bucket, key }) => (await accountsOf(this.#stores[0]!, bucket).get(key))!,
      ),
    );
    assert.equal(await this.#backup!.stop(), 0, this.#backup!.stderr);
    return last;
  }

  #describeFaults(): string {
    const counts = new Map<string, number>();
    for (const { kind } of this.#periods) counts.set(kind, (counts.get(kind) ?? 0) + 1);
    const kinds = [...counts].map(([kind, count]) => `${count} ${kind}`);
    return `${this.#periods.length} faults: ${kinds.join(", ")}`;
  }

  /** Without the final reads, the checker cannot tell whether an append was lost. */
  #checkCalls(hasFinalReads: boolean): readonly string[] {
    const { history, wrong } = this.#workload;
    const outages = this.#periods.filter(({ kind }) => OF_SEVERAL_NODES.has(kind));
    const isInOutage = (call: RecordedCall): boolean =>
      outages.some(
        ({ startedAt, endedAt }) => call.endedAt >= startedAt && call.startedAt <= endedAt,
      );
    const failed = history.flatMap((call) => {
      if (call.error === undefined || (isInOutage(call) && UNREACHED.test(call.error))) return [];
      const times = `from ${timeOf(call.startedAt)} to ${timeOf(call.endedAt)}`;
      return [`a call has failed: ${call.name} ${times}: ${call.error}`];
    });
    const anomalies = findAnomalies(history)
      .filter(({ kind }) => hasFinalReads || kind !== "lost append")
      .map(({ kind, detail }) => `anomaly: ${kind}: ${detail}`);
    for (const each of [anomalies, wrong, failed]) this.#problems.push(...each.slice(0, EXAMPLES));
    const counts = ["transfer", "audit", "append", "get"].map((name) => {
      const { length } = history.filter((each) => each.name === name && each.error === undefined);
      if (length === 0) this.#problems.push(`no ${name} has succeeded`);
      return `${length} ${name}s`;
    });
    return [
      `succeeded: ${counts.join(", ")}; ${anomalies.length} anomalies, ${wrong.length} wrong sums`,
      `with at most one failed node: ${describeCalls(history.filter((call) => !isInOutage(call)))}`,
      `with several failed nodes: ${describeCalls(history.filter(isInOutage))}`,
    ];
  }

  /** The other moments are shortly after the start of a fault, when transactions are left open. */
  async #checkMoments(last: readonly Account[]): Promise<string> {
    const [periods, random] = [this.#periods, this.#random];
    const losses = periods.filter(({ kind }) => kind === "lose-disk");
    const aroundLosses = AROUND_LOSS_MS.flatMap((ms) =>
      losses.map(({ startedAt, endedAt }) => Math.min(startedAt + ms, endedAt)),
    );
    const others = Array.from({ length: this.#plan.moments }, () => {
      const { startedAt, endedAt } = random.pick(periods);
      return startedAt + (endedAt - startedAt) * random.fraction() ** 3;
    });
    const archive = await Archive.open(new DirectoryStore(this.#archive));
    const states = new Set<string>();
    let [exact, restored] = [0, 0];
    const moments = [...[...aroundLosses, ...others].map(Math.floor), undefined];
    for (const [index, ms] of moments.entries()) {
      try {
        const accounts = await loadAccounts(archive, ms);
        assert.equal(sumOf(accounts), TOTAL);
        if (ms === undefined) assert.deepEqual(accounts, last);
        else if (index < this.#plan.restores) {
          assert.deepEqual(await restoreAccounts(this.#archive, ms), accounts);
          restored++;
        }
        states.add(JSON.stringify(accounts));
        exact++;
      } catch (error) {
        const moment = ms === undefined ? "the last moment" : `the moment ${timeOf(ms)}`;
        this.#problems.push(`${moment} is wrong: ${String(error).slice(0, 1_000)}`);
      }
    }
    return (
      `${exact} of ${moments.length} moments have the exact sum: ${states.size} states, ` +
      `${aroundLosses.length} moments around a lost disk, ${restored} restored into a node`
    );
  }

  /** Transaction Tn of an anomaly is the line of the history with the index n. */
  #save(): string {
    const write = (name: string, lines: readonly string[]): void =>
      writeFileSync(join(this.#directory, name), `${lines.join("\n")}\n`);
    write(
      "history.jsonl",
      this.#workload.history.map((call, index) => JSON.stringify({ index, ...call })),
    );
    write(
      "faults.log",
      this.#periods.map(({ name }) => name),
    );
    write("backup.log", [this.#backup?.stderr ?? ""]);
    return saveLogs(this.#nodes.cluster, this.#directory);
  }
}

function describeCalls(history: readonly RecordedCall[]): string {
  const calls = history.filter(({ name }) => name !== "discarded run");
  const codes = calls.flatMap(({ error }) => error?.split(":")[0] ?? []);
  const failed = [`${codes.length} failed`, ...new Set(codes)].join(" ");
  const longestMs = calls.reduce((ms, call) => Math.max(ms, call.endedAt - call.startedAt), 0);
  return `${calls.length} calls, ${failed}, the longest took ${Math.round(longestMs)} ms`;
}

function timeOf(ms: number): string {
  return new Date(ms).toISOString();
}
