/** Injects one fault at a time into a new cluster, while callers check every reply. */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { inspect } from "node:util";
import { connect, json, type Store } from "gramme/client";
import type { Redis } from "ioredis";
import { gramme } from "../../../support/clusters/cli.ts";
import { eventually } from "../../../support/eventually.ts";
import { type GrowingCluster, output } from "../../../support/clusters/growing-cluster.ts";
import { redisConnection } from "../clients.ts";
import {
  cutLinks,
  type DefaultNodes,
  safeToStop,
  startDefaultNodes,
  STEP_WITHIN_MS,
} from "../nodes.ts";
import { bucketRoutines, redisScanRoutine } from "./bucket-calls.ts";
import { CallLog, type Period, type Routine, RoutineCaller } from "./callers.ts";
import { dynamoRoutines, REDIS_ROUTINES, typeScriptRoutines } from "./routines.ts";

export interface FaultRunPlan {
  readonly nodes: number;
  /** The `kind` is a name in `NODE_FAULTS`. */
  readonly faults: readonly { readonly kind: string; readonly ms: number }[];
  readonly callsPerFault: number;
  readonly concurrency: number;
  /** Names in `CLIENT_KINDS`. */
  readonly clients: readonly string[];
  readonly isControl: boolean;
  readonly print: (line: string) => void;
}

export interface FaultRunReport {
  /** The calls before the first fault. */
  readonly baseline: Period;
  readonly faults: readonly Period[];
  readonly failed: readonly string[];
  readonly wrong: readonly string[];
}

type NodeFault = (cluster: GrowingCluster, node: number, ms: number) => Promise<void>;

/**
 * The first two are the TypeScript client, in a bucket of that kind. The last makes the calls that
 * are not for a key.
 */
export const CLIENT_KINDS: readonly string[] = ["dynamo", "linearizable", "redis", "buckets"];

export const NODE_FAULTS: Readonly<Record<string, NodeFault>> = {
  async kill(cluster, node, ms) {
    await cluster.kill(node);
    await sleep(ms);
    await cluster.start(node);
  },
  async pause(cluster, node, ms) {
    cluster.running(node).kill("SIGSTOP");
    await sleep(ms);
    cluster.running(node).kill("SIGCONT");
  },
  partition: cut((node, from, to) => from === node || to === node),
  "cut-inbound": cut((node, _, to) => to === node),
  "cut-outbound": cut((node, from) => from === node),
  /** This is a planned operation, so it excuses no unknown outcome. */
  async restart(cluster, node) {
    await cluster.stop(node);
    await cluster.start(node);
  },
  /** The node dies for good, and the next unused one takes its place. */
  async replace(cluster, node, ms) {
    const live = cluster.addresses[membersOf(cluster).find((each) => each !== node)!]!;
    const spare = await launchSpare(cluster, live);
    await cluster.kill(node);
    await sleep(ms);
    const change = ["--add", `n${spare}=${cluster.addresses[spare]}`, "--remove", `n${node}`];
    const args = ["layout", "apply", ...change, "--force", "--node", live];
    const { code, stderr } = await gramme(args, { withinMs: STEP_WITHIN_MS });
    assert.equal(code, 0, stderr);
  },
};

export const DEFAULT_CLIENTS: readonly string[] = CLIENT_KINDS.filter((each) => each !== "buckets");
/** A replacement takes the Redis clients of its node away, and with them their final checks. */
export const DEFAULT_FAULTS: readonly string[] = Object.keys(NODE_FAULTS).filter(
  (each) => each !== "replace",
);

const BLIND_RESEND = fileURLToPath(new URL("./blind-resend.js", import.meta.url));
/** One fault in this many hits a random node, and the others the leader of the Redis database. */
const RANDOM_NODE_EVERY = 6;
/** One fault in this many comes right after a layout change. */
const LAYOUT_CHANGE_EVERY = 7;
const RECOVERED_CALLS = 500;
const EXAMPLES = 5;

/** Ends early after a wrong reply, because that makes the later ones wrong too. */
export async function runFaults(plan: FaultRunPlan): Promise<FaultRunReport> {
  const nodes = await startDefaultNodes(
    plan.nodes,
    plan.nodes + plan.faults.filter(({ kind }) => kind === "replace").length,
    { cli: plan.isControl ? BLIND_RESEND : undefined },
  );
  const { cluster } = nodes;
  const log = new CallLog(plan.concurrency);
  const faults: Period[] = [];
  const redis = nodes.redisPorts
    .slice(0, plan.nodes)
    .map((port, node) => new RedisCallers(log, port, node, plan.clients));
  const callers = redis.flatMap((each) => each.callers);
  let store: Store | undefined;
  let baseline = log.begin("start");
  try {
    store = await connect(cluster.addresses.slice(0, plan.nodes));
    await recovered(nodes);
    const native = await typeScriptCallers(log, store, plan.clients);
    callers.push(...native);
    for (const caller of native) caller.start();
    for (const each of redis) await each.start();
    await progress(log.period, plan.callsPerFault);
    plan.print(describePeriod(log.period));
    await progress((baseline = log.begin("no fault")), 0);
    for (const [index, { kind, ms }] of plan.faults.entries()) {
      if (log.period.wrong.length > 0) break;
      if ((index + 1) % LAYOUT_CHANGE_EVERY === 0) await changeLayout(cluster, index);
      const leader = Number(store.bucket("db0", json()).ownersOf("counter")[0]!.slice(1));
      const random = membersOf(cluster)[randomInt(plan.nodes)]!;
      const node = (index + 1) % RANDOM_NODE_EVERY === 0 ? random : leader;
      await redis[node]?.stop();
      plan.print(describePeriod(log.period));
      faults.push(log.begin(`${new Date().toISOString()} ${kind} n${node} for ${ms} ms`));
      log.faultyNode = kind === "restart" ? undefined : `n${node}`;
      await NODE_FAULTS[kind]!(cluster, node, ms);
      await recovered(nodes);
      log.faultyNode = undefined;
      if (cluster.isRunning(node)) await redis[node]?.start();
      await progress(log.period, plan.callsPerFault);
    }
    await stopAll(callers);
    plan.print(describePeriod(log.period));
    log.begin("final checks");
    for (const caller of native) caller.start();
    for (const node of membersOf(cluster)) await redis[node]?.start();
    await stopAll(callers);
    await log.runFinalChecks();
  } catch (error) {
    log.period.failed.unshift(`the run did not finish: ${inspect(error)}`);
  }
  plan.print(describePeriod(log.period));
  for (const each of redis) each.close();
  await Promise.all([stopAll(callers), store?.close()]);
  await cluster.end();
  const failed = log.periods.flatMap((period) => period.failed);
  const wrong = log.periods.flatMap((period) => period.wrong);
  if (failed.length + wrong.length > 0 && !plan.isControl) {
    plan.print(`see ${saveLogs(cluster, mkdtempSync(join(tmpdir(), "gramme-exactly-once-")))}`);
  }
  return { baseline, faults, failed, wrong };
}

/** The Redis clients of one node. They rest while that node has a fault. */
class RedisCallers {
  readonly callers: readonly RoutineCaller[];
  readonly #connections: Redis[] = [];

  constructor(log: CallLog, port: number, node: number, clients: readonly string[]) {
    const open = (): Redis => {
      this.#connections.push(redisConnection(port));
      return this.#connections.at(-1)!;
    };
    const routines: [string, Routine][] = [];
    for (const [name, routine] of clients.includes("redis") ? Object.entries(REDIS_ROUTINES) : []) {
      routines.push([name, routine(open(), open)]);
    }
    if (clients.includes("buckets")) routines.push(["scans", redisScanRoutine(open())]);
    this.callers = routines.map(([name, routine]) => {
      return new RoutineCaller(log, `redis-n${node}-${name}`, routine);
    });
  }

  async start(): Promise<void> {
    for (const redis of this.#connections) if (redis.status !== "ready") await redis.connect();
    for (const caller of this.callers) caller.start();
  }

  stop(): Promise<void> {
    return stopAll(this.callers);
  }

  close(): void {
    for (const redis of this.#connections) redis.disconnect();
  }
}

async function typeScriptCallers(
  log: CallLog,
  store: Store,
  clients: readonly string[],
): Promise<RoutineCaller[]> {
  const callers: RoutineCaller[] = [];
  for (const kind of clients.filter((each) => each !== "redis")) {
    const routines =
      kind === "dynamo"
        ? dynamoRoutines(store)
        : kind === "buckets"
          ? await bucketRoutines(store)
          : typeScriptRoutines(store.bucket("calls", json<number>()));
    for (const [name, routine] of Object.entries(routines)) {
      callers.push(new RoutineCaller(log, `${kind}-${name}`, routine));
      // Two callers make the transactions conflict.
      if (name === "transactions") callers.push(new RoutineCaller(log, `${kind}-rival`, routine));
    }
  }
  return callers;
}

/** Gives the first node another weight, which moves partitions to it or away from it. */
export async function changeLayout(cluster: GrowingCluster, index: number): Promise<void> {
  const first = membersOf(cluster)[0]!;
  const args = [
    "layout",
    "apply",
    "--weight",
    `n${first}=${1 + ((index + 1) % 2)}`,
    "--node",
    cluster.addresses[first]!,
  ];
  const { code, stderr } = await gramme(args, { withinMs: STEP_WITHIN_MS });
  assert.equal(code, 0, stderr);
}

/** The TypeScript client still reaches a node whose links are cut. */
function cut(isCut: (node: number, from: number, to: number) => boolean): NodeFault {
  return async (cluster, node, ms) => {
    cutLinks(cluster, (from, to) => isCut(node, from, to));
    await sleep(ms);
    cutLinks(cluster, () => false);
  };
}

/** Starts the next unused node, and returns it once it waits to be added. */
export async function launchSpare(cluster: GrowingCluster, seed: string): Promise<number> {
  const spare = membersOf(cluster).at(-1)! + 1;
  const running = cluster.launch(spare, ["--join", seed]);
  await eventually(`n${spare} waits`, () => output(running, /layout apply/), STEP_WITHIN_MS);
  return spare;
}

export function membersOf(cluster: GrowingCluster): number[] {
  return cluster.indices.filter((node) => cluster.isRunning(node));
}

export async function recovered({ cluster, httpPorts }: DefaultNodes): Promise<void> {
  await Promise.all(membersOf(cluster).map((node) => safeToStop(httpPorts, node)));
}

async function progress(period: Period, callsMin: number): Promise<void> {
  const calls = Math.max(callsMin, period.calls + RECOVERED_CALLS);
  await eventually(`${calls} calls`, async () => assert.ok(period.calls >= calls), STEP_WITHIN_MS);
}

async function stopAll(callers: readonly RoutineCaller[]): Promise<void> {
  await Promise.all(callers.map((caller) => caller.stop()));
}

function describePeriod(period: Period): string {
  const { name, calls, unknownMs, failed, wrong, longestMs, longestCall } = period;
  const summary =
    `${name}: ${calls} calls, ${failed.length} failed, ${wrong.length} wrong, ` +
    `${unknownMs.length} Dynamo writes unknown within ${Math.max(0, ...unknownMs)} ms; ` +
    `the longest took ${Math.round(longestMs)} ms (${longestCall})`;
  const slowest = [...period.slowestMs].map(([kind, ms]) => `${kind} ${ms} ms`).sort();
  const times = slowest.length === 0 ? [] : [`the slowest: ${slowest.join(", ")}`];
  return [summary, ...times, ...failed.slice(0, EXAMPLES), ...wrong.slice(0, EXAMPLES)].join(
    "\n  ",
  );
}

/** Writes the log of each node into the directory, and returns that. */
export function saveLogs(cluster: GrowingCluster, directory: string): string {
  for (const node of cluster.indices) {
    writeFileSync(join(directory, `n${node}.log`), cluster.stderrOf(node));
  }
  return directory;
}
