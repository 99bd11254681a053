/**
 * Enqueues jobs in transactions while real nodes and worker processes fail, and then compares the
 * writes of the completions with the transactions that have committed. Meanwhile, a rolling deploy
 * adds a kind of job, and replaces the workers that cannot decode it.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { connect, GrammeError } from "gramme/client";
import { eventually } from "../../support/eventually.ts";
import { assertEmpty, Producer, queuesOf, SHORT_LEASE_MS } from "../../support/queue-workload.ts";
import {
  changeLayout,
  NODE_FAULTS,
  recovered,
} from "../linearizability/exactly-once/run-faults.ts";
import { startDefaultNodes } from "../linearizability/nodes.ts";

export interface JobRunPlan {
  readonly nodes: number;
  /** The run commits at least this many jobs. */
  readonly jobs: number;
  /** The `kind` is one of `FAULT_KINDS`. */
  readonly faults: readonly { readonly kind: string; readonly ms: number }[];
  readonly isControl: boolean;
  readonly print: (line: string) => void;
}

export interface JobRunReport {
  readonly committed: number;
  /** How often the workers have reported each type of failure. */
  readonly failures: ReadonlyMap<string, number>;
  readonly wrong: readonly string[];
}

const WORKER_FAULTS: Record<string, (worker: WorkerProcess, ms: number) => Promise<void>> = {
  "kill-worker": (worker, ms) => worker.restart("SIGKILL", ms),
  "stop-worker": (worker, ms) => worker.restart("SIGTERM", ms),
  "pause-worker": (worker, ms) => worker.pause(SHORT_LEASE_MS + 2_000 + ms),
};

export const FAULT_KINDS: readonly string[] = [
  "kill",
  "pause-worker",
  "pause",
  "kill-worker",
  "partition",
  "stop-worker",
  "restart",
  "pause-worker",
  "cut-inbound",
  "kill-worker",
];

/** Each worker is replaced when this share of the jobs has committed. */
const DEPLOYED_AT = [0.2, 0.55, 0.8];
const NEW_SHARE = 0.2;
const TENANTS = 25;
/** With all tenants of all queues, this allows about 400 jobs a second. */
const THINK_MS_MAX = 500;
/** A producer waits for its workers, or a slow machine would end with a backlog of any size. */
const BACKLOG_MAX = 100;
const LAYOUT_CHANGE_EVERY = 13;
const DRAIN_WITHIN_MS = 300_000;

class WorkerProcess {
  readonly #main: string;
  readonly #addresses: readonly string[];
  readonly #onLine: (line: string) => void;
  #version: "old" | "new" = "old";
  #child: ChildProcess;

  constructor(main: URL, addresses: readonly string[], onLine: (line: string) => void) {
    this.#main = fileURLToPath(main);
    this.#addresses = addresses;
    this.#onLine = onLine;
    this.#child = this.#start();
  }

  upgrade(): Promise<void> {
    this.#version = "new";
    return this.restart("SIGTERM", 0);
  }

  async pause(ms: number): Promise<void> {
    this.#child.kill("SIGSTOP");
    await sleep(ms);
    this.#child.kill("SIGCONT");
  }

  async restart(signal: NodeJS.Signals, ms: number): Promise<void> {
    await this.end(signal);
    await sleep(ms);
    this.#child = this.#start();
  }

  async end(signal: NodeJS.Signals): Promise<void> {
    if (this.#child.kill(signal)) await once(this.#child, "close");
  }

  #start(): ChildProcess {
    const args = [this.#main, this.#version, ...this.#addresses];
    const child = spawn(process.execPath, args, { stdio: ["pipe", "pipe", "inherit"] });
    createInterface({ input: child.stdout }).on("line", this.#onLine);
    return child.on(
      "exit",
      (code) => code && this.#onLine(`wrong: a worker has exited with ${code}`),
    );
  }
}

async function tryRun(call: () => Promise<void>): Promise<boolean> {
  try {
    await call();
    return true;
  } catch (error) {
    if (GrammeError.is(error) && (error.retryable || error.code === "OUTCOME_UNKNOWN")) {
      return false;
    }
    throw error;
  }
}

export async function runJobs(plan: JobRunPlan): Promise<JobRunReport> {
  const nodes = await startDefaultNodes(plan.nodes, plan.nodes);
  const { cluster } = nodes;
  const [wrong, failures] = [[] as string[], new Map<string, number>()];
  const onLine = (line: string): void => {
    if (line.startsWith("wrong")) wrong.push(line);
    else failures.set(line, (failures.get(line) ?? 0) + 1);
  };
  const main = new URL(plan.isControl ? "unchecked-claim.js" : "worker-main.js", import.meta.url);
  const workers = DEPLOYED_AT.map(() => new WorkerProcess(main, cluster.addresses, onLine));
  const db = await connect(cluster.addresses);
  const queues = queuesOf(db);
  const producers = queues.flatMap((target) => {
    return Array.from({ length: TENANTS }, (_, at) => new Producer(target, `tenant ${at}`));
  });
  const committed = (): number => producers.reduce((sum, each) => sum + each.committed, 0);
  let isProducing = true;
  const produce = async (producer: Producer): Promise<void> => {
    let completed = 0;
    const count = async (): Promise<void> => void (completed = await producer.completedCount());
    while (isProducing) {
      const isBehind = producer.committed - completed > BACKLOG_MAX;
      const step = isBehind ? tryRun(count) : producer.enqueue(db, tryRun);
      await Promise.all([step, sleep(randomInt(THINK_MS_MAX))]);
    }
  };
  const reach = (count: number): Promise<void> =>
    eventually(`${count} jobs`, async () => assert.ok(committed() >= count), DRAIN_WITHIN_MS);
  let upgraded = 0;
  /** Waits until a share of the jobs has committed, and replaces the workers that are due. */
  const advanceTo = async (share: number): Promise<void> => {
    for (; DEPLOYED_AT[upgraded]! <= share; upgraded++) {
      await reach(plan.jobs * DEPLOYED_AT[upgraded]!);
      plan.print(`${committed()} jobs, ${wrong.length} wrong; next: upgrade worker ${upgraded}`);
      for (const producer of producers) producer.newShare = NEW_SHARE;
      await workers[upgraded]!.upgrade();
      // The old workers must meet a job of the new kind, even if a backlog comes before it.
      const isRejected = async (): Promise<void> => assert.ok(failures.has("undecodable"));
      await eventually("a job that is left to others", isRejected, DRAIN_WITHIN_MS);
    }
    await reach(plan.jobs * share);
  };
  try {
    await recovered(nodes);
    const producing = Promise.all(producers.map(produce)).catch((error: unknown) => {
      onLine(`wrong: a producer has failed with ${String(error)}`);
    });
    for (const [index, { kind, ms }] of plan.faults.entries()) {
      await advanceTo((index + 1) / (plan.faults.length + 1));
      if ((index + 1) % LAYOUT_CHANGE_EVERY === 0) await changeLayout(cluster, index);
      plan.print(`${committed()} jobs, ${wrong.length} wrong; next: ${kind} for ${ms} ms`);
      const leader = Number(queues[0]!.data.ownersOf(["any", "key"])[0]!.slice(1));
      const node = Math.random() < 0.7 ? leader : randomInt(plan.nodes);
      await (WORKER_FAULTS[kind]?.(workers[randomInt(workers.length)]!, ms) ??
        NODE_FAULTS[kind]!(cluster, node, ms));
      await recovered(nodes);
    }
    await advanceTo(1);
    isProducing = false;
    await producing;
    const isEmpty = (): Promise<void> => assertEmpty(db, queues);
    // The control can leave jobs behind, because its late completions end the wrong ones.
    await eventually("empty queues", isEmpty, plan.isControl ? 15_000 : DRAIN_WITHIN_MS, 500).catch(
      (error: Error) => onLine(`wrong: ${String(error.cause)}`),
    );
    for (const producer of producers) wrong.push(...(await producer.problems()));
    return { committed: committed(), failures, wrong };
  } finally {
    isProducing = false;
    await Promise.all([...workers.map((worker) => worker.end("SIGKILL")), db.close()]);
    await cluster.end();
  }
}
