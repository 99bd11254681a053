/**
 * Projects throughput to clusters that one machine cannot run. The simulator gives each member the
 * same rate of requests, and counts the inputs that each member handles. The busiest one limits the
 * cluster, if every input costs the same and every member has its own core.
 */
import { Random } from "#src/core/base/random.ts";
import { keyOf } from "#src/core/model/ring/key.ts";
import type { NodeId } from "#src/core/model/ring/node-id.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { columns } from "./record.ts";

export interface ScalingResult {
  readonly members: number;
  readonly partitions: number;
  /** Requests and messages per operation, including those of background work. */
  readonly inputsPerOperation: number;
  /** The inputs of the busiest member, relative to the mean. */
  readonly busiest: number;
}

/** 48 members stand for three nodes with 16 workers each. */
const CLUSTERS = [
  { members: 3, partitions: 256 },
  { members: 48, partitions: 1_024 },
  { members: 100, partitions: 1_024 },
] as const;
const OPERATIONS_PER_MEMBER_AND_MS = 1;
const WARM_UP_MS = 5_000;
const DURATION_MS = 1_000;
const KEYS = 100_000;

export function benchScaling(): readonly ScalingResult[] {
  return CLUSTERS.map(({ members, partitions }) => {
    const sim = new Simulation({ seed: 1, nodes: members, partitions });
    sim.runFor(WARM_UP_MS);
    const inputs = new Map<NodeId, number>();
    const count = (node: NodeId): void => void inputs.set(node, (inputs.get(node) ?? 0) + 1);
    sim.observe({ onReceive: (_from, to) => count(to) });
    const client = sim.client("load", { bypassThrottle: true });
    const random = new Random("scaling");
    const perMs = members * OPERATIONS_PER_MEMBER_AND_MS;
    for (let ms = 0; ms < DURATION_MS; ms++) {
      for (let i = 0; i < perMs; i++) {
        const key = `key${random.integer(KEYS)}`;
        const node = sim.replicas(keyOf("default", key))[0]!;
        count(node);
        if (random.chance(0.5)) client.get(key, { node });
        else client.put(key, "v", { node });
      }
      sim.runFor(1);
    }
    const total = [...inputs.values()].reduce((sum, each) => sum + each, 0);
    const busiest = (Math.max(...inputs.values()) * members) / total;
    return { members, partitions, inputsPerOperation: total / (perMs * DURATION_MS), busiest };
  });
}

export function formatScaling(results: readonly ScalingResult[]): string {
  const capacityOf = ({ members, inputsPerOperation, busiest }: ScalingResult): number =>
    members / (inputsPerOperation * busiest);
  const rows = results.map((result) => [
    `${result.members}`,
    `${result.partitions}`,
    result.inputsPerOperation.toFixed(2),
    result.busiest.toFixed(2),
    (capacityOf(result) / capacityOf(results[0]!)).toFixed(1),
  ]);
  const head = ["members", "partitions", "inputs per operation", "busiest", "projected throughput"];
  return columns([head, ...rows]);
}
