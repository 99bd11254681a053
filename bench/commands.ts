/**
 * Measures the server CPU time of Redis commands on three in-memory nodes, and on a Redis primary
 * with two replicas. The method is in docs/reference/benchmarks.md.
 *
 *     fill       writes the keys that the chosen commands use
 *     warm up    runs one batch of each command, so that Node.js compiles its code
 *     rounds     each round runs every command on every store
 *     profile    on request, runs one more batch of each command under the profiler
 */
import { createHash } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { startGrammeRedis } from "./stores/gramme.ts";
import { cpuMicroseconds, versionOf } from "./stores/processes.ts";
import { startRedis } from "./stores/redis.ts";
import {
  conditions,
  replaceResults,
  rounded,
  table,
  type Measured,
  measuredOf,
  type RoundPlan,
} from "./report.ts";
import type { Command, RedisStore } from "./stores/resp-client.ts";
import { NODE_COUNT, VALUE, within } from "./stores/store.ts";

export interface CommandsPlan extends RoundPlan {
  /** Names from `COMMAND_NAMES`. The `SET` or `GET` that their ratios need is added. */
  readonly commands: readonly string[];
  readonly includesRedis: boolean;
  /** Another built checkout, which is measured in the same rounds. */
  readonly baseline: string | undefined;
  /** The directory for CPU profiles of the nodes of this checkout. */
  readonly profileDir: string | undefined;
}

export interface CommandsResult {
  readonly name: string;
  /** Undefined for Gramme. */
  readonly version: string | undefined;
  /** CPU time per operation, summed over the servers, by the name of the command. */
  readonly microseconds: Readonly<Record<string, Measured>>;
}

interface KeySet {
  readonly prefix: string;
  readonly isCollection: boolean;
  readonly create: (key: string) => Command;
}

interface Step {
  /** A step without a name only restores keys, and is not counted. */
  readonly name?: string;
  readonly title?: string;
  /** The commands of one operation. `serial` is different for each operation on a store. */
  readonly commands: (key: string, serial: number) => readonly Command[];
  /** Matches the replies only if the operation found the data that it is meant to find. */
  readonly replies: RegExp;
}

interface Workload {
  readonly keys: KeySet;
  readonly isWrite: boolean;
  /** A second step undoes the first one, on the same keys. */
  readonly steps: readonly Step[];
  /** Without this, keys are chosen at random and can repeat within a batch. */
  readonly needsDistinctKeys?: boolean;
  /** The number of operations that a connection sends together. The default is 1. */
  readonly pipeline?: number;
}

const BASELINE = "Baseline";
const CONNECTIONS = 64;
const MEMBERS = 100;
const PIPELINE = 16;
/** With the default of 1,000 lists, a batch of pushes adds about ten elements to each. */
const BATCH_OPERATIONS_MAX = 10_000;
/** Nodes that have just started are slow, and a deeper pipeline would make requests time out. */
const FILL_PIPELINE = 2;
/** Work that a store defers for this long counts toward the command that caused it. */
const SETTLE_MS = 50;
const STALLED_AFTER_MS = 300_000;
const SCRIPT = "return redis.call('INCR', KEYS[1])";
const SCRIPT_SHA = createHash("sha1").update(SCRIPT).digest("hex");

const memberOf = (serial: number): string => `member:${serial % MEMBERS}`;
const valueOf = (serial: number): string => `value:${1e9 + serial}`;
const members = (args: (index: number) => readonly string[]): string[] =>
  Array.from({ length: MEMBERS }, (_, index) => args(index)).flat();

const STRINGS: KeySet = {
  prefix: "string",
  isCollection: false,
  create: (key) => ["SET", key, VALUE],
};
/** `EXPIRE` has its own keys, so that `SET` and `GET` do not meet a TTL. */
const EXPIRING: KeySet = { ...STRINGS, prefix: "expiring" };
const COUNTERS: KeySet = { prefix: "counter", isCollection: false, create: (key) => ["INCR", key] };
const HASHES = collections("HSET", (index) => [memberOf(index), valueOf(index)]);
const SETS = collections("SADD", (index) => [memberOf(index)]);
const SORTED_SETS = collections("ZADD", (index) => [`${index}`, memberOf(index)]);
const LISTS = collections("RPUSH", (index) => [valueOf(index)]);

const OK = /^\+OK/;
const ZERO = /^:0\r/;
const ONE = /^:1\r/;
const ABOVE_ONE = /^:([2-9]|\d\d)/;
const BULK = /^\$\d/;

const WORKLOADS: readonly Workload[] = [
  writes(
    STRINGS,
    single("SET", OK, () => [VALUE]),
  ),
  {
    ...writes(STRINGS, {
      ...single("SET", OK, () => [VALUE]),
      name: "PIPELINE",
      title: `\`SET\` in pipelines of ${PIPELINE}`,
    }),
    pipeline: PIPELINE,
  },
  writes(COUNTERS, single("INCR", ABOVE_ONE)),
  {
    ...writes(STRINGS, single("DEL", ONE), {
      commands: (key) => [STRINGS.create(key)],
      replies: OK,
    }),
    needsDistinctKeys: true,
  },
  writes(
    EXPIRING,
    single("EXPIRE", ONE, () => ["3600"]),
  ),
  writes(
    HASHES,
    single("HSET", ZERO, (serial) => [memberOf(serial), valueOf(serial)]),
  ),
  writes(
    SETS,
    single("SADD", ZERO, (serial) => [memberOf(serial)]),
  ),
  writes(
    SORTED_SETS,
    single("ZADD", ZERO, (serial) => [`${scatter(serial)}`, memberOf(serial)]),
  ),
  writes(
    LISTS,
    single("LPUSH", /^:\d{3}/, (serial) => [valueOf(serial)]),
    single("RPOP", BULK),
  ),
  writes(COUNTERS, {
    name: "EVALSHA",
    title: "Script with one `INCR`",
    commands: (key) => [["EVALSHA", SCRIPT_SHA, "1", key]],
    replies: ABOVE_ONE,
  }),
  writes(COUNTERS, {
    name: "MULTI",
    title: "`MULTI INCR EXPIRE`",
    commands: (key) => [["MULTI"], ["INCR", key], ["EXPIRE", key, "3600"], ["EXEC"]],
    replies: /\*2\r\n:\d+\r\n:1\r/,
  }),
  reads(STRINGS, single("GET", BULK)),
  reads(
    HASHES,
    single("HGET", BULK, (serial) => [memberOf(serial)]),
  ),
  reads(
    SETS,
    single("SISMEMBER", ONE, (serial) => [memberOf(serial)]),
  ),
  reads(SORTED_SETS, {
    ...single("ZRANGE", /^\*20\r/, () => ["0", "19"]),
    title: "`ZRANGE` of 20",
  }),
];

export const COMMAND_NAMES: readonly string[] = WORKLOADS.flatMap(({ steps }) =>
  steps.flatMap(({ name }) => name ?? []),
);

export async function benchCommands(plan: CommandsPlan): Promise<readonly CommandsResult[]> {
  const { baseline, profileDir } = plan;
  const workloads = workloadsOf(plan.commands);
  const dir = mkdtempSync(join(tmpdir(), "gramme-commands-"));
  const runs: StoreRun[] = [];
  try {
    const gramme = await startGrammeRedis({ profileDir });
    runs.push(new StoreRun("Gramme", gramme, plan.keys));
    if (baseline !== undefined) {
      runs.push(new StoreRun(BASELINE, await startGrammeRedis({ checkout: baseline }), plan.keys));
    }
    if (plan.includesRedis) {
      const version = versionOf("redis-server");
      if (version === undefined) {
        console.error("Redis was not measured, because `redis-server` is not installed.");
      } else {
        runs.push(new StoreRun("Redis, WAIT 1", await startRedis(dir, false), plan.keys, version));
      }
    }
    for (const run of runs) {
      console.error(`commands: filling and warming up ${run.name}`);
      await run.prepare(workloads);
    }
    for (let round = 0; round < plan.rounds; round++) {
      console.error(`commands: round ${round + 1} of ${plan.rounds}`);
      for (const workload of workloads) {
        for (const run of round % 2 === 0 ? runs : runs.toReversed()) {
          await run.measure(workload, plan.seconds);
        }
      }
    }
    if (profileDir !== undefined) {
      for (const workload of workloads) await runs[0]!.batch(workload, Infinity, gramme.profile);
    }
    return runs.map((run) => run.result());
  } finally {
    await Promise.all(runs.map(({ store }) => store.stop()));
    rmSync(dir, { recursive: true });
  }
}

export function formatCommands(results: readonly CommandsResult[]): string {
  const baseline = results.find(({ name }) => name === BASELINE);
  const rows = WORKLOADS.flatMap((workload) =>
    workload.steps.flatMap(({ name, title }) => {
      if (name === undefined || !(name in results[0]!.microseconds)) return [];
      const reference = referenceOf(workload);
      const cells = results.flatMap(({ microseconds }) => {
        const { median } = microseconds[name]!;
        const ratio = median / microseconds[reference]!.median;
        return [`${rounded(median)} µs`, `${ratio.toFixed(2)} × \`${reference}\``];
      });
      if (baseline !== undefined) {
        const { median } = results[0]!.microseconds[name]!;
        cells.push((median / baseline.microseconds[name]!.median).toFixed(2));
      }
      return [[title ?? `\`${name}\``, ...cells]];
    }),
  );
  const titles = ["Command", ...results.flatMap(({ name }) => [name, "Ratio"])];
  return table(baseline === undefined ? titles : [...titles, "Gramme ÷ baseline"], rows, 1);
}

export function publishCommands(results: readonly CommandsResult[], plan: CommandsPlan): void {
  replaceResults("commands", [formatCommands(results), conditions(plan, results)]);
}

/** Runs the operations of one step, and may observe the servers meanwhile. */
type Observer = (name: string, run: () => Promise<void>) => Promise<void>;

/** The load on one store, and its measurements. */
class StoreRun {
  readonly name: string;
  readonly store: RedisStore;
  readonly #keys: number;
  readonly #version: string | undefined;
  /** The CPU time per operation of each round, by the name of the command. */
  readonly #rounds: Map<string, number[]> = new Map();
  #serial = 0;

  constructor(name: string, store: RedisStore, keys: number, version?: string) {
    this.name = name;
    this.store = store;
    this.#keys = keys;
    this.#version = version;
  }

  async prepare(workloads: readonly Workload[]): Promise<void> {
    for (let caller = 0; caller < NODE_COUNT; caller++) {
      await (await this.store.client(caller)).command("SCRIPT", "LOAD", SCRIPT);
    }
    for (const keys of new Set(workloads.map((workload) => workload.keys))) await this.#fill(keys);
    for (const workload of workloads) await this.batch(workload, Infinity, (_, run) => run());
  }

  /** Measures one round, in which the first step of the workload runs for `seconds`. */
  async measure(workload: Workload, seconds: number): Promise<void> {
    const cpuUs = new Map<string, number>();
    const countCpu: Observer = async (name, run) => {
      const before = cpuMicroseconds(this.store.pids);
      await run();
      cpuUs.set(name, (cpuUs.get(name) ?? 0) + cpuMicroseconds(this.store.pids) - before);
    };
    const first = this.#serial;
    for (let leftMs = seconds * 1_000; leftMs > 0;) {
      leftMs -= await this.batch(workload, leftMs, countCpu);
    }
    for (const [name, total] of cpuUs) {
      this.#rounds.set(name, [...(this.#rounds.get(name) ?? []), total / (this.#serial - first)]);
    }
  }

  /**
   * Runs the first step until the batch is full or `limitMs` has passed, and then repeats the same
   * operations with the next step. Returns the duration of the first step.
   */
  async batch(workload: Workload, limitMs: number, observe: Observer): Promise<number> {
    const keyCount = this.#sizeOf(workload.keys);
    const first = this.#serial;
    let count = Math.min(BATCH_OPERATIONS_MAX, workload.needsDistinctKeys ? keyCount : Infinity);
    let firstStepMs: number | undefined;
    for (const { name, commands, replies } of workload.steps) {
      const run = async (): Promise<void> => {
        const startedAt = performance.now();
        const endAt = firstStepMs === undefined ? startedAt + limitMs : Infinity;
        const operationOf = (serial: number): readonly Command[] => {
          const at = (workload.needsDistinctKeys ? serial : scatter(serial)) % keyCount;
          return commands(keyOf(workload.keys, at), serial);
        };
        const { isWrite, pipeline: length = 1 } = workload;
        const sent = await this.#send(count / length, endAt, isWrite, replies, (index) =>
          Array.from({ length }, (_, at) => operationOf(first + index * length + at)).flat(),
        );
        count = sent * length;
        firstStepMs ??= performance.now() - startedAt;
        await sleep(SETTLE_MS);
      };
      await (name === undefined ? run() : observe(name, run));
    }
    this.#serial += count;
    return firstStepMs!;
  }

  result(): CommandsResult {
    const entries = [...this.#rounds].map(([name, values]) => [name, measuredOf(values)] as const);
    return { name: this.name, version: this.#version, microseconds: Object.fromEntries(entries) };
  }

  async #fill(keys: KeySet): Promise<void> {
    const size = this.#sizeOf(keys);
    const pipeline = keys.isCollection ? 1 : FILL_PIPELINE;
    await this.#send(Math.ceil(size / pipeline), Infinity, true, /^[+:]/, (index) => {
      const length = Math.min(pipeline, size - index * pipeline);
      return Array.from({ length }, (_, at) => keys.create(keyOf(keys, index * pipeline + at)));
    });
  }

  /** Sends up to `count` requests, one at a time on each connection. Returns how many it sent. */
  async #send(
    count: number,
    endAt: number,
    isWrite: boolean,
    expected: RegExp,
    requestOf: (index: number) => readonly Command[],
  ): Promise<number> {
    let sent = 0;
    const drive = async (_: unknown, caller: number): Promise<void> => {
      const client = await this.store.client(caller);
      while (sent < count) {
        const request = requestOf(sent++);
        const problem = await client.commands(request, isWrite).then(
          (replies) => (expected.test(replies) ? undefined : `the reply was ${replies}`),
          (error: Error) => error.message,
        );
        if (problem !== undefined) {
          const names = request.map((command) => command.slice(0, 2).join(" ")).join(", ");
          throw new Error(`${names} failed on ${this.name}: ${problem}`);
        }
        if (performance.now() > endAt) return;
      }
    };
    await within(STALLED_AFTER_MS, Promise.all(Array.from({ length: CONNECTIONS }, drive)));
    return sent;
  }

  #sizeOf({ isCollection }: KeySet): number {
    return isCollection ? Math.ceil(this.#keys / MEMBERS) : this.#keys;
  }
}

function workloadsOf(names: readonly string[]): readonly Workload[] {
  const having = (wanted: readonly string[]): Workload[] =>
    WORKLOADS.filter(({ steps }) => steps.some(({ name }) => name && wanted.includes(name)));
  return having([...names, ...having(names).map(referenceOf)]);
}

function referenceOf({ isWrite }: Workload): string {
  return isWrite ? "SET" : "GET";
}

function collections(add: string, args: (index: number) => readonly string[]): KeySet {
  return { prefix: add, isCollection: true, create: (key) => [add, key, ...members(args)] };
}

function writes(keys: KeySet, ...steps: Step[]): Workload {
  return { keys, isWrite: true, steps };
}

function reads(keys: KeySet, step: Step): Workload {
  return { keys, isWrite: false, steps: [step] };
}

/** A step of one command, whose first argument is the key. */
function single(name: string, replies: RegExp, args?: (serial: number) => string[]): Step {
  return { name, replies, commands: (key, serial) => [[name, key, ...(args?.(serial) ?? [])]] };
}

function keyOf({ prefix }: KeySet, index: number): string {
  return `${prefix}:${index}`;
}

/** Hashes a serial number, so that both steps of a batch choose the same random keys. */
function scatter(serial: number): number {
  const mixed = Math.imul(serial ^ (serial >>> 16), 0x85ebca6b);
  const again = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return (again ^ (again >>> 16)) >>> 0;
}
