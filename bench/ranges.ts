/**
 * Measures the CPU time of a range of 20 keys in a small and a large store, on one embedded node
 * with the default engine. All keys are tuple keys of the same bucket, 100 for each first part.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Bucket, open, text } from "gramme";

export interface RangesResult {
  readonly keys: number;
  readonly cpuMicrosPerRange: number;
}

const SMALL_KEYS = 2_000;
const KEYS_PER_CUSTOMER = 100;
const CUSTOMERS_PER_WRITE = 10;
const PATIENT = { timeoutMs: 60_000, retries: 10 };
const RANGE_KEYS = 20;
const RANGES_PER_ROUND = 2_000;
const ROUNDS = 7;
const VALUE = "x".repeat(100);

export async function benchRanges(largeKeys: number): Promise<readonly RangesResult[]> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-ranges-"));
  try {
    await using db = await open({ dataDir: dir });
    const orders = db.bucket("orders", text);
    const results: RangesResult[] = [];
    let customers = 0;
    for (const keys of [SMALL_KEYS, largeKeys]) {
      for (; customers * KEYS_PER_CUSTOMER < keys; customers += CUSTOMERS_PER_WRITE) {
        await fill(orders, customers);
      }
      const cpuMicrosPerRange = await measure(orders, customers);
      results.push({ keys: customers * KEYS_PER_CUSTOMER, cpuMicrosPerRange });
    }
    return results;
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}

export function formatRanges(results: readonly RangesResult[]): string {
  const lines = results.map(({ keys, cpuMicrosPerRange }) => {
    const ratio = (cpuMicrosPerRange / results[0]!.cpuMicrosPerRange).toFixed(2);
    return `${keys} keys: ${cpuMicrosPerRange} µs of CPU per range of ${RANGE_KEYS} (${ratio}×)`;
  });
  return lines.join("\n");
}

async function fill(orders: Bucket<string>, firstCustomer: number): Promise<void> {
  const writes = Array.from({ length: CUSTOMERS_PER_WRITE }, (_, customer) => {
    const items = Array.from({ length: KEYS_PER_CUSTOMER }, (_item, index) => {
      const key = [`customer:${firstCustomer + customer}`, index];
      return { type: "put", key, value: VALUE } as const;
    });
    return orders.atomicBatch(items, PATIENT);
  });
  await Promise.all(writes);
}

/** Returns the median of several rounds, which excludes the warm-up. */
async function measure(orders: Bucket<string>, customers: number): Promise<number> {
  const rounds: number[] = [];
  while (rounds.length < ROUNDS) {
    const before = process.cpuUsage();
    for (let count = 0; count < RANGES_PER_ROUND; count++) {
      const prefix = [`customer:${Math.floor(Math.random() * customers)}`];
      const entries = await orders
        .range({ prefix, reverse: true, limit: RANGE_KEYS, ...PATIENT })
        .toArray();
      if (entries.length !== RANGE_KEYS) throw new Error(`a range had ${entries.length} keys`);
    }
    const { user, system } = process.cpuUsage(before);
    rounds.push(Math.round((user + system) / RANGES_PER_ROUND));
  }
  return rounds.toSorted((one, other) => one - other)[ROUNDS >> 1]!;
}
