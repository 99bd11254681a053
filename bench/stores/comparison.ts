/**
 * Compares Gramme with Redis, Valkey, etcd and NATS. The method is in
 * docs/reference/benchmarks.md.
 *
 *     for each case    start and fill its stores
 *       for each load    warm up, then rounds in the order a b c, c b a, a b c, …
 *                      read the memory usage
 */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  conditions,
  duration,
  type Measured,
  measuredOf,
  rate,
  replaceResults,
  type RoundPlan,
  table,
} from "../report.ts";
import { startEtcd } from "./etcd.ts";
import { startGrammeNative, startGrammeRedis } from "./gramme.ts";
import { type Load, preload, type Round, runRound } from "./load.ts";
import { startNats } from "./nats.ts";
import { proportionalMiB, versionOf } from "./processes.ts";
import { startRedis } from "./redis.ts";
import type { Store } from "./store.ts";

export interface CaseResult extends RoundPlan {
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
  memoryMiB: number;
}

export interface Contender {
  readonly name: string;
  /** The program of another store. */
  readonly program?: string;
  readonly start: (dir: string) => Promise<Store>;
}

interface Case {
  readonly title: string;
  readonly contenders: readonly Contender[];
  readonly loads: Readonly<Record<string, Load>>;
}

const callers = 64;
/** Gramme's client shares its connections between all callers, so every other client does too. */
const put: Load = { operation: "put", callers, sharesClient: true };
const get: Load = { operation: "get", callers, sharesClient: true };
/** Node.js needs a warm-up to compile the code that a load uses. */
const WARM_UP_SECONDS = 3;

export const CASES: Readonly<Record<string, Case>> = {
  memory: {
    title: "In memory",
    contenders: [
      { name: "Gramme, Redis port", start: () => startGrammeRedis() },
      { name: "Gramme, Dynamo bucket", start: () => startGrammeNative("dynamo", false) },
      ...redisAndValkey(false),
      { name: "NATS KV", program: "nats-server", start: startNats },
    ],
    loads: {
      put,
      get,
      pipelinedPut: { operation: "put", callers, pipeline: 16 },
      pipelinedGet: { operation: "get", callers, pipeline: 16 },
    },
  },
  durable: {
    title: "Durable",
    contenders: [
      { name: "Gramme, Redis port", start: () => startGrammeRedis({ isDurable: true }) },
      { name: "Gramme, Dynamo bucket", start: () => startGrammeNative("dynamo", true) },
      ...redisAndValkey(true),
    ],
    loads: { put, get },
  },
  linearizable: {
    title: "Linearizable",
    contenders: [
      {
        name: "Gramme, grouped bucket",
        start: () => startGrammeNative("group", true),
      },
      { name: "Gramme, sharded bucket", start: () => startGrammeNative("sharded", true) },
      { name: "etcd", program: "etcd", start: startEtcd },
    ],
    loads: { put, get },
  },
};

function redisAndValkey(isDurable: boolean): readonly Contender[] {
  return ["Redis", "Valkey"].map((name) => {
    const program = `${name.toLowerCase()}-server`;
    return {
      name: `${name}, ${isDurable ? "fsync always, " : ""}WAIT 1`,
      program,
      start: (dir) => startRedis(dir, isDurable, program),
    };
  });
}

export async function withDataDirectory<T>(run: (dir: string) => Promise<T>): Promise<T> {
  const dir = mkdtempSync(join(tmpdir(), "gramme-bench-"));
  const removeData = (): void => rmSync(dir, { recursive: true, force: true, maxRetries: 3 });
  process.once("exit", removeData);
  try {
    return await run(dir);
  } finally {
    process.off("exit", removeData);
    removeData();
  }
}

export async function runCase(
  { title, contenders, loads }: Case,
  plan: RoundPlan,
  root: string,
): Promise<CaseResult> {
  const running: Running[] = [];
  const missing: string[] = [];
  try {
    for (const { name, program, start } of contenders) {
      const version = program && versionOf(program);
      if (program !== undefined && version === undefined) {
        missing.push(`${name} was not measured, because \`${program}\` is not installed.`);
        console.error(missing.at(-1));
        continue;
      }
      console.error(`${title}: filling ${name}`);
      const dir = join(root, `${running.length}`);
      mkdirSync(dir);
      const store = await start(dir);
      running.push({
        store,
        result: { name, version, loads: {}, memoryMiB: 0 },
      });
      await preload(store, plan.keys);
    }
    for (const [name, load] of Object.entries(loads)) {
      console.error(`${title}: ${name}`);
      await measure(running, name, load, plan);
    }
    for (const { store, result } of running) result.memoryMiB = proportionalMiB(store.pids);
    return { title, ...plan, stores: running.map(({ result }) => result), missing };
  } finally {
    await Promise.all(running.map(({ store }) => store.stop()));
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
  { keys, rounds, seconds }: RoundPlan,
): Promise<void> {
  const sides: (Running & { readonly rounds: Round[] })[] = [];
  for (const { store, result } of running) {
    if (load.pipeline !== undefined && (await store.client(0)).pipeline === undefined) continue;
    await runRound(store, load, keys, Math.min(2 * seconds, WARM_UP_SECONDS));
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
    };
  }
}

export function formatStores(cases: readonly CaseResult[]): string {
  const spreadOf = ({ highest, lowest, median }: Measured): number => (highest - lowest) / median;
  const rows = cases.flatMap(({ title, stores }) =>
    stores.map((store, index) => {
      const loads = [store.loads["put"]!, store.loads["get"]!];
      const spread = Math.max(...loads.map(({ perSecond }) => spreadOf(perSecond)));
      return [
        index === 0 ? title : "",
        store.name,
        ...loads.flatMap(({ perSecond, p99Ms }) => [
          rate(perSecond.median),
          duration(p99Ms.median),
        ]),
        `${(100 * spread).toFixed(0)} %`,
        `${store.memoryMiB.toFixed(0)} MiB`,
      ];
    }),
  );
  const pipelined = cases
    .flatMap(({ stores }) => stores)
    .flatMap(({ name, loads: { pipelinedPut: puts, pipelinedGet: gets } }) =>
      puts && gets ? [[name, rate(puts.perSecond.median), rate(gets.perSecond.median)]] : [],
    );
  return [
    table(["Case", "Store", "Puts/s", "Put p99", "Gets/s", "Get p99", "Spread", "Memory"], rows),
    table(["In memory, 64 connections with pipelines of 16", "Puts/s", "Gets/s"], pipelined, 1),
    ...cases.flatMap(({ missing }) => missing),
  ].join("\n\n");
}

export function publishStores(cases: readonly CaseResult[]): void {
  const stores = cases.flatMap((one) => one.stores);
  replaceResults("stores", [formatStores(cases), conditions(cases[0]!, stores)]);
}
