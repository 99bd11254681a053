/**
 * Tests that an engine keeps every completed write when its process is killed. A child process
 * writes until it receives SIGKILL at a random time, and the test then reopens and checks the
 * store. This repeats in the same directory.
 *
 * It does not test power failures, because the page cache survives a killed process.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import type { Readable } from "node:stream";
import { test } from "node:test";
import { Random } from "../core/base/random.ts";
import type { Key } from "../core/model/keys/key.ts";
import type { Engine } from "../core/storage/engine.ts";
import { temporaryDirectory, type OpenEngine } from "./engine-on-disk.ts";
import { type EngineSource, openerOf } from "./engine-source.ts";
import {
  toggledKey,
  indexOf,
  numberIn,
  numberOf,
  WRITER_KEYS,
  WRITER_PARTITION,
  writerKeys,
  writerProgram,
} from "./engine-writer.ts";

/** The environment variable CRASH_CYCLES overrides it. */
const CYCLES_DEFAULT = 10;
const KILLED_AFTER_MS_MAX = 250;
/** Ends a writer that never completes a write. */
const WRITER_TIMEOUT_MS = 60_000;

export function testCrashes(name: string, source: EngineSource): void {
  const open = openerOf(source);
  const cycles = Number(process.env["CRASH_CYCLES"] ?? CYCLES_DEFAULT);
  void test(`${name}: keeps every completed write across ${cycles} kills`, async (t) => {
    const directory = temporaryDirectory();
    const random = new Random(`crash ${process.pid}`);
    const completed: number[] = new Array<number>(WRITER_KEYS).fill(-1);
    let first = 0;
    let writes = 0;
    for (let cycle = 0; cycle < cycles; cycle++) {
      const killAfterMs = random.integer(KILLED_AFTER_MS_MAX);
      const output = await killedWriter(
        [JSON.stringify(source), directory, `${first}`],
        killAfterMs,
      );
      // The last line may be incomplete.
      for (const line of output.split("\n").slice(0, -1)) {
        completed[indexOf(Number(line))] = numberOf(Number(line));
        first = Math.max(first, numberOf(Number(line)) + 1);
        writes++;
      }
      const highest = await check(open, directory, completed);
      first = Math.max(first, highest + 1);
    }
    assert.ok(writes > cycles, `only ${writes} writes were completed`);
    t.diagnostic(`${writes} completed writes in ${cycles} boots`);
  });
}

/** Runs a writer, kills it `killAfterMs` after its first output, and returns the output. */
function killedWriter(args: readonly string[], killAfterMs: number): Promise<string> {
  const writer = spawn(process.execPath, [writerProgram(), ...args], {
    stdio: ["ignore", "ignore", "pipe", "pipe"],
    timeout: WRITER_TIMEOUT_MS,
  });
  let output = "";
  let problem = "";
  (writer.stdio[3] as Readable).setEncoding("latin1").on("data", (text: string) => {
    if (output === "") setTimeout(() => writer.kill("SIGKILL"), killAfterMs);
    output += text;
  });
  writer.stderr!.on("data", (text: Buffer) => (problem += text.toString()));
  return new Promise((resolve, reject) => {
    writer.on("error", reject);
    writer.on("close", (code, signal) => {
      if (signal === "SIGKILL") resolve(output);
      else reject(new Error(`the writer exited with ${signal ?? `code ${code}`}: ${problem}`));
    });
  });
}

/** Checks the store, and returns the highest write number in it, whether completed or not. */
async function check(
  open: OpenEngine,
  directory: string,
  completed: readonly number[],
): Promise<number> {
  const events = { completed: () => {}, failed: (problem: string) => assert.fail(problem) };
  const engine = (await open(directory)).start(events);
  try {
    return checkRows(engine, completed);
  } finally {
    await new Promise<void>((closed) => engine.close(closed));
  }
}

function checkRows(engine: Engine, completed: readonly number[]): number {
  let highest = -1;
  let keys = 0;
  for (const [index, number] of completed.entries()) {
    const found = storedNumber(engine, index);
    assert.ok(
      found >= number,
      `write ${number} to key ${index} was completed, but ${found} is stored`,
    );
    if (found >= 0) keys += found % 2 === 0 ? 3 : 2;
    highest = Math.max(highest, found);
  }
  assert.equal(engine.stats().keys, keys, "the key count does not match the rows");
  const { entries } = engine.scan(WRITER_PARTITION, undefined, 10_000);
  assert.equal(entries.length, keys, "a scan does not match the rows");
  return highest;
}

/**
 * Checks that the last write to these keys is atomic, and returns its number, or -1 if there is
 * none.
 */
function storedNumber(engine: Engine, index: number): number {
  const read = (key: Key): number => {
    const row = engine.get(WRITER_PARTITION, key);
    assert.notEqual(row, "damaged", "a row is corrupt, or a write was applied partially");
    return row instanceof Uint8Array ? numberIn(row) : -1;
  };
  const [number, other] = writerKeys(index).map(read) as [number, number];
  assert.equal(number, other, "a write was applied partially");
  const third = number % 2 === 0 ? number : -1;
  assert.equal(
    read(toggledKey(index)),
    third,
    "a removal is missing, or a write was applied partially",
  );
  return number;
}
