/**
 * Measures the journal on three durable node processes, with a consumer in a process of its own.
 *
 *     cost        the top put rate with and without a journal, in alternating rounds
 *     keeping up  the top put rate while a consumer follows, and how far behind it ends
 *     delay       from the acknowledgment of a put to its delivery, at half of the top rate
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { type Bucket, connect, text } from "gramme/client";
import { type Nodes, startNodes } from "./nodes.ts";

export interface JournalBenchResult {
  readonly putsPerSecondWithout: number;
  readonly putsPerSecondWith: number;
  /** The median of the rounds' ratios. */
  readonly ratio: number;
  readonly putsPerSecondFollowed: number;
  /** The longest delay at that rate. */
  readonly topDelayMsMax: number;
  readonly pacedPerSecond: number;
  readonly delayP50Ms: number;
  readonly delayP99Ms: number;
}

const PROGRAM = fileURLToPath(import.meta.url);
const JOURNAL = { retentionMs: 600_000 };
const KEYS = 20_000;
const IN_FLIGHT = 256;
const VALUE_BYTES = 100;
/** The delay is measured for one put in this many. */
const SAMPLE_EVERY = 50;

/** The monotonic clock is the same in all processes. */
const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;

export async function benchJournal(rounds: number, seconds: number): Promise<JournalBenchResult> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-journal-"));
  let nodes: Nodes | undefined;
  try {
    nodes = await startNodes(dir);
    await using store = await connect(nodes.addresses);
    const bucket = store.bucket("bench", text);
    const writer = new Writer(bucket);
    const rates = { without: [] as number[], with: [] as number[] };
    // The first round warms up.
    for (let round = 0; round <= rounds; round++) {
      for (const name of ["without", "with"] as const) {
        await bucket.configure({ journal: name === "with" ? JOURNAL : null });
        const rate = await writer.peak(seconds);
        if (round > 0) rates[name].push(rate);
      }
    }
    const top = await follow(nodes, writer, () => writer.peak(4 * seconds));
    const pacedPerSecond = Math.round(quantile(rates.with, 0.5) / 2);
    const paced = await follow(nodes, writer, () => writer.pace(pacedPerSecond, 4 * seconds));
    return {
      putsPerSecondWithout: Math.round(quantile(rates.without, 0.5)),
      putsPerSecondWith: Math.round(quantile(rates.with, 0.5)),
      ratio: quantile(
        rates.with.map((rate, at) => rate / rates.without[at]!),
        0.5,
      ),
      putsPerSecondFollowed: Math.round(top.rate),
      topDelayMsMax: Math.round(quantile(top.delays, 1)),
      pacedPerSecond: Math.round(paced.rate),
      delayP50Ms: Math.round(quantile(paced.delays, 0.5)),
      delayP99Ms: Math.round(quantile(paced.delays, 0.99)),
    };
  } finally {
    await nodes?.stop();
    await rm(dir, { recursive: true, force: true });
  }
}

export function formatJournal(result: JournalBenchResult): string {
  const { putsPerSecondWithout: without, putsPerSecondWith: rate, ratio } = result;
  return [
    `puts per second: ${without} without a journal, ${rate} with one (ratio ${ratio.toFixed(2)})`,
    `with a consumer: ${result.putsPerSecondFollowed}/s, at most ${result.topDelayMsMax} ms behind`,
    `at ${result.pacedPerSecond}/s: delay p50 ${result.delayP50Ms} ms, p99 ${result.delayP99Ms} ms`,
  ].join("\n");
}

class Writer {
  /** When each sampled put was acknowledged, by its number. */
  readonly ackedAt: Map<number, number> = new Map();
  readonly #bucket: Bucket<string>;
  #count = 0;

  constructor(bucket: Bucket<string>) {
    this.#bucket = bucket;
  }

  async peak(seconds: number): Promise<number> {
    const [startedAt, before] = [nowMs(), this.#count];
    const work = async (): Promise<void> => {
      while (nowMs() < startedAt + seconds * 1_000) await this.#put();
    };
    await Promise.all(Array.from({ length: IN_FLIGHT }, work));
    return ((this.#count - before) * 1_000) / (nowMs() - startedAt);
  }

  async pace(perSecond: number, seconds: number): Promise<number> {
    const startedAt = nowMs();
    const puts: Promise<void>[] = [];
    while (puts.length < perSecond * seconds) {
      while (puts.length < ((nowMs() - startedAt) * perSecond) / 1_000) puts.push(this.#put());
      await sleep(1);
    }
    await Promise.all(puts);
    return (puts.length * 1_000) / (nowMs() - startedAt);
  }

  async end(): Promise<void> {
    await this.#bucket.put("end", "");
  }

  async #put(): Promise<void> {
    const number = this.#count++;
    await this.#bucket.put(`key:${number % KEYS}`, String(number).padEnd(VALUE_BYTES));
    if (number % SAMPLE_EVERY === 0) this.ackedAt.set(number, nowMs());
  }
}

/** Runs the writes while a consumer follows. It fails if the consumer misses a sampled put. */
async function follow(
  { addresses }: Nodes,
  writer: Writer,
  write: () => Promise<number>,
): Promise<{ readonly rate: number; readonly delays: readonly number[] }> {
  const consumer = fork(PROGRAM, addresses);
  try {
    await once(consumer, "message");
    writer.ackedAt.clear();
    const rate = await write();
    const report = once(consumer, "message");
    await writer.end();
    const deliveredAt = new Map((await report)[0] as [number, number][]);
    const delays = [...writer.ackedAt].map(([number, at]) => deliveredAt.get(number)! - at);
    if (delays.some(Number.isNaN)) throw new Error("the consumer has missed a put");
    return { rate, delays };
  } finally {
    consumer.kill();
  }
}

async function consume(addresses: readonly string[]): Promise<void> {
  await using store = await connect(addresses);
  const feed = store.bucket("bench", text).changes();
  process.send!(await feed.start());
  const deliveredAt = new Map<number, number>();
  for await (const change of feed) {
    if (change.type !== "put") continue;
    if (change.key === "end") break;
    const number = Number(change.value);
    if (number % SAMPLE_EVERY === 0 && !deliveredAt.has(number)) deliveredAt.set(number, nowMs());
  }
  process.send!([...deliveredAt]);
}

function quantile(values: readonly number[], share: number): number {
  return values.toSorted((left, right) => left - right)[Math.round(share * (values.length - 1))]!;
}

if (process.argv[1] === PROGRAM) await consume(process.argv.slice(2));
