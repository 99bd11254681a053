/**
 * The process of one store in the embedded benchmark. It fills the store, and then runs each round
 * that its parent requests.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { Session } from "node:inspector/promises";
import { join } from "node:path";
import { type Contender, CONTENDERS, type EmbeddedStore } from "./contenders.ts";
import { fill, OPERATIONS } from "./operations.ts";

export interface ChildOptions {
  readonly contender: Contender;
  readonly checkout: string;
  readonly dir: string;
  readonly keys: number;
}

export interface Round {
  readonly operation: string;
  readonly seconds: number;
  /** The file for a CPU profile of the round. */
  readonly profile?: string;
}

export interface RoundResult {
  readonly count: number;
  readonly elapsedMs: number;
  readonly rssBytes: number;
}

const { contender, checkout, dir, keys } = JSON.parse(process.argv[2]!) as ChildOptions;
const stores = { synced: await openStore(true), unsynced: await openStore(false), keys };
await fill(stores);
process.on("message", (round: Round) => void run(round).then((result) => process.send!(result)));
process.once("disconnect", () => {
  void Promise.all([stores.synced.close(), stores.unsynced.close()]);
});
process.send!("ready");

async function openStore(isSynced: boolean): Promise<EmbeddedStore> {
  const path = join(dir, isSynced ? "synced" : "unsynced");
  mkdirSync(path, { recursive: true });
  return CONTENDERS[contender]({ dir: path, isSynced, checkout });
}

async function run({ operation, seconds, profile }: Round): Promise<RoundResult> {
  const session = profile === undefined ? undefined : new Session();
  session?.connect();
  await session?.post("Profiler.enable");
  await session?.post("Profiler.start");
  const startedAt = performance.now();
  let [count, elapsedMs] = [0, 0];
  while (elapsedMs < seconds * 1_000) {
    count += await OPERATIONS[operation]!.run(stores);
    elapsedMs = performance.now() - startedAt;
  }
  const recorded = await session?.post("Profiler.stop");
  session?.disconnect();
  if (recorded !== undefined) writeFileSync(profile!, JSON.stringify(recorded.profile));
  return { count, elapsedMs, rssBytes: process.memoryUsage.rss() };
}
