/**
 * Measures the latency of Redis commands at each level, in two regions of three nodes with 80 ms
 * between them. One client in each region sends one command at a time.
 */
import { RawRedisClient } from "../test/support/redis/raw-redis-client.ts";
import { TwoRegions } from "../test/support/clusters/two-regions.ts";
import { columns } from "./record.ts";

export interface RegionResult {
  readonly level: string;
  readonly command: string;
  readonly samples: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

const ROUND_TRIP_MS = 80;
const COMMANDS = ["SET text:# value", "GET text:#", "INCR count:#", "SADD set:# member"];
const KEYS = 1_000;
const MEASURE_MS = 4_000;

export async function benchRegions(): Promise<readonly RegionResult[]> {
  using cluster = await TwoRegions.start(ROUND_TRIP_MS);
  using eu = new RawRedisClient(cluster.nodes[0]!.redisPort);
  using us = new RawRedisClient(cluster.nodes[3]!.redisPort);
  const measure = async (level: string, command: string): Promise<RegionResult> => {
    const endsAt = performance.now() + MEASURE_MS;
    const latencies: number[] = [];
    const loops = [eu, us].map(async (client) => {
      await client.send(`GRAMME.OPTIONS r ${level} w ${level}`);
      while (performance.now() < endsAt) {
        const startedAt = performance.now();
        const reply = await client.send(command.replace("#", `${latencies.length % KEYS}`));
        if (reply.startsWith("-")) throw new Error(`${command} failed: ${reply}`);
        latencies.push(performance.now() - startedAt);
      }
    });
    await Promise.all(loops);
    latencies.sort((one, other) => one - other);
    const at = (ratio: number): number => latencies[Math.floor(ratio * latencies.length)]!;
    const name = command.split(" ")[0]!;
    return { level, command: name, samples: latencies.length, p50Ms: at(0.5), p99Ms: at(0.99) };
  };
  // The first round lets the JIT compiler warm up.
  for (const command of COMMANDS) await measure("local-quorum", command);
  const results: RegionResult[] = [];
  for (const level of ["local-quorum", "quorum", "each-quorum"]) {
    for (const command of COMMANDS) results.push(await measure(level, command));
  }
  return results;
}

export function formatRegions(results: readonly RegionResult[]): string {
  const rows = results.map(({ level, command, samples, p50Ms, p99Ms }) => {
    return [`${level} ${command}`, `${samples}`, p50Ms.toFixed(1), p99Ms.toFixed(1)];
  });
  return columns([["", "samples", "p50 ms", "p99 ms"], ...rows]);
}
