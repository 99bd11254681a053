/**
 * Measures a secondary index on three durable node processes.
 *
 *     cost       the top put rate with and without one index, in alternating rounds
 *     page       the time for a page of 20 from a small and a large bucket, in alternating rounds
 *     backfill   the time to add the index to the large bucket
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Bucket, connect, json } from "gramme/client";
import { type Nodes, startNodes } from "./nodes.ts";

export interface IndexBenchResult {
  readonly putsPerSecondWithout: number;
  readonly putsPerSecondWith: number;
  /** The median of the rounds' ratios. */
  readonly putRatio: number;
  readonly records: number;
  readonly backfillSeconds: number;
  /** The median time for a page. */
  readonly pageMsSmall: number;
  readonly pageMsLarge: number;
}

interface Order {
  readonly status: string;
  readonly createdAt: number;
  readonly note: string;
}

const INDEXES = { byStatus: { paths: ["status", "createdAt"] } } as const;
const STATUSES = ["open", "paid", "shipped"];
const SMALL = 2_000;
const OVERWRITTEN_KEYS = 20_000;
const IN_FLIGHT = 256;
const PAGES = 1_000;
/** With this note, a value has about 100 bytes. */
const NOTE = "x".repeat(50);

export async function benchIndexes(
  rounds: number,
  seconds: number,
  records: number,
): Promise<IndexBenchResult> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-indexes-"));
  let nodes: Nodes | undefined;
  try {
    nodes = await startNodes(dir, ["--max-memory", "4GiB"]);
    await using store = await connect(nodes.addresses, { requestTimeoutMs: 30_000 });
    const bucket = (name: string): Bucket<Order> => store.bucket(name, json<Order>());
    const [plain, indexed] = [bucket("plain"), bucket("indexed")];
    await indexed.configureIndexes(INDEXES);
    const rates = { without: [] as number[], with: [] as number[] };
    // The first round warms up.
    for (let round = 0; round <= rounds; round++) {
      const [without, rate] = [await peak(plain, seconds), await peak(indexed, seconds)];
      if (round === 0) continue;
      rates.without.push(without);
      rates.with.push(rate);
    }
    return {
      putsPerSecondWithout: Math.round(median(rates.without)),
      putsPerSecondWith: Math.round(median(rates.with)),
      putRatio: median(rates.with.map((rate, at) => rate / rates.without[at]!)),
      ...(await benchPages(bucket("small"), bucket("large"), records)),
    };
  } finally {
    await nodes?.stop();
    await rm(dir, { recursive: true, force: true });
  }
}

export function formatIndexes(result: IndexBenchResult): string {
  const { putsPerSecondWithout: without, putsPerSecondWith: rate, putRatio, records } = result;
  const [small, large] = [result.pageMsSmall.toFixed(2), result.pageMsLarge.toFixed(2)];
  return [
    `puts per second: ${without} without an index, ${rate} with one (ratio ${putRatio.toFixed(2)})`,
    `a page of 20: ${small} ms with ${SMALL} records, ${large} ms with ${records}`,
    `the backfill of ${records} records: ${result.backfillSeconds.toFixed(1)} s`,
  ].join("\n");
}

async function benchPages(
  small: Bucket<Order>,
  large: Bucket<Order>,
  records: number,
): Promise<Omit<IndexBenchResult, `put${string}`>> {
  await write(small, Infinity, (count) => count < SMALL);
  await write(large, Infinity, (count) => count < records);
  const startedAt = performance.now();
  const indexes = [await small.configureIndexes(INDEXES), await large.configureIndexes(INDEXES)];
  const backfillSeconds = (performance.now() - startedAt) / 1_000;
  const times: number[][] = [[], []];
  for (let page = 0; page < 2 * PAGES; page++) {
    const at = page % 2;
    // A random place keeps the large bucket's pages out of the caches.
    const start = ["open", Math.floor(Math.random() * ([SMALL, records][at]! - 100))] as const;
    const pageAt = performance.now();
    const found = await indexes[at]!.byStatus.range({
      prefix: ["open"],
      start,
      limit: 20,
    }).toArray();
    times[at]!.push(performance.now() - pageAt);
    if (found.length !== 20) throw new Error(`a page has ${found.length} records`);
  }
  const [pageMsSmall, pageMsLarge] = [median(times[0]!), median(times[1]!)];
  return { records, backfillSeconds, pageMsSmall, pageMsLarge };
}

/** Every put changes the indexed fields of its key, which is the most expensive case. */
async function peak(bucket: Bucket<Order>, seconds: number): Promise<number> {
  const startedAt = performance.now();
  const goesOn = (): boolean => performance.now() < startedAt + seconds * 1_000;
  const count = await write(bucket, OVERWRITTEN_KEYS, goesOn, Date.now() * 1_000);
  return (count * 1_000) / (performance.now() - startedAt);
}

async function write(
  bucket: Bucket<Order>,
  keys: number,
  goesOn: (count: number) => boolean,
  firstTime = 0,
): Promise<number> {
  let count = 0;
  const work = async (): Promise<void> => {
    while (goesOn(count)) {
      const number = count++;
      const order = { status: STATUSES[number % 3]!, createdAt: firstTime + number, note: NOTE };
      await bucket.put(`order:${number % keys}`, order);
    }
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, work));
  return count;
}

function median(values: readonly number[]): number {
  return values.toSorted((left, right) => left - right)[values.length >> 1]!;
}
