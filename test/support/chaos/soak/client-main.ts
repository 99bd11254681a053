/**
 * Entry point of the client process of a soak run. It runs the workload and the model, receives
 * commands over IPC, and exits when the IPC channel closes. There is only one client, so that the
 * model sees all operations in one order.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type NodeStatus } from "gramme/client";
import { Random } from "#src/core/base/random.ts";
import { missingConnections } from "../chaos-cluster.ts";
import type { Fault } from "../fault-plan.ts";
import type { MayFail } from "../load-process.ts";
import { Jobs } from "./jobs.ts";
import { type Latency, OperationFailed, Operations, type Totals } from "./operations.ts";
import { RedisPorts } from "./redis-ports.ts";
import { type Feature, JOURNAL_RETENTION_MS, Workload } from "./workload.ts";

export interface ClientSettings {
  readonly seed: number;
  readonly perSecond: number;
  readonly addresses: readonly string[];
  readonly redisAddresses: readonly string[];
  /** The monotonic clock reading at the start of the run. */
  readonly zeroMs: number;
}

export type ClientCommand =
  | { readonly kind: "start" | "sample" | "finish" }
  | { readonly kind: "fault"; readonly fault?: Fault }
  | { readonly kind: "recovery"; readonly members: readonly string[] };

export interface ClientResponse extends MayFail {
  readonly totals: Totals;
  /** For `sample`: the operations since the previous one, and the size of the model. */
  readonly latency?: Latency;
  readonly modelSize?: number;
  /** For `recovery`: the reasons why the cluster has not recovered yet. */
  readonly waitsFor?: readonly string[];
}

const LOOPS = 64;
const CONNECT_WITHIN_MS = 60_000;
const FINAL_WITHIN_MS = 30_000;
/** The time that the change feed gets for the deletes and repairs after its last put. */
const FEED_END_MS = 5_000;

const settings = JSON.parse(process.argv[2]!) as ClientSettings;
process.once("disconnect", () => process.exit(1));
const random = new Random(settings.seed).fork("soak workload");
const store = await retried(CONNECT_WITHIN_MS, () => connect(settings.addresses));
const operations = new Operations(settings.perSecond, now);
const redis = new RedisPorts(settings.redisAddresses, random);
const workload = new Workload(store, redis, operations, random);
const jobs = new Jobs(store, operations);
const weighted = workload.features.flatMap((each) => Array<Feature>(each.weight).fill(each));
let loops: readonly Promise<void>[] = [];
let isOver = false;
let responded: Promise<unknown> = Promise.resolve();

process.on("message", (command: ClientCommand) => {
  responded = responded
    .then(() => execute(command))
    .catch((error: unknown) => ({ problem: String(error) }))
    .then((result) => process.send!({ ...result, totals: operations.totals }));
});
process.send!({});

function now(): number {
  return Number(process.hrtime.bigint()) / 1_000_000 - settings.zeroMs;
}

async function execute(command: ClientCommand): Promise<Partial<ClientResponse>> {
  switch (command.kind) {
    case "start":
      await workload.prepare();
      await jobs.start();
      loops = Array.from({ length: LOOPS }, work);
      return {};
    case "sample":
      workload.feed.reportMissing(now() - JOURNAL_RETENTION_MS);
      return { latency: operations.takeLatency(), modelSize: operations.model.size };
    case "fault":
      operations.phases.push(command.fault);
      return {};
    case "recovery":
      return { waitsFor: await checkRecovery(command.members) };
    case "finish":
      await finish();
      return {};
    default:
      return command satisfies never;
  }
}

async function work(): Promise<void> {
  while (!isOver) {
    const feature = random.pick(weighted);
    try {
      const change = await visit(feature, random.integer(feature.keyCount));
      await change();
    } catch (error) {
      if (!(error instanceof OperationFailed)) throw error;
    }
  }
}

function visit(feature: Feature, index: number): ReturnType<Feature["visit"]> {
  return feature.visit(`${feature.name}/${index}`, index);
}

/** Once no node has a hint, reads must see the writes that have used a fallback before. */
async function checkRecovery(members: readonly string[]): Promise<readonly string[]> {
  const hintedCount = operations.hinted.length;
  const statuses = await store.status().catch(() => []);
  const waitsFor = [
    ...(store.layout().change === null ? [] : ["a layout change is in progress"]),
    ...missingConnections(members, statuses),
    ...statuses.flatMap((status) => unfinishedWork(status).map((text) => `${status.id} ${text}`)),
  ];
  if (waitsFor.length > 0) return waitsFor;
  for (const write of operations.hinted.splice(0, hintedCount)) operations.model.acknowledge(write);
  return [];
}

function unfinishedWork({ state, notReady, hints, condition }: NodeStatus): readonly string[] {
  if (state !== "running") return [`is ${state}`];
  return [
    ...notReady.map((reason) => `is not ready: ${reason}`),
    ...(hints > 0 ? [`has ${hints} hints`] : []),
    ...(condition.full === null ? [] : ["is full"]),
    ...(condition.hasVote ? [] : ["cannot vote on layouts"]),
    ...(condition.recoveringLogs.length > 0 ? ["recovers commit logs"] : []),
  ];
}

/** Stops the loops. Every feature must then accept a write, and every key must be readable. */
async function finish(): Promise<void> {
  isOver = true;
  await Promise.all([...loops, jobs.finish()]);
  for (const feature of workload.features) {
    await retried(FINAL_WITHIN_MS, async () => (await visit(feature, 0))());
  }
  const left = workload.features.flatMap((feature) => {
    return Array.from({ length: feature.keyCount }, (_, index) => () => visit(feature, index));
  });
  const readAll = async (): Promise<void> => {
    for (let read = left.pop(); read !== undefined; read = left.pop()) {
      await retried(FINAL_WITHIN_MS, read);
    }
  };
  await Promise.all(Array.from({ length: LOOPS }, readAll));
  const until = now() + FINAL_WITHIN_MS;
  while (!workload.feed.isComplete && now() < until) await sleep(100);
  await sleep(FEED_END_MS);
  workload.feed.reportMissing(Infinity);
  await workload.checkFeedCopy();
}

async function retried<Result>(withinMs: number, run: () => Promise<Result>): Promise<Result> {
  for (const until = now() + withinMs; ; await sleep(100)) {
    try {
      return await run();
    } catch (error) {
      if (now() > until) throw error;
    }
  }
}
