/** The application of `opening.ts`. It either loads a store and is killed, or measures an open. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type * as Gramme from "gramme";
import { cpuMs, TurnMeter } from "../test/support/turn-meter.ts";

export interface OpeningRun {
  readonly dataDir: string;
  readonly keys: number;
  /** The keys are tuples with TTLs, and the bucket has a secondary index. */
  readonly hasTuples: boolean;
  readonly isLoad: boolean;
}

export interface OpeningTimes {
  readonly openMs: number;
  /** The CPU time of the main thread. */
  readonly openCpuMs: number;
  readonly closeMs: number;
  /** The longest gap of a 1 ms timer, from the import to the end of the close. */
  readonly gapMs: number;
  /** The longest CPU time of a turn of the event loop, to which other processes add nothing. */
  readonly turnMs: number;
}

const WRITERS = 512;
const READS = 200;
const IDLE_MS = 3_000;
const DAY_MS = 86_400_000;

const { dataDir, keys, hasTuples, isLoad } = JSON.parse(process.argv[2]!) as OpeningRun;
const keyOf = (n: number): string | [string, number] =>
  hasTuples ? [`user ${n % 1_000}`, n] : `key:${n}`;

const meter = new TurnMeter();
const [startedAt, cpuAtStart] = [performance.now(), cpuMs()];
let [tickedAt, gapMs] = [startedAt, 0];
const timer = setInterval(() => {
  gapMs = Math.max(gapMs, performance.now() - tickedAt);
  tickedAt = performance.now();
}, 1);
const bundle = new URL("../bundle/index.js", import.meta.url).href;
const { open, json } = (await import(bundle)) as typeof Gramme;
const db = await open({ dataDir, sync: isLoad ? "never" : "always" });
const [openMs, openCpuMs] = [performance.now() - startedAt, cpuMs() - cpuAtStart];
const bucket = db.bucket("items", json<{ readonly n: number; readonly text: string }>());

if (isLoad) {
  if (hasTuples) await bucket.configureIndexes({ byNumber: { paths: ["n"] } });
  let next = 0;
  const write = async (): Promise<void> => {
    while (next < keys) {
      // The factor is a prime, so each key is written once, and not in order.
      const n = (next++ * 7_919) % keys;
      const options = hasTuples ? { ttlMs: DAY_MS + 10 * n } : {};
      await bucket.put(keyOf(n), { n, text: "x".repeat(80) }, options);
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, write));
  process.kill(process.pid, "SIGKILL");
}

for (let n = 0; n < keys; n += Math.ceil(keys / READS)) {
  assert.equal((await bucket.get(keyOf(n)))?.n, n);
}
let scanned = 0;
for await (const _ of bucket.scan()) if (++scanned === 50 * READS) break;
if (hasTuples) assert.ok(await bucket.index("byNumber").find([1]));
await sleep(IDLE_MS);
const closingAt = performance.now();
await db.close();
const closeMs = performance.now() - closingAt;
await sleep(2);
const times: OpeningTimes = { openMs, openCpuMs, closeMs, gapMs, turnMs: meter.takeLongestMs() };
clearInterval(timer);
meter[Symbol.dispose]();
console.log(JSON.stringify(times));
