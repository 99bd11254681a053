/**
 * Measures the CPU time of a range of 20 keys in a small and a large store. Each store has its own
 * process, and they take turns, so that a change in the machine's load affects both alike.
 */
import { type ChildProcess, fork } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

export interface RangesResult {
  readonly keys: number;
  readonly cpuMicrosPerRange: number;
}

const SMALL_KEYS = 2_000;
const WARM_UP_ROUNDS = 4;
const ROUNDS = 11;

export async function benchRanges(largeKeys: number): Promise<readonly RangesResult[]> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-ranges-"));
  const stores = [SMALL_KEYS, largeKeys].map((keys, index) => {
    const args = [join(dir, String(index)), String(keys)];
    const child = fork(new URL("ranges-store.js", import.meta.url), args);
    const exited = new Promise((resolve) => child.once("exit", resolve));
    return { keys, child, exited, rounds: [] as number[] };
  });
  try {
    for (let round = -WARM_UP_ROUNDS; round < ROUNDS; round++) {
      for (const { child, exited, rounds } of stores) {
        const micros = await measureRound(child, exited);
        if (round >= 0) rounds.push(micros);
      }
    }
    return stores.map(({ keys, rounds }) => {
      return {
        keys,
        cpuMicrosPerRange: rounds.toSorted((one, other) => one - other)[ROUNDS >> 1]!,
      };
    });
  } finally {
    for (const { child } of stores) child.kill();
    await Promise.all(stores.map(({ exited }) => exited));
    await rm(dir, { recursive: true, force: true });
  }
}

export function formatRanges(results: readonly RangesResult[]): string {
  const lines = results.map(({ keys, cpuMicrosPerRange }) => {
    const ratio = (cpuMicrosPerRange / results[0]!.cpuMicrosPerRange).toFixed(2);
    return `${keys} keys: ${cpuMicrosPerRange} µs of CPU per range of 20 (${ratio}×)`;
  });
  return lines.join("\n");
}

function measureRound(child: ChildProcess, exited: Promise<unknown>): Promise<number> {
  return new Promise((resolve, reject) => {
    void exited.then(() => reject(new Error("a store of the benchmark has exited")));
    child.once("message", resolve).send("measure");
  });
}
