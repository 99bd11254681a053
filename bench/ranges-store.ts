/**
 * One store of the benchmark in `ranges.ts`: an embedded node with the default engine. All keys are
 * tuple keys of the same bucket, 100 for each first part. Once the store is filled, the process
 * responds to each message with the microseconds of CPU time per range in one round.
 */
import { on } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { open, text } from "gramme";

const KEYS_PER_CUSTOMER = 100;
const WRITERS = 16;
const RANGE_KEYS = 20;
const RANGES_PER_ROUND = 1_000;
const VALUE = "x".repeat(100);
const PATIENT = { timeoutMs: 60_000, retries: 10 };
/** The node is idle if it uses less CPU time than this in one second. */
const IDLE_MICROS_MAX = 30_000;
const IDLE_CHECKS_MAX = 30;

const messages = on(process, "message");
process.on("disconnect", () => process.exit());
const customers = Math.ceil(Number(process.argv[3]) / KEYS_PER_CUSTOMER);
const db = await open({ dataDir: process.argv[2]! });
const orders = db.bucket("orders", text);
let filled = 0;

await Promise.all(Array.from({ length: WRITERS }, fill));
// The engine still writes the hint files of the last segments, which is not a cost of ranges.
for (let checks = 0; checks < IDLE_CHECKS_MAX; checks++) {
  if ((await cpuMicrosOf(() => sleep(1_000))) < IDLE_MICROS_MAX) break;
}
for await (const _message of messages) {
  process.send!(Math.round((await cpuMicrosOf(readRanges)) / RANGES_PER_ROUND));
}

async function fill(): Promise<void> {
  while (filled < customers) {
    const customer = `customer:${filled++}`;
    const items = Array.from({ length: KEYS_PER_CUSTOMER }, (_, index) => {
      return { type: "put", key: [customer, index], value: VALUE } as const;
    });
    await orders.atomicBatch(items, PATIENT);
  }
}

async function readRanges(): Promise<void> {
  for (let count = 0; count < RANGES_PER_ROUND; count++) {
    const prefix = [`customer:${Math.floor(Math.random() * customers)}`];
    const range = orders.range({ prefix, reverse: true, limit: RANGE_KEYS, ...PATIENT });
    const { length } = await range.toArray();
    if (length !== RANGE_KEYS) throw new Error(`a range had ${length} keys`);
  }
}

async function cpuMicrosOf(work: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(before);
  return user + system;
}
