/** One step of `starts.ts`. Every step but `close` ends with a kill. */
import assert from "node:assert/strict";
import { writeSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type * as Gramme from "gramme";
import { tupleKeyOf } from "#src/core/model/keys/tuple.ts";
import { PARTITION_COUNT_MAX } from "#src/core/model/ring/slot.ts";
import type { LogEngine } from "#src/core/storage/log-engine/log-engine.ts";
import { withStore } from "#src/server/disk/offline-store.ts";
import { TurnMeter } from "../test/support/turn-meter.ts";

export interface StartRun {
  readonly step: "create" | "fill" | "close" | "insert";
  readonly dataDir: string;
  /** The URL of the entry point of the build. */
  readonly bundle: string;
  readonly keys: number;
  /** The number of keys before the inserts. */
  readonly stored: number;
  readonly hasTtls: boolean;
}

/** CPU times are those of all threads. Turns are in CPU time of the main thread. */
export interface StartFigures {
  readonly startCpuMs: number;
  readonly startTurnMs: number;
  /** The longest wall time of the start without an event. */
  readonly silentMs: number;
  readonly insertCpuMs: number;
  readonly insertTurnMs: number;
  readonly heapBytes: number;
  readonly bufferBytes: number;
  readonly estimatedBytes: number;
}

const BUCKET = "orders";
const WRITERS = 64;
const READS = 200;
const DAY_MS = 86_400_000;

const { step, dataDir, bundle, keys, stored, hasTtls } = JSON.parse(process.argv[2]!) as StartRun;

await (step === "fill" ? fill() : run());
if (step !== "close") process.kill(process.pid, "SIGKILL");

/** The factor is a prime, so each number gets its own key, and keys are not written in order. */
function keyAt(number: number): [string, number] {
  const n = (number * 2_654_435_761) % 2 ** 32;
  return [`customer ${n % 99_991}`, n];
}

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** Copies the row of the first key as `gramme convert` would, which is faster than puts. */
function fill(): Promise<void> {
  return withStore(join(dataDir, "log"), "log", async (store) => {
    const first = tupleKeyOf(BUCKET, keyAt(0));
    const partitions = Array.from({ length: PARTITION_COUNT_MAX }, (_, at) => at);
    const partition = partitions.find((each) => store.engine.get(each, first) !== undefined)!;
    const row = (store.engine.get(partition, first) as Uint8Array).slice();
    for (let number = 1; number < stored; number++) {
      const key = tupleKeyOf(BUCKET, keyAt(number));
      if (store.add({ partition, key, row }, row.length)) await store.commit();
    }
    await store.commit();
    // A node that was filled by puts has had the time to write its segment indexes.
    while ((store.engine as LogEngine).work(2 ** 24)) await sleep(1);
    process.kill(process.pid, "SIGKILL");
  });
}

async function run(): Promise<void> {
  const { open, json } = (await import(bundle)) as typeof Gramme;
  using meter = new TurnMeter();
  let [eventAt, silentMs] = [performance.now(), 0];
  const onEvent = (): void => {
    silentMs = Math.max(silentMs, performance.now() - eventAt);
    eventAt = performance.now();
  };
  const cpuBefore = cpuMs();
  const db = await open({ dataDir, onEvent });
  const start = { startCpuMs: cpuMs() - cpuBefore, startTurnMs: meter.takeLongestMs(), silentMs };
  const bucket = db.group("shop").bucket(BUCKET, json<{ readonly text: string }>());
  const value = { text: "x".repeat(80) };
  const options = hasTtls ? { ttlMs: DAY_MS } : {};
  if (step === "create") {
    // Until the second put, the first one may be durable only in the commit log.
    for (let count = 0; count < 2; count++) await bucket.put(keyAt(0), value, options);
    return;
  }
  for (let number = 0; number < stored; number += Math.ceil(stored / READS)) {
    assert.deepEqual(await bucket.get(keyAt(number)), value);
  }
  meter.takeLongestMs();
  const cpuAtInserts = cpuMs();
  let next = step === "insert" ? stored : keys;
  const write = async (): Promise<void> => {
    while (next < keys) await bucket.put(keyAt(next++), value, options);
  };
  await Promise.all(Array.from({ length: WRITERS }, write));
  const insertCpuMs = (cpuMs() - cpuAtInserts) / (keys - stored);
  const insertTurnMs = meter.takeLongestMs();
  // Array buffers are freed in the background, and the next collection waits for that.
  for (let round = 0; round < 2; round++) gc!();
  const { heapUsed: heapBytes, arrayBuffers: bufferBytes } = process.memoryUsage();
  const memory = {
    heapBytes,
    bufferBytes,
    estimatedBytes: (await db.status())[0]!.memory.rowBytes,
  };
  const figures: StartFigures = { ...start, insertCpuMs, insertTurnMs, ...memory };
  writeSync(1, JSON.stringify(figures));
  if (step === "close") await db.close();
}
