/** The planned operations and the faults during which histories are recorded. */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { gramme } from "../../support/clusters/cli.ts";
import { type GrowingCluster, output } from "../../support/clusters/growing-cluster.ts";
import { cutLinks, safeToStop, STEP_WITHIN_MS } from "./nodes.ts";

export interface ScheduleEnv {
  readonly cluster: GrowingCluster;
  readonly members: readonly number[];
  readonly httpPorts: readonly number[];
  /** Records a step, during which the `stopping` nodes may close their Redis connections. */
  readonly step: (name: string, stopping?: readonly number[]) => void;
  /** Waits until the Redis clients of these nodes have completed some more calls. */
  readonly progress: (nodes: readonly number[]) => Promise<void>;
}

export interface ClusterSchedule {
  /** A planned operation must not make any call fail. */
  readonly isPlanned: boolean;
  readonly rounds: number;
  /** The number of nodes that join the initial members. */
  readonly spares: number;
  readonly run: (env: ScheduleEnv, round: number) => Promise<void>;
}

export const SCHEDULES: Readonly<Record<string, ClusterSchedule>> = {
  restart: { isPlanned: true, rounds: 30, spares: 0, run: rollingRestart },
  "replace-disk": { isPlanned: true, rounds: 10, spares: 0, run: replaceDisk },
  resize: { isPlanned: true, rounds: 1, spares: 2, run: resize },
  kill: { isPlanned: false, rounds: 5, spares: 0, run: kill },
  pause: { isPlanned: false, rounds: 5, spares: 0, run: pause },
  partition: { isPlanned: false, rounds: 5, spares: 0, run: partition },
  mixed: { isPlanned: false, rounds: 5, spares: 0, run: mixed },
};

/** Some faults end before the other nodes have detected them, and others long after that. */
const FAULT_MS = { min: 1_000, max: 7_000 };

/** Follows docs/how-to/rolling-restart.md, without any further wait between the steps. */
async function rollingRestart(env: ScheduleEnv): Promise<void> {
  for (const node of env.members) await restart(env, node);
}

/** A node is ready only after its refill, so the next round does not overlap with that. */
async function replaceDisk(env: ScheduleEnv, round: number): Promise<void> {
  const node = round % env.members.length;
  await stopWhenSafe(env, node);
  rmSync(env.cluster.directory(node), { recursive: true });
  await start(env, node);
}

async function resize({ cluster, members, step, progress }: ScheduleEnv): Promise<void> {
  const spares = [...cluster.addresses.keys()].slice(members.length);
  const apply = async (flag: string, values: readonly string[]): Promise<void> => {
    const args = ["layout", "apply", flag, values.join(), "--node", cluster.addresses[0]!];
    const { code, stderr } = await gramme(args, { withinMs: STEP_WITHIN_MS });
    assert.equal(code, 0, stderr);
  };
  await Promise.all(spares.map((node) => output(cluster.launch(node), /layout apply/)));
  step(`add ${names(spares)}`);
  await apply(
    "--add",
    spares.map((node) => `n${node}=${cluster.addresses[node]}`),
  );
  await progress(spares);
  step(`remove ${names(spares)}`, spares);
  await apply("--remove", [names(spares)]);
  for (const node of spares) {
    assert.equal(await cluster.running(node).ended(), 0);
    rmSync(cluster.directory(node), { recursive: true });
  }
}

async function kill(env: ScheduleEnv, round: number): Promise<void> {
  const nodes = minority(env, round);
  env.step(`kill ${names(nodes)}`, nodes);
  await Promise.all(nodes.map((node) => env.cluster.running(node).stop("SIGKILL")));
  await sleep(randomInt(FAULT_MS.min));
  await Promise.all(nodes.map((node) => start(env, node)));
}

async function pause(env: ScheduleEnv, round: number): Promise<void> {
  const nodes = minority(env, round);
  env.step(`pause ${names(nodes)}`);
  for (const node of nodes) env.cluster.running(node).kill("SIGSTOP");
  await sleep(randomInt(FAULT_MS.min, FAULT_MS.max));
  env.step(`resume ${names(nodes)}`);
  for (const node of nodes) env.cluster.running(node).kill("SIGCONT");
}

async function partition(env: ScheduleEnv, round: number): Promise<void> {
  const { cluster, step } = env;
  const nodes = minority(env, round);
  step(`cut off ${names(nodes)}`);
  cutLinks(cluster, (from, to) => nodes.includes(from) !== nodes.includes(to));
  await sleep(randomInt(FAULT_MS.min, FAULT_MS.max));
  step(`reconnect ${names(nodes)}`);
  cutLinks(cluster, () => false);
}

/** Kills, pauses and restarts the same nodes, so that the rounds bring each fault to each node. */
async function mixed(env: ScheduleEnv, round: number): Promise<void> {
  for (const fault of [kill, pause]) {
    await fault(env, round);
    await env.progress(env.members);
  }
  for (const node of minority(env, round)) await restart(env, node);
}

async function restart(env: ScheduleEnv, node: number): Promise<void> {
  await stopWhenSafe(env, node);
  await start(env, node);
}

async function stopWhenSafe(
  { cluster, httpPorts, step }: ScheduleEnv,
  node: number,
): Promise<void> {
  await safeToStop(httpPorts, node);
  step(`stop n${node}`, [node]);
  assert.equal(await cluster.running(node).stop(), 0, `n${node} did not stop cleanly`);
}

async function start({ cluster, step }: ScheduleEnv, node: number): Promise<void> {
  step(`start n${node}`);
  await cluster.start(node);
  step(`n${node} is ready`);
}

/** Returns the largest minority. It moves with the round, so that it includes each node in turn. */
function minority({ members: { length } }: ScheduleEnv, round: number): readonly number[] {
  return Array.from({ length: (length - 1) >> 1 }, (_, index) => (round + index) % length);
}

function names(nodes: readonly number[]): string {
  return nodes.map((node) => `n${node}`).join();
}
