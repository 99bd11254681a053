/**
 * Compares the embedded store with `node:sqlite` and lmdb-js at equal durability. Each store has a
 * process of its own, and they take turns.
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { conditions, measuredOf, rate, replaceResults, type RoundPlan, table } from "../report.ts";
import { type Contender, CONTENDERS } from "./contenders.ts";
import { OPERATIONS } from "./operations.ts";
import type { Round, RoundResult, ChildOptions } from "./child.ts";

export interface EmbeddedPlan extends RoundPlan {
  readonly operations: readonly string[];
  /** Another built checkout to measure. */
  readonly baseline: string | undefined;
  /** Receives a CPU profile of each operation of Gramme, from a round that is not counted. */
  readonly profileDir: string | undefined;
}

export interface EmbeddedResult {
  readonly name: string;
  /** The microseconds per operation in each round, by operation. */
  readonly rounds: Map<string, number[]>;
  rssBytes: number;
}

const WARM_UP_SECONDS = 2;

export async function benchEmbedded(plan: EmbeddedPlan, dir: string): Promise<EmbeddedResult[]> {
  const { baseline, profileDir, keys, seconds } = plan;
  const stores = [
    ...(Object.keys(CONTENDERS) as Contender[]).map((name) => [name, name, "."] as const),
    ...(baseline === undefined ? [] : [["Baseline", "Gramme", baseline] as const]),
  ];
  const runs: (EmbeddedResult & { readonly child: ChildProcess })[] = [];
  try {
    for (const [name, contender, checkout] of stores) {
      const options: ChildOptions = { contender, checkout, keys, dir: join(dir, name) };
      const child = fork(new URL("child.js", import.meta.url), [JSON.stringify(options)], {
        execArgv: ["--disable-warning=ExperimentalWarning"],
      });
      runs.push({ name, child, rounds: new Map(), rssBytes: 0 });
      await messageOf(child);
    }
    for (const operation of plan.operations) {
      for (const { child } of runs) await run(child, { operation, seconds: WARM_UP_SECONDS });
      for (let round = 0; round < plan.rounds; round++) {
        for (const each of round % 2 === 0 ? runs : runs.toReversed()) {
          const { count, elapsedMs, rssBytes } = await run(each.child, { operation, seconds });
          const earlier = each.rounds.get(operation) ?? [];
          each.rounds.set(operation, [...earlier, (elapsedMs * 1_000) / count]);
          each.rssBytes = rssBytes;
        }
      }
      if (profileDir === undefined) continue;
      mkdirSync(profileDir, { recursive: true });
      const profile = join(profileDir, `${operation}.cpuprofile`);
      const { count } = await run(runs[0]!.child, { operation, seconds: 3, profile });
      console.error(`${profile} covers ${count} operations`);
    }
    return runs;
  } finally {
    for (const { child } of runs.filter((each) => each.child.connected)) {
      child.disconnect();
      await once(child, "exit");
    }
  }
}

function run(child: ChildProcess, round: Round): Promise<RoundResult> {
  child.send(round);
  return messageOf(child) as Promise<RoundResult>;
}

function messageOf(child: ChildProcess): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const onExit = (): void => reject(new Error("the process of a store has failed"));
    child.once("exit", onExit).once("message", (message) => {
      child.off("exit", onExit);
      resolve(message);
    });
  });
}

/** The last column is the median of the ratios within each round. */
export function formatEmbedded(results: readonly EmbeddedResult[]): string {
  const [gramme, sqlite] = results as [EmbeddedResult, EmbeddedResult];
  const rows = [...gramme.rounds].map(([operation, own]) => {
    const ratios = own.map((time, round) => time / sqlite.rounds.get(operation)![round]!);
    return [
      OPERATIONS[operation]!.title,
      ...results.map(({ rounds }) => rate(measuredOf(rounds.get(operation)!).median)),
      measuredOf(ratios).median.toFixed(2),
    ];
  });
  const memory = results.map(({ rssBytes }) => rate(rssBytes / 2 ** 20));
  return table(
    ["Operation, in µs", ...results.map(({ name }) => name), "Gramme ÷ SQLite"],
    [
      ...rows,
      ["RSS at the end, in MiB", ...memory, (gramme.rssBytes / sqlite.rssBytes).toFixed(2)],
    ],
    1,
  );
}

export async function publishEmbedded(
  results: readonly EmbeddedResult[],
  plan: RoundPlan,
): Promise<void> {
  const { version } = (await import("lmdb")) as unknown as { version: Record<string, number> };
  const versions = [
    { name: "SQLite", version: process.versions["sqlite"] },
    { name: "LMDB", version: [version["major"], version["minor"], version["patch"]].join(".") },
  ];
  replaceResults("embedded", [formatEmbedded(results), conditions(plan, versions)]);
}
