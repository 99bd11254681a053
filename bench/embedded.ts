/**
 * Compares sequential gets of a standalone store on the log engine with those of the `lmdb`
 * package. Both hold the same keys, with values of 100 bytes, and take turns.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { open as openLmdb } from "lmdb";
import { open } from "#src/index.ts";
import { measuredOf } from "./record.ts";

/** The median CPU time per get in microseconds, and the median ratio of the rates. */
export interface EmbeddedResult {
  readonly keys: number;
  readonly grammeUs: number;
  readonly lmdbUs: number;
  readonly ratio: number;
}

const VALUE = "v".repeat(100);
const WRITES_IN_FLIGHT = 500;
const GETS = 100_000;
const WARM_UP_ROUNDS = 5;
const ROUNDS = 11;
/** A prime, so that consecutive gets read distant keys. */
const STRIDE = 7_919;

export async function benchEmbedded(count: number): Promise<EmbeddedResult> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-embedded-"));
  const keys = Array.from({ length: count }, (_, index) => `key${100_000_000 + index}`);
  const measure = async (get: (key: string) => unknown): Promise<number> => {
    const before = process.cpuUsage();
    for (let i = 0; i < GETS; i++) {
      if ((await get(keys[(i * STRIDE) % count]!)) !== VALUE) throw new Error("a key is missing");
    }
    const { user, system } = process.cpuUsage(before);
    return (user + system) / GETS;
  };
  const db = await open({ dataDir: join(dir, "gramme") });
  const lmdb = openLmdb<string, string>({ path: join(dir, "lmdb") });
  try {
    for (let at = 0; at < count; at += WRITES_IN_FLIGHT) {
      const some = keys.slice(at, at + WRITES_IN_FLIGHT);
      await Promise.all(some.flatMap((key) => [db.put(key, VALUE), lmdb.put(key, VALUE)]));
    }
    const rounds: (readonly [gramme: number, lmdb: number])[] = [];
    for (let round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++) {
      rounds.push([await measure((key) => db.get(key)), await measure((key) => lmdb.get(key))]);
    }
    const median = (of: (round: (typeof rounds)[number]) => number): number =>
      measuredOf(rounds.slice(WARM_UP_ROUNDS).map(of)).median;
    return {
      keys: count,
      grammeUs: median(([gramme]) => gramme),
      lmdbUs: median(([, other]) => other),
      ratio: median(([gramme, other]) => other / gramme),
    };
  } finally {
    await Promise.all([db.close(), lmdb.close()]);
    await rm(dir, { recursive: true, force: true });
  }
}

export function formatEmbedded({ grammeUs, lmdbUs, ratio }: EmbeddedResult): string {
  const times = `Gramme ${grammeUs.toFixed(1)} µs, lmdb ${lmdbUs.toFixed(1)} µs`;
  return `sequential get: ${times}, ${ratio.toFixed(2)} of the rate of lmdb`;
}
