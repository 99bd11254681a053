/** Kills and restarts n2 of a `gramme dev` cluster, and reads the hints for it. */
import assert from "node:assert/strict";
import { text, type Store } from "gramme/client";
import { type Dev, RunningProcess } from "../../support/clusters/cli.ts";
import { withRetries } from "../../support/clusters/durable-load.ts";
import { eventually } from "../../support/eventually.ts";
import { until } from "../../support/clusters/local-cluster.ts";

export interface TargetDocument {
  readonly target: string;
  readonly keys: number;
  readonly bytes: number;
  readonly state: string;
  readonly downMs: number | null;
  readonly rowsPerSecond: number;
}

export interface NodeDocument {
  readonly id: string;
  readonly state: "up" | "down";
  readonly isCounted: boolean;
  readonly keys: number;
  readonly targets: readonly TargetDocument[];
}

export interface HintsDocument {
  readonly keys: number;
  readonly bytes: number;
  readonly nodes: readonly NodeDocument[];
}

export const QUORUM: readonly string[] = ["--r", "2", "--w", "2"];
export const KEYS = 300;
const GONE_WITHIN_MS = 30_000;

export async function hintsOf(dev: Dev): Promise<HintsDocument> {
  return (await dev.json(["hints"])) as unknown as HintsDocument;
}

export async function hintsBecome(
  dev: Dev,
  predicate: (hints: HintsDocument) => boolean,
): Promise<void> {
  const check = async (): Promise<void> => {
    const hints = await hintsOf(dev);
    assert.ok(predicate(hints), JSON.stringify(hints));
  };
  await eventually("the expected hints", check, GONE_WITHIN_MS);
}

function startWrites(store: Store, round: string, keys = KEYS): readonly Promise<unknown>[] {
  const bucket = store.bucket("default", text);
  return Array.from({ length: keys }, (_, n) =>
    withRetries(() => bucket.put(`k${n}`, `${round} ${n}`, { timeoutMs: 10_000 })),
  );
}

export async function writeAll(store: Store, round: string, keys: number = KEYS): Promise<void> {
  await Promise.all(startWrites(store, round, keys));
}

/** Kills a node and waits until the others notice. */
export async function kill(dev: Dev, id: string): Promise<void> {
  // The same line can appear while the cluster starts.
  const { length: before } = dev.running.stderr;
  await dev.killNode(id);
  await until(`the loss of ${id} is logged`, () => {
    const stderr = dev.running.stderr.slice(before);
    return ["n0", "n1"].every((node) => stderr.includes(`${node} lost its connection to ${id}`));
  });
}

export async function startAgain(dev: Dev, id: string): Promise<RunningProcess> {
  const restart = new RegExp(`^ +node .* (start --id ${id} .*)$`, "m");
  await until("dev prints the restart command", () => restart.test(dev.running.stderr));
  return RunningProcess.start(restart.exec(dev.running.stderr)![1]!.split(" "));
}
