/** Kills or pauses the leader of each store during writes. Each trial gets a new cluster. */
import { setTimeout as sleep } from "node:timers/promises";
import { CASES, type Contender, withDataDirectory } from "./comparison.ts";
import { keyOf, preload, runRound, STALLED_AFTER_MS } from "./load.ts";
import { versionOf } from "./processes.ts";
import {
  machineAndVersions,
  duration,
  measuredOf,
  replaceResults,
  table,
  today,
} from "../report.ts";
import { type Store, within } from "./store.ts";

export interface FailoverResult {
  readonly title: string;
  readonly name: string;
  readonly version: string | undefined;
  /** The medians for each signal, or none if the store is not installed. */
  readonly trials: readonly FailoverTrial[];
}

interface FailoverTrial {
  /** The longest time that any writer waited between two acknowledgements. */
  gapMs: number;
  /** The calls that returned an error or timed out. */
  failedCalls: number;
}

const SIGNALS = ["SIGKILL", "SIGSTOP"] as const;
const KEYS = 1_000;
/** Not a multiple of the node count, so that adding it to a caller selects another node. */
const WRITERS = 16;
/** Only Gramme gets a warm-up, in which Node.js compiles its code. */
const WARM_UP_SECONDS = 3;
const ATTEMPT_TIMEOUT_MS = 250;
const RETRY_MS = 5;
const BEFORE_FAULT_MS = 500;
const AFTER_FAULT_MS_MIN = 2_000;

export async function benchFailover(rounds: number): Promise<readonly FailoverResult[]> {
  const results: FailoverResult[] = [];
  for (const { title, contenders } of Object.values(CASES)) {
    for (const contender of contenders) {
      const { name, program } = contender;
      const version = program && versionOf(program);
      const trials: FailoverTrial[] = [];
      results.push({ title, name, version, trials });
      if (program !== undefined && version === undefined) continue;
      for (const signal of SIGNALS) {
        const all: FailoverTrial[] = [];
        while (all.length < rounds) all.push(await runOnNewCluster(contender, signal));
        const gaps = all.map(({ gapMs }) => gapMs);
        console.error(`${title}: ${name}, ${signal}: ${gaps.map(duration).join(", ")}`);
        trials.push({
          gapMs: measuredOf(gaps).median,
          failedCalls: measuredOf(all.map(({ failedCalls }) => failedCalls)).median,
        });
      }
    }
  }
  return results;
}

function runOnNewCluster(
  { program, start }: Contender,
  signal: NodeJS.Signals,
): Promise<FailoverTrial> {
  return withDataDirectory(async (dir) => {
    const store = await start(dir);
    try {
      await preload(store, KEYS);
      if (program === undefined) {
        await runRound(store, { operation: "put", callers: WRITERS }, KEYS, WARM_UP_SECONDS);
      }
      return await runTrial(store, signal);
    } finally {
      await store.stop();
    }
  });
}

/** After an error or a timeout, a writer continues through another node. */
async function runTrial(store: Store, signal: NodeJS.Signals): Promise<FailoverTrial> {
  await store.enableFailover?.();
  const leader = store.pids[await store.leader()]!;
  const trial = { gapMs: 0, failedCalls: 0 };
  let faultAt = Infinity;
  const write = async (_: unknown, firstCaller: number): Promise<void> => {
    let caller = firstCaller;
    let client = await store.client(caller);
    for (let ackedAt = performance.now(); ackedAt < faultAt + AFTER_FAULT_MS_MIN;) {
      try {
        await within(ATTEMPT_TIMEOUT_MS, client.put(keyOf(Math.floor(Math.random() * KEYS))));
      } catch (error) {
        if (performance.now() > ackedAt + STALLED_AFTER_MS) throw error;
        if (performance.now() > faultAt) trial.failedCalls++;
        await sleep(RETRY_MS);
        caller += WRITERS;
        client = await store.client(caller);
        continue;
      }
      const now = performance.now();
      if (now > faultAt) trial.gapMs = Math.max(trial.gapMs, now - ackedAt);
      ackedAt = now;
    }
  };
  const inject = async (): Promise<void> => {
    await sleep(BEFORE_FAULT_MS);
    faultAt = performance.now();
    process.kill(leader, signal);
  };
  await Promise.all([...Array.from({ length: WRITERS }, write), inject()]);
  return trial;
}

export function formatFailover(results: readonly FailoverResult[]): string {
  const measured = results.filter(({ trials }) => trials.length > 0);
  const rows = measured.map(({ title, name, trials }, index) => [
    title === measured[index - 1]?.title ? "" : title,
    name,
    ...trials.flatMap(({ gapMs, failedCalls }) => [
      duration(gapMs),
      failedCalls.toLocaleString("en-US"),
    ]),
  ]);
  const head = [
    "Case",
    "Store",
    "Gap after `kill -9`",
    "Failed calls",
    "Gap after a pause",
    "Failed in the pause",
  ];
  const missing = results
    .filter(({ trials }) => trials.length === 0)
    .map(({ name }) => `${name} was not measured, because it is not installed.`);
  return [table(head, rows), ...missing].join("\n\n");
}

export function publishFailover(results: readonly FailoverResult[], rounds: number): void {
  const versions = machineAndVersions(results);
  const conditions = `Measured on ${today()}, as the median of ${rounds} trials.\n${versions}`;
  replaceResults("failover", [formatFailover(results), conditions]);
}
