/**
 * Compares Gramme with Redis, etcd and NATS. The method is in docs/reference/benchmarks.md.
 *
 *     for each case    start and fill its stores
 *       for each load    warm up, then rounds in the order a b c, c b a, a b c, …
 *                      read the memory usage, then kill each leader
 */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Measured, measuredOf } from "../record.ts";
import { startEtcd } from "./etcd.ts";
import { startGrammeNative, startGrammeRedis } from "./gramme.ts";
import { gapAfterKill, type Load, preload, type Round, runRound } from "./load.ts";
import { startNats } from "./nats.ts";
import { residentMiB, versionOf } from "./processes.ts";
import { startRedis } from "./redis.ts";
import type { Store } from "./store.ts";

export interface ComparisonPlan {
  readonly keys: number;
  readonly rounds: number;
  readonly seconds: number;
}

export interface CaseResult extends ComparisonPlan {
  readonly title: string;
  readonly stores: readonly StoreResult[];
  /** A sentence for each store that is not installed. */
  readonly missing: readonly string[];
}

export interface StoreResult {
  readonly name: string;
  /** Undefined for Gramme. */
  readonly version: string | undefined;
  /** By the name of the load. */
  readonly loads: Record<string, Record<keyof Round, Measured>>;
  residentMiB: number;
  gapMs: number | undefined;
}

interface Contender {
  readonly name: string;
  /** The program of another store, and its Debian package. */
  readonly needs?: readonly [program: string, debianPackage: string];
  readonly start: (dir: string) => Promise<Store>;
}

interface Case {
  readonly title: string;
  readonly contenders: readonly Contender[];
  readonly loads: Readonly<Record<string, Load>>;
  readonly killsLeader: boolean;
}

const REDIS = ["redis-server", "redis-server"] as const;
const put: Load = { operation: "put", callers: 64 };
const get: Load = { operation: "get", callers: 64 };
/** The length of a warm-up in rounds. Node.js needs it to compile the code that a load uses. */
const WARM_UP_ROUNDS = 2;

export const CASES: Readonly<Record<string, Case>> = {
  memory: {
    title: "In memory",
    contenders: [
      { name: "Gramme, Redis port", start: () => startGrammeRedis() },
      { name: "Gramme, native client", start: () => startGrammeNative("overwrite") },
      { name: "Redis, WAIT 1", needs: REDIS, start: (dir) => startRedis(dir, false) },
      { name: "NATS KV", needs: ["nats-server", "nats-server"], start: startNats },
    ],
    loads: {
      put,
      get,
      "put, pipelines of 16": { ...put, pipeline: 16 },
      "get, pipelines of 16": { ...get, pipeline: 16 },
    },
    killsLeader: true,
  },
  durable: {
    title: "Durable",
    contenders: [
      { name: "Gramme, Redis port", start: (dir) => startGrammeRedis({ dir }) },
      { name: "Redis, fsync always, WAIT 1", needs: REDIS, start: (dir) => startRedis(dir, true) },
    ],
    loads: { put, "put, 256 connections": { ...put, callers: 256 }, get },
    killsLeader: false,
  },
  linearizable: {
    title: "Linearizable",
    contenders: [
      {
        name: "Gramme, unsharded bucket",
        start: (dir) => startGrammeNative("linearizable", dir, false),
      },
      { name: "Gramme, sharded bucket", start: (dir) => startGrammeNative("linearizable", dir) },
      { name: "etcd", needs: ["etcd", "etcd-server"], start: startEtcd },
    ],
    loads: { put, get },
    killsLeader: true,
  },
};

export async function runCase(
  { title, contenders, loads, killsLeader }: Case,
  plan: ComparisonPlan,
): Promise<CaseResult> {
  const root = mkdtempSync(join(tmpdir(), "gramme-bench-"));
  const removeData = (): void => rmSync(root, { recursive: true, force: true, maxRetries: 3 });
  process.once("exit", removeData);
  const running: Running[] = [];
  const missing: string[] = [];
  try {
    for (const { name, needs, start } of contenders) {
      const version = needs && versionOf(needs[0]);
      if (needs !== undefined && version === undefined) {
        missing.push(`${name} was not measured. Install the Debian package \`${needs[1]}\`.`);
        console.error(missing.at(-1));
        continue;
      }
      console.error(`${title}: filling ${name}`);
      const dir = join(root, `${running.length}`);
      mkdirSync(dir);
      const store = await start(dir);
      running.push({
        store,
        result: { name, version, loads: {}, residentMiB: 0, gapMs: undefined },
      });
      await preload(store, plan.keys);
    }
    for (const [name, load] of Object.entries(loads)) {
      console.error(`${title}: ${name}`);
      await measure(running, name, load, plan);
    }
    for (const { store, result } of running) result.residentMiB = residentMiB(store.pids);
    for (const { store, result } of running) {
      if (killsLeader) result.gapMs = await gapAfterKill(store, plan.keys);
      await store.stop();
    }
    return { title, ...plan, stores: running.map(({ result }) => result), missing };
  } finally {
    await Promise.all(running.map(({ store }) => store.stop()));
    removeData();
  }
}

interface Running {
  readonly store: Store;
  readonly result: StoreResult;
}

async function measure(
  running: readonly Running[],
  name: string,
  load: Load,
  { keys, rounds, seconds }: ComparisonPlan,
): Promise<void> {
  const sides: (Running & { readonly rounds: Round[] })[] = [];
  for (const { store, result } of running) {
    if (load.pipeline !== undefined && (await store.client(0)).pipeline === undefined) continue;
    await runRound(store, load, keys, seconds * WARM_UP_ROUNDS);
    sides.push({ store, result, rounds: [] });
  }
  for (let round = 0; round < rounds; round++) {
    for (const side of round % 2 === 0 ? sides : sides.toReversed()) {
      side.rounds.push(await runRound(side.store, load, keys, seconds));
    }
  }
  for (const side of sides) {
    const of = (field: keyof Round): Measured => measuredOf(side.rounds.map((one) => one[field]));
    side.result.loads[name] = {
      perSecond: of("perSecond"),
      p99Ms: of("p99Ms"),
      serverMicroseconds: of("serverMicroseconds"),
      clientMicroseconds: of("clientMicroseconds"),
    };
  }
}
