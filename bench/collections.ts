/**
 * Measures how the cost of Redis commands grows with the size of a collection, on three durable
 * nodes with a long request timeout and no hints. CPU time and bytes are summed over the nodes.
 *
 *     fill            adds the members through several connections; turns are not measured
 *     each command    runs on random members, first for its cost and then for the longest turn
 *     first access    one read after all nodes have restarted
 *     stale replica   a node misses a tenth of the members, and is read with R=3 and repaired
 *     bulk add        one command adds 5,000 members in one write, so its turn grows with them
 */
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { CLI, type Nodes, redisPortsOf, startNodes } from "./nodes.ts";
import { columns } from "./record.ts";
import type { Usage, UsageQuery } from "./usage-probe.ts";

export interface CollectionCell extends Usage {
  readonly step: string;
  readonly members: number;
}

type Command = readonly [name: string, ...args: (string | number)[]];

interface Workload {
  /** The command that adds members, and its arguments for one member. */
  readonly add: string;
  readonly member: (index: number) => readonly (string | number)[];
  /** The measured commands, without the key. The last one only reads. */
  readonly commands: readonly ((index: number) => Command)[];
}

const nameOf = (index: number): string => `member:${Math.imul(index, 0x9e3779b1) >>> 0}`;

const WORKLOADS: Readonly<Record<string, Workload>> = {
  hash: {
    add: "HSET",
    member: (index) => [nameOf(index), index],
    commands: [(index) => ["HSET", nameOf(index), index], (index) => ["HGET", nameOf(index)]],
  },
  set: {
    add: "SADD",
    member: (index) => [nameOf(index)],
    commands: [(index) => ["SADD", nameOf(index)], (index) => ["SISMEMBER", nameOf(index)]],
  },
  zset: {
    add: "ZADD",
    member: (index) => [index, nameOf(index)],
    commands: [
      (index) => ["ZADD", index + 1, nameOf(index)],
      (index) => ["ZINCRBY", 1, nameOf(index)],
      () => ["ZRANGE", 0, 9],
      (index) => ["ZRANK", nameOf(index)],
    ],
  },
  list: {
    add: "RPUSH",
    member: (index) => [nameOf(index)],
    commands: [(index) => ["LPUSH", nameOf(index)], () => ["RPOP"], (index) => ["LINDEX", index]],
  },
};

export const COLLECTION_TYPES: readonly string[] = Object.keys(WORKLOADS);

const FILL_BATCH = 256;
const BULK_MEMBERS = 5_000;
const FILL_CONNECTIONS = 6;
/** The commands take turns in short runs, so that pushes and pops keep a list near its size. */
const RUN_LENGTH = 50;
const RUNS = 6;
const REQUEST_TIMEOUT_MS = 20_000;
const RETRY_WITHIN_MS = 120_000;
const PROBE = new URL("./usage-probe.js", import.meta.url).href;

export async function benchCollections(
  type: string,
  sizes: readonly number[],
): Promise<readonly CollectionCell[]> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-collections-"));
  const cells: CollectionCell[] = [];
  try {
    for (const members of sizes) {
      // Without hints, a stale replica can catch up only through reads and anti-entropy.
      const args = ["--redis", "127.0.0.1:0", "--set", "hints.bytesMax=0"];
      args.push("--set", `request.timeoutMs=${REQUEST_TIMEOUT_MS}`);
      const nodes = await startNodes(join(dir, `${members}`), args, ["--import", PROBE]);
      const run = new CollectionRun(nodes, WORKLOADS[type]!, members);
      try {
        cells.push(...(await run.measure()));
      } finally {
        run.disconnect();
        await nodes.stop();
      }
    }
    return cells;
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}

/** The ratios compare each size with the first one. */
export function formatCollections(cells: readonly CollectionCell[]): string {
  const rows = [...new Set(cells.map(({ step }) => step))].flatMap((step) => {
    const sizes = cells.filter((cell) => cell.step === step);
    return sizes.map(({ members, cpuMs, writtenBytes, longestTurnMs }) => [
      step,
      `${members}`,
      cpuMs.toFixed(2),
      (cpuMs / sizes[0]!.cpuMs).toFixed(1),
      writtenBytes.toFixed(0),
      (writtenBytes / sizes[0]!.writtenBytes).toFixed(1),
      longestTurnMs === 0 ? "" : longestTurnMs.toFixed(0),
    ]);
  });
  const head = ["step", "members", "CPU ms", "ratio", "bytes", "ratio", "longest turn ms"];
  return columns([head, ...rows]);
}

class CollectionRun {
  readonly #nodes: Nodes;
  readonly #workload: Workload;
  readonly #members: number;
  #client: Redis | undefined = undefined;

  constructor(nodes: Nodes, workload: Workload, members: number) {
    this.#nodes = nodes;
    this.#workload = workload;
    this.#members = members;
  }

  async measure(): Promise<readonly CollectionCell[]> {
    const members = this.#members;
    await this.#connect();
    const fill = await this.#usageOf(false, () => this.#fill(0, members));
    const steps: (readonly [string, Usage])[] = [
      ["fill, per 1,000 members", scaled(fill, 1_000 / members)],
      ...(await this.#commands()),
      ["first access", await this.#firstAccess()],
      ["stale replica", await this.#staleReplica()],
      ["bulk add", await this.#usageOf(true, () => this.#send(this.#adding(-BULK_MEMBERS, 0)))],
    ];
    return steps.map(([step, usage]) => ({ step, members, ...usage }));
  }

  disconnect(): void {
    this.#client?.disconnect();
  }

  async #commands(): Promise<readonly (readonly [string, Usage])[]> {
    const { commands } = this.#workload;
    const runs = commands.map((): Usage[] => []);
    // The first half warms up the nodes and measures turns.
    for (let run = 0; run < 2 * RUNS; run++) {
      for (const [at, command] of commands.entries()) {
        const usage = await this.#usageOf(run < RUNS, async () => {
          for (let count = 0; count < RUN_LENGTH; count++) {
            await this.#send(command(Math.floor(Math.random() * this.#members)));
          }
        });
        runs[at]!.push(run < RUNS ? scaled(usage, 0) : usage);
      }
    }
    return commands.map((command, at) => {
      return [command(0)[0], scaled(totalOf(runs[at]!), 1 / (RUNS * RUN_LENGTH))];
    });
  }

  async #firstAccess(): Promise<Usage> {
    this.disconnect();
    await this.#nodes.stop();
    await Promise.all(this.#nodes.processes.map((node) => node.start()));
    await this.#connect();
    return this.#usageOf(true, () => this.#read());
  }

  async #staleReplica(): Promise<Usage> {
    const stale = this.#nodes.processes[2]!;
    await stale.stop();
    await this.#fill(this.#members, this.#members + Math.ceil(this.#members / 10));
    await stale.start();
    // Only an available database can read from all replicas.
    await this.#runCli("bucket", "set", "db0", "--mode", "overwrite");
    await this.#client!.call("GRAMME.OPTIONS", "r", "all");
    return this.#usageOf(true, async () => {
      await this.#read();
      await this.#runCli("repair", "--replica", stale.id);
    });
  }

  async #runCli(...args: readonly string[]): Promise<void> {
    await promisify(execFile)(process.execPath, [
      CLI,
      ...args,
      "--node",
      this.#nodes.addresses[0]!,
    ]);
  }

  async #connect(): Promise<void> {
    this.#client = new Redis(redisPortsOf(this.#nodes)[0]!);
    await this.#client.ping();
  }

  async #fill(from: number, to: number): Promise<void> {
    let next = from;
    const work = async (client: Redis): Promise<void> => {
      try {
        while (next < to) {
          const start = next;
          next = Math.min(start + FILL_BATCH, to);
          await this.#send(this.#adding(start, next), client);
        }
      } finally {
        client.disconnect();
      }
    };
    const clients = Array.from({ length: FILL_CONNECTIONS }, () => this.#client!.duplicate());
    await Promise.all(clients.map(work));
  }

  #adding(from: number, to: number): Command {
    const { add, member } = this.#workload;
    return [add, ...Array.from({ length: to - from }, (_, at) => member(from + at)).flat()];
  }

  #read(): Promise<void> {
    return this.#send(this.#workload.commands.at(-1)!(0));
  }

  /** Reports and retries the failures that a loaded machine can cause. */
  async #send([name, ...args]: Command, client: Redis = this.#client!): Promise<void> {
    const endsAt = performance.now() + RETRY_WITHIN_MS;
    for (;;) {
      try {
        await client.call(name, "collection", ...args);
        return;
      } catch (error) {
        const isTransient = /OVERLOADED|QUORUM_NOT_MET/.test(String(error));
        if (!isTransient || performance.now() > endsAt) throw error;
        console.error(`retrying ${name}: ${String(error)}`);
      }
    }
  }

  async #usageOf(watchesTurns: boolean, run: () => Promise<void>): Promise<Usage> {
    const ask = async (query: UsageQuery): Promise<Usage> =>
      totalOf(await Promise.all(this.#nodes.processes.map((node) => node.ask<Usage>(query))));
    const before = await ask({ watchesTurns });
    await run();
    const after = await ask({ watchesTurns: false });
    return totalOf([after, { ...scaled(before, -1), longestTurnMs: 0 }]);
  }
}

function totalOf(usages: readonly Usage[]): Usage {
  return usages.reduce((one, other) => ({
    cpuMs: one.cpuMs + other.cpuMs,
    writtenBytes: one.writtenBytes + other.writtenBytes,
    longestTurnMs: Math.max(one.longestTurnMs, other.longestTurnMs),
  }));
}

function scaled({ cpuMs, writtenBytes, longestTurnMs }: Usage, factor: number): Usage {
  return { cpuMs: cpuMs * factor, writtenBytes: writtenBytes * factor, longestTurnMs };
}
