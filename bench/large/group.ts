/**
 * The benchmark `group`: one node with default settings holds tuple keys in one group. It is
 * killed, started, backed up, and restored into a new node. Every value is checked on both nodes.
 *
 * The benchmark `growth`: three nodes hold such a group under load. Its leader is killed, nodes are
 * added, and the group is sharded. Every value is then checked, including those of the load.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Store, text } from "#src/client/index.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { parseLogLine } from "#src/server/runtime/node-log.ts";
import { RunningProcess } from "../../test/support/clusters/cli.ts";
import { startCluster } from "../../test/support/clusters/process-cluster.ts";
import { at, freePorts } from "../../test/support/ports.ts";
import { procMiB } from "../../test/support/process-memory.ts";
import { duration, table } from "../report.ts";
import { GROUP_KEYS, inParallel, randomBelow, tupleKey } from "./data-set.ts";

const BATCH_KEYS = 250;
const CALLERS = 8;
const OPTIONS = { timeoutMs: 30_000 };
const SAMPLE_MS = 100;
const CALLS_PER_SECOND = 300;
const DOWN_MS = 20_000;
const HEAD = ["Step", "Time", "Peak of the node", "Peak of the command", "Longest gap in progress"];

/** One row of the table. The peaks are of resident memory. */
class Step {
  readonly #name: string;
  readonly #startedAt: number = performance.now();
  #reportedAt: number = this.#startedAt;
  #reported = "";
  #gapMs: number | undefined = undefined;
  commandMiB: number | undefined = undefined;

  constructor(name: string, node?: RunningProcess) {
    this.#name = name;
    // This resets the peak.
    if (node !== undefined) writeFileSync(`/proc/${node.process.pid}/clear_refs`, "5");
  }

  /** A line is no progress if it differs from the one before only in its estimate. */
  onProgress(line: string): void {
    const counts = line.replace(/, [^,]* left/, "");
    if (counts === this.#reported) return;
    const now = performance.now();
    this.#gapMs = Math.max(this.#gapMs ?? 0, now - this.#reportedAt);
    [this.#reported, this.#reportedAt] = [counts, now];
  }

  end(node?: RunningProcess): readonly string[] {
    const mib = (value: number | undefined): string => (value ? `${Math.round(value)} MiB` : "");
    const row = [
      this.#name,
      duration(performance.now() - this.#startedAt),
      mib(node && peakMiB(node)),
      mib(this.commandMiB),
      this.#gapMs === undefined ? "" : duration(this.#gapMs),
    ];
    console.error(row.join(" | "));
    return row;
  }
}

export async function benchGroup(keys: number, dir: string): Promise<string> {
  const address = at((await freePorts(1))[0]!);
  const backup = join(dir, "backup");
  const rows: (readonly string[])[] = [];
  let node: RunningProcess | undefined;
  const kill = (): void => node?.kill("SIGKILL");
  const start = async (name: string, step?: Step): Promise<void> => {
    await node?.stop("SIGKILL");
    node = RunningProcess.watch(["start", "--listen", address, "--data-dir", join(dir, name)]);
    await untilReady(node, step);
  };
  const measure = async (name: string, run: (step: Step) => Promise<void>): Promise<void> => {
    const step = new Step(name, node);
    await run(step);
    rows.push(step.end(node));
  };
  process.on("exit", kill);
  try {
    await start("source");
    await measure(`Load of ${keys.toLocaleString("en-US")} keys`, () => load(address, keys));
    await measure("Start after `kill -9`", (step) => start("source", step));
    await measure("Check of every value", () => check(address, keys));
    await measure("Backup", (step) => runCommand(step, ["backup", backup, "--node", address]));
    await measure("Verification", (step) => runCommand(step, ["verify", backup]));
    await start("target");
    await measure("Restore", (step) => runCommand(step, ["restore", backup, "--node", address]));
    await measure("Check of every restored value", () => check(address, keys));
  } finally {
    await node?.stop("SIGKILL");
    process.off("exit", kill);
  }
  return table(HEAD, rows, 1);
}

export async function benchGrowth(keys: number): Promise<string> {
  await using cluster = await startCluster({ count: 6, initialMembers: 3 });
  const [address] = cluster.addresses as [string];
  await load(address, keys);
  await using store = await connect(cluster.addresses.slice(0, 3));
  const traffic = new Traffic(store, keys);
  const rows: (readonly string[])[] = [];
  const measure = async (name: string, run: (step: Step) => Promise<unknown>): Promise<void> => {
    const step = new Step(name);
    const calls = await traffic.during(() => run(step));
    const [, time, , , gap] = step.end();
    rows.push([name, time!, gap!, ...calls]);
  };
  const client = await RemoteClient.connect([address]);
  const leader = Number(client.layout().ownersOf(keyOf("bench", "any"))[0]!.slice(1));
  await client.close();
  const added = cluster.indices.slice(3);
  const flags = added.flatMap((index) => ["--add", `n${index}=${cluster.addresses[index]!}`]);
  await measure("No fault", () => sleep(DOWN_MS));
  await measure("The leader is killed, and stays down", async () => {
    await cluster.kill(leader);
    await sleep(DOWN_MS);
  });
  await measure("It starts again", (step) => untilReady(cluster.launch(leader), step));
  await measure("Three nodes are added", (step) => {
    for (const index of added) cluster.launch(index);
    return runCommand(step, ["layout", "apply", ...flags, "--node", address]);
  });
  await measure("The group is sharded", (step) => {
    return runCommand(step, ["group", "shard", "main", "--node", address]);
  });
  await measure("The old rows are erased", () => sleep(DOWN_MS));
  await check(address, keys);
  await traffic.check();
  const head = [`${keys.toLocaleString("en-US")} keys`, "Time", "Longest gap in progress"];
  return table([...head, "Calls", "Failed", "Slowest"], rows, 1);
}

/** Gets of the loaded keys and puts of new ones, at a fixed rate and with default options. */
class Traffic {
  readonly #bucket: ReturnType<typeof bucketOf>;
  readonly #keys: number;
  readonly #stored: number[] = [];
  #count = 0;

  constructor(store: Store, keys: number) {
    this.#bucket = bucketOf(store);
    this.#keys = keys;
  }

  /** Returns the number of calls, that of the failed ones, and the time of the slowest one. */
  async during(run: () => Promise<unknown>): Promise<readonly string[]> {
    const calls: Promise<void>[] = [];
    const startedAt = performance.now();
    let [failed, slowestMs] = [0, 0];
    const timer = setInterval(() => {
      while (calls.length < ((performance.now() - startedAt) * CALLS_PER_SECOND) / 1_000) {
        const sentAt = performance.now();
        const call = this.#call(this.#count++).catch((error: unknown) => {
          if (error instanceof assert.AssertionError) throw error;
          if (failed++ < 5) console.error(String(error));
        });
        calls.push(
          call.finally(() => (slowestMs = Math.max(slowestMs, performance.now() - sentAt))),
        );
      }
    }, 5);
    await run().finally(() => clearInterval(timer));
    await Promise.all(calls);
    return [calls.length.toLocaleString("en-US"), `${failed}`, duration(slowestMs)];
  }

  async check(): Promise<void> {
    await inParallel(this.#stored.length, 64, async (index) => {
      const number = this.#stored[index]!;
      assert.equal(await this.#bucket.get([`new${number}`, 0]), valueOf(number));
    });
  }

  async #call(number: number): Promise<void> {
    if (number % 2 === 0) {
      const index = randomBelow(this.#keys);
      return assert.equal(await this.#bucket.get(tupleKey(index)), valueOf(index));
    }
    await this.#bucket.put([`new${number}`, 0], valueOf(number));
    this.#stored.push(number);
  }
}

function bucketOf(store: Store) {
  return store.group("main").bucket("bench", text);
}

function valueOf(index: number): string {
  return `value ${index} ${Math.imul(index, 0x9e3779b1) >>> 0}`.padEnd(40, ".");
}

async function load(address: string, keys: number): Promise<void> {
  await using store = await connect([address]);
  const bucket = bucketOf(store);
  await inParallel(Math.ceil(keys / BATCH_KEYS), CALLERS, (batch) => {
    const first = batch * BATCH_KEYS;
    const items = Array.from({ length: Math.min(BATCH_KEYS, keys - first) }, (_, offset) => {
      const index = first + offset;
      return { type: "put", key: tupleKey(index), value: valueOf(index) } as const;
    });
    return bucket.atomicBatch(items, OPTIONS);
  });
}

async function check(address: string, keys: number): Promise<void> {
  await using store = await connect([address]);
  const bucket = bucketOf(store);
  await inParallel(Math.ceil(keys / GROUP_KEYS), CALLERS, async (part) => {
    let index = part * GROUP_KEYS;
    const prefix = [tupleKey(index)[0]];
    for await (const { key, value } of bucket.range({ prefix, ...OPTIONS })) {
      assert.deepEqual([key, value], [tupleKey(index), valueOf(index)]);
      index++;
    }
    assert.equal(index, Math.min(keys, (part + 1) * GROUP_KEYS), `keys of ${prefix[0]} are lost`);
  });
}

/** Unlike `RunningProcess.start`, this has no time limit. */
function untilReady(node: RunningProcess, step: Step | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    const lines = createInterface({ input: node.process.stderr! }).on("line", (line) => {
      const entry = parseLogLine(line);
      step?.onProgress(entry?.message ?? line);
      if (entry?.kind !== "ready") return;
      lines.removeAllListeners("line");
      resolve();
    });
    node.process.once("exit", () => reject(new Error(`the node has ended: ${node.stderr}`)));
  });
}

async function runCommand(step: Step, args: readonly string[]): Promise<void> {
  const command = RunningProcess.watch(args);
  for (const input of [command.process.stdout!, command.process.stderr!]) {
    createInterface({ input }).on("line", (line) => step.onProgress(line));
  }
  const timer = setInterval(
    () => (step.commandMiB = peakMiB(command) ?? step.commandMiB),
    SAMPLE_MS,
  );
  const [code] = (await once(command.process, "close")) as [number | null];
  clearInterval(timer);
  assert.equal(code, 0, `gramme ${args[0]}: ${command.stderr}`);
}

/** Returns undefined if the process has just ended. */
function peakMiB({ process }: RunningProcess): number | undefined {
  try {
    return procMiB(process.pid!, "status", "VmHWM") || undefined;
  } catch {
    return undefined;
  }
}
