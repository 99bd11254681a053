/**
 * Compares `gramme import` with the puts of `gramme bench` on one durable cluster, with values of
 * about 100 bytes. `gramme bench` runs before and after the import, and the mean counts.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { json } from "node:stream/consumers";
import { CLI, type Nodes, startNodes } from "./nodes.ts";
import type { Usage } from "./usage-probe.ts";

interface PutCost {
  readonly perSecond: number;
  /** The CPU time per record of the command, and of the three nodes together. */
  readonly clientMicros: number;
  readonly nodesMicros: number;
  readonly maxRssBytes: number;
}

export interface ImportResult {
  readonly records: number;
  readonly imported: PutCost;
  readonly benchBefore: PutCost;
  readonly benchAfter: PutCost;
}

interface Run {
  readonly output: Readonly<Record<string, number>>;
  readonly seconds: number;
  readonly usage: NodeJS.ResourceUsage;
  readonly nodesMs: number;
}

const BENCH_SECONDS = 8;
const BENCH_KEYS = 10_000;
/** As many as the import has. The default of `gramme bench` is lower, and so is its rate. */
const IN_FLIGHT = "256";
const CHUNK_RECORDS = 1_000;

export async function benchImport(records: number): Promise<ImportResult> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-import-"));
  try {
    const file = join(dir, "users.ndjson");
    await writeFile(file, chunksOf(records));
    const nodes = await startNodes(dir, [], probe("usage-probe.js"));
    try {
      const benchBefore = await benchPuts(nodes);
      const done = await run(nodes, ["import", "--bucket", "users", "--key", "email", file]);
      const imported = costOf(done, done.output["stored"]!, records / done.seconds);
      return { records, imported, benchBefore, benchAfter: await benchPuts(nodes) };
    } finally {
      await nodes.stop();
    }
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}

export function formatImport(result: ImportResult): string {
  const { records, imported, benchBefore, benchAfter } = result;
  const share = (2 * imported.perSecond) / (benchBefore.perSecond + benchAfter.perSecond);
  const line = (name: string, cost: PutCost): string =>
    `${name}: ${cost.perSecond} per second, ${Math.round(cost.maxRssBytes / 2 ** 20)} MiB; ` +
    `CPU per record: ${cost.clientMicros} µs in the command, ${cost.nodesMicros} µs in the nodes`;
  return [
    line("bench before", benchBefore),
    line(`import of ${records}`, imported),
    line("bench after", benchAfter),
    `The import has ${share.toFixed(2)} of the rate. The targets are 0.5 and 190 MiB.`,
  ].join("\n");
}

function* chunksOf(records: number): Generator<string, void> {
  for (let first = 0; first < records; first += CHUNK_RECORDS) {
    const lines = Array.from({ length: Math.min(CHUNK_RECORDS, records - first) }, (_, index) => {
      const id = first + index;
      const user = { id, email: `user${id}@example.com`, name: `User ${id}`, tags: ["new"] };
      return `${JSON.stringify({ ...user, credit: 12.5 })}\n`;
    });
    yield lines.join("");
  }
}

async function benchPuts(nodes: Nodes): Promise<PutCost> {
  const load = ["--keys", `${BENCH_KEYS}`, "--duration", `${BENCH_SECONDS}s`, "--warm-up", "0ms"];
  const done = await run(nodes, ["bench", "--operation", "put", "--in-flight", IN_FLIGHT, ...load]);
  const perSecond = done.output["operationsPerSecond"]!;
  // The command first stores each key once.
  return costOf(done, perSecond * BENCH_SECONDS + BENCH_KEYS, perSecond);
}

function costOf({ usage, nodesMs }: Run, puts: number, perSecond: number): PutCost {
  const perPut = (micros: number): number => Math.round((10 * micros) / puts) / 10;
  return {
    perSecond: Math.round(perSecond),
    clientMicros: perPut(usage.userCPUTime + usage.systemCPUTime),
    nodesMicros: perPut(1_000 * nodesMs),
    maxRssBytes: 1_024 * usage.maxRSS,
  };
}

async function run(nodes: Nodes, args: readonly string[]): Promise<Run> {
  const [cpuBefore, startedAt] = [await cpuMsOf(nodes), performance.now()];
  const command = [CLI, ...args, "--json", "--node", nodes.addresses.join()];
  const child = spawn(process.execPath, [...probe("exit-probe.js"), ...command], {
    stdio: ["ignore", "pipe", "inherit", "pipe"],
  });
  const [output, usage] = await Promise.all([
    json(child.stdout!) as Promise<Run["output"]>,
    json(child.stdio[3] as Readable) as Promise<Run["usage"]>,
    once(child, "exit"),
  ]);
  if (child.exitCode !== 0) throw new Error(`gramme ${args[0]}: ${JSON.stringify(output)}`);
  const seconds = (performance.now() - startedAt) / 1_000;
  return { output, usage, seconds, nodesMs: (await cpuMsOf(nodes)) - cpuBefore };
}

async function cpuMsOf({ processes }: Nodes): Promise<number> {
  const all = await Promise.all(processes.map((node) => node.ask<Usage>({ watchesTurns: false })));
  return all.reduce((sum, { cpuMs }) => sum + cpuMs, 0);
}

function probe(name: string): readonly string[] {
  return ["--import", new URL(name, import.meta.url).href];
}
