/**
 * A child process that writes to an engine until it is killed. It prints the token of each
 * completed write on a line of file descriptor 3, because the engine may use standard output.
 *
 *     node engine-writer.js <EngineSource as JSON> <directory> <first number>
 *
 * Every write puts two rows that contain its number, one of them under a key longer than 2000
 * bytes. Even-numbered writes put a third row, and odd-numbered writes remove it.
 */
import { writeSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { Random } from "../core/base/random.ts";
import { keyOf, type Key } from "../core/model/keys/key.ts";
import type { Engine, EngineEvents, RowWrite } from "../core/storage/engine.ts";
import type { OpenEngine } from "./engine-on-disk.ts";
import { type EngineSource, openerOf } from "./engine-source.ts";

export const WRITER_KEYS = 300;
export const WRITER_PARTITION = 5;

export function writerKeys(index: number): readonly [Key, Key] {
  return [keyOf("crash", `${index}`), keyOf("crash", `${index} ${"long ".repeat(400)}${index}`)];
}

/** Returns the third key, which has a row after an even-numbered write. */
export function toggledKey(index: number): Key {
  return keyOf("crash", `${index} comes and goes`);
}

/** A token encodes the write number and the key index. */
function tokenOf(number: number, index: number): number {
  return number * WRITER_KEYS + index;
}

export function numberOf(token: number): number {
  return Math.floor(token / WRITER_KEYS);
}

export function indexOf(token: number): number {
  return token % WRITER_KEYS;
}

export function numberIn(row: Uint8Array): number {
  return new DataView(row.buffer, row.byteOffset).getFloat64(0);
}

const WRITES_PER_TICK = 8;
const IN_FLIGHT_MAX = 64;

async function write(open: OpenEngine, directory: string, first: number): Promise<void> {
  const random = new Random(`writer ${first}`);
  let inFlight = 0;
  let number = first;
  let lines = "";
  const events: EngineEvents = {
    completed: (token) => {
      inFlight--;
      lines += `${token}\n`;
    },
    failed: (problem) => {
      throw new Error(problem);
    },
  };
  const engine: Engine = (await open(directory)).start(events);
  const onTick = (): void => {
    if (lines !== "") writeSync(3, lines);
    lines = "";
    for (let i = 0; i < WRITES_PER_TICK && inFlight < IN_FLIGHT_MAX; i++) {
      const index = random.integer(WRITER_KEYS);
      inFlight++;
      engine.write(writesOf(index, number), tokenOf(number, index));
      number++;
    }
    engine.flush();
    setImmediate(onTick);
  };
  onTick();
}

function writesOf(index: number, number: number): RowWrite[] {
  const row = new Uint8Array(100 + (number % 400));
  new DataView(row.buffer).setFloat64(0, number);
  const [short, long] = writerKeys(index);
  return [
    { partition: WRITER_PARTITION, key: short, row },
    {
      partition: WRITER_PARTITION,
      key: toggledKey(index),
      row: number % 2 === 0 ? row : undefined,
    },
    { partition: WRITER_PARTITION, key: long, row },
  ];
}

/** Returns the path of this module. In the npm package, that is the bundle which contains it. */
export function writerProgram(): string {
  return fileURLToPath(import.meta.url);
}

if (process.argv[1] === writerProgram()) {
  const [source, directory, first] = process.argv.slice(2);
  void write(openerOf(JSON.parse(source!) as EngineSource), directory!, Number(first));
}
