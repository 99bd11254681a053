/** Injects one fault at a time into a new cluster, while callers check every reply. */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { appendFileSync, mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { inspect } from "node:util";
import { connect, json, type Store } from "gramme/client";
import type { Redis } from "ioredis";
import { gramme, type RunningProcess } from "../../../support/clusters/cli.ts";
import { eventually } from "../../../support/eventually.ts";
import type { GrowingCluster } from "../../../support/clusters/growing-cluster.ts";
import { redisConnection } from "../clients.ts";
import {
  cutLinks,
  type DefaultNodes,
  safeToStop,
  startDefaultNodes,
  STEP_WITHIN_MS,
} from "../nodes.ts";
import { CallLog, type Period, RoutineCaller } from "./callers.ts";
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
  readonly faults: readonly Period[];
  readonly failed: readonly string[];
  readonly wrong: readonly string[];
}

type NodeFault = (cluster: GrowingCluster, node: number, ms: number) => Promise<void>;

/** The first two are the TypeScript client, in a bucket of that kind. */
export const CLIENT_KINDS: readonly string[] = ["dynamo", "linearizable", "redis"];

export const NODE_FAULTS: Readonly<Record<string, NodeFault>> = {
  async kill(cluster, node, ms) {
    await cluster.running(node).stop("SIGKILL");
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
    await cluster.running(node).stop();
    await cluster.start(node);
  },
};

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
    plan.nodes,
    plan.isControl ? BLIND_RESEND : undefined,
  );
  const { cluster } = nodes;
  const log = new CallLog(plan.concurrency);
  const faults: Period[] = [];
  const boots = new Map<RunningProcess, number>();
  const recordBoot = (node: number): void => void boots.set(cluster.running(node), node);
  const redis = plan.clients.includes("redis")
    ? nodes.redisPorts.map((port, node) => new RedisCallers(log, port, node))
    : [];
  const callers = redis.flatMap((each) => each.callers);
  let store: Store | undefined;
  log.begin("start");
  try {
    for (const node of cluster.addresses.keys()) recordBoot(node);
    store = await connect(cluster.addresses);
    const native = typeScriptCallers(log, store, plan.clients);
    callers.push(...native);
    await recovered(nodes);
    for (const caller of native) caller.start();
    for (const each of redis) await each.start();
    await progress(log.period, plan.callsPerFault);
    for (const [index, { kind, ms }] of plan.faults.entries()) {
      if (log.period.wrong.length > 0) break;
      if ((index + 1) % LAYOUT_CHANGE_EVERY === 0) await changeLayout(cluster, index);
      const leader = Number(store.bucket("db0", json()).ownersOf("counter")[0]!.slice(1));
      const node = (index + 1) % RANDOM_NODE_EVERY === 0 ? randomInt(plan.nodes) : leader;
      await redis[node]?.stop();
      plan.print(describePeriod(log.period));
      faults.push(log.begin(`${new Date().toISOString()} ${kind} n${node} for ${ms} ms`));
      log.faultyNode = kind === "restart" ? undefined : `n${node}`;
      await NODE_FAULTS[kind]!(cluster, node, ms);
      recordBoot(node);
      await recovered(nodes);
      log.faultyNode = undefined;
      await redis[node]?.start();
      await progress(log.period, plan.callsPerFault);
    }
    await stopAll(callers);
    plan.print(describePeriod(log.period));
    log.begin("final checks");
    for (const caller of callers) caller.start();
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
  if (failed.length + wrong.length > 0 && !plan.isControl) plan.print(`see ${saveLogs(boots)}`);
  return { faults, failed, wrong };
}

/** The Redis clients of one node. They rest while that node has a fault. */
class RedisCallers {
  readonly callers: readonly RoutineCaller[];
  readonly #connections: Redis[] = [];

  constructor(log: CallLog, port: number, node: number) {
    const open = (): Redis => {
      this.#connections.push(redisConnection(port));
      return this.#connections.at(-1)!;
    };
    this.callers = Object.entries(REDIS_ROUTINES).map(
      ([name, routine]) => new RoutineCaller(log, `redis-n${node}-${name}`, routine(open(), open)),
    );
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

function typeScriptCallers(
  log: CallLog,
  store: Store,
  clients: readonly string[],
): RoutineCaller[] {
  const callers: RoutineCaller[] = [];
  for (const kind of clients.filter((each) => each !== "redis")) {
    const routines =
      kind === "dynamo"
        ? dynamoRoutines(store)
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
async function changeLayout({ addresses }: GrowingCluster, index: number): Promise<void> {
  const args = [
    "layout",
    "apply",
    "--weight",
    `n0=${1 + ((index + 1) % 2)}`,
    "--node",
    addresses[0]!,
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

async function recovered({ httpPorts }: DefaultNodes): Promise<void> {
  await Promise.all(httpPorts.map((_, node) => safeToStop(httpPorts, node)));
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
  return [summary, ...failed.slice(0, EXAMPLES), ...wrong.slice(0, EXAMPLES)].join("\n  ");
}

function saveLogs(boots: ReadonlyMap<RunningProcess, number>): string {
  const directory = mkdtempSync(join(tmpdir(), "gramme-exactly-once-"));
  for (const [boot, node] of boots) appendFileSync(join(directory, `n${node}.log`), boot.stderr);
  return directory;
}
