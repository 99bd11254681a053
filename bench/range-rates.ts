/**
 * Measures ranges of 50 cached rows on three RocksDB nodes with default settings. Each checkout has
 * its own cluster and uses its own client, and the checkouts take turns.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import type * as Client from "#src/client/index.ts";
import { type Nodes, startNodes } from "./nodes.ts";
import { cpuMicroseconds } from "./stores/processes.ts";

interface Round {
  readonly perSecond: number;
  /** The CPU time per range, summed over the nodes. */
  readonly serverMicros: number;
  readonly clientMicros: number;
}

interface Cluster {
  readonly nodes: Nodes;
  readonly readRange: () => Promise<void>;
  readonly rounds: Round[];
}

const CUSTOMERS = 100;
const KEYS_PER_CUSTOMER = 100;
const RANGE_KEYS = 50;
const READERS = 64;
const WARM_UP_RANGES = 3_000;
const VALUE = "x".repeat(100);
const PATIENT = { timeoutMs: 60_000, retries: 10 };
const CHECKOUT = fileURLToPath(new URL("../..", import.meta.url));

/** Returns the report. `baseline` is the directory of another built checkout. */
export async function compareRangeRates(
  baseline: string,
  { rounds, seconds }: { readonly rounds: number; readonly seconds: number },
): Promise<string> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-ranges-"));
  const cleanups: (() => Promise<void>)[] = [];
  try {
    const old = await startCluster(baseline, join(dir, "baseline"), cleanups);
    const own = await startCluster(CHECKOUT, join(dir, "own"), cleanups);
    for (let round = 0; round < rounds; round++) {
      for (const cluster of round % 2 === 0 ? [old, own] : [own, old]) {
        const endsAt = performance.now() + seconds * 1_000;
        cluster.rounds.push(await measure(cluster, () => performance.now() < endsAt));
      }
    }
    const ratios = own.rounds.map(({ perSecond }, at) => perSecond / old.rounds[at]!.perSecond);
    const each = ratios.map((ratio) => ratio.toFixed(2)).join(", ");
    return [
      `baseline: ${formatRounds(old.rounds)}`,
      `this checkout: ${formatRounds(own.rounds)}`,
      `${median(ratios).toFixed(2)} times the rate of the baseline (rounds: ${each})`,
    ].join("\n");
  } finally {
    for (const cleanup of cleanups.toReversed()) await cleanup();
    await rm(dir, { recursive: true, force: true });
  }
}

async function startCluster(
  checkout: string,
  dir: string,
  cleanups: (() => Promise<void>)[],
): Promise<Cluster> {
  const cli = join(checkout, "dist/bin/gramme.js");
  const nodes = await startNodes(dir, ["--engine", "rocksdb"], [], cli);
  cleanups.push(() => nodes.stop());
  const client = pathToFileURL(join(checkout, "dist/client/index.js"));
  const { connect, text } = (await import(client.href)) as typeof Client;
  const db = await connect(nodes.addresses);
  cleanups.push(() => db.close());
  const orders = db.bucket("orders", text);
  for (let customer = 0; customer < CUSTOMERS; customer++) {
    const puts = Array.from({ length: KEYS_PER_CUSTOMER }, (_, index) => {
      return orders.put([`customer:${customer}`, index], VALUE, PATIENT);
    });
    await Promise.all(puts);
  }
  const readRange = async (): Promise<void> => {
    const prefix = [`customer:${Math.floor(Math.random() * CUSTOMERS)}`];
    const { length } = await orders.range({ prefix, limit: RANGE_KEYS, ...PATIENT }).toArray();
    if (length !== RANGE_KEYS) throw new Error(`a range had ${length} keys`);
  };
  const cluster = { nodes, readRange, rounds: [] };
  await measure(cluster, (count) => count < WARM_UP_RANGES);
  return cluster;
}

async function measure(
  { nodes, readRange }: Cluster,
  goesOn: (count: number) => boolean,
): Promise<Round> {
  const pids = nodes.processes.map(({ pid }) => pid);
  const [startedAt, serverBefore] = [performance.now(), cpuMicroseconds(pids)];
  const clientBefore = process.cpuUsage();
  let count = 0;
  const read = async (): Promise<void> => {
    for (; goesOn(count); count++) await readRange();
  };
  await Promise.all(Array.from({ length: READERS }, read));
  const { user, system } = process.cpuUsage(clientBefore);
  return {
    perSecond: (1_000 * count) / (performance.now() - startedAt),
    serverMicros: (cpuMicroseconds(pids) - serverBefore) / count,
    clientMicros: (user + system) / count,
  };
}

function formatRounds(rounds: readonly Round[]): string {
  const of = (field: keyof Round): number => Math.round(median(rounds.map((each) => each[field])));
  return (
    `${of("perSecond")} ranges of ${RANGE_KEYS} per second, each with ${of("serverMicros")} µs ` +
    `of CPU on the nodes and ${of("clientMicros")} µs in the client`
  );
}

function median(values: readonly number[]): number {
  return values.toSorted((one, other) => one - other)[values.length >> 1]!;
}
