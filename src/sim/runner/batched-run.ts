/**
 * Runs in which nodes receive their requests and disk completions in batches, for
 * `gramme sim --batched`. Without this, each is an input of its own, as on a node with little load.
 *
 *     drawn from the seed   the length of each turn, and everything that is not overridden
 *     overridden            many busy clients, most of whose requests qualify for the fast path
 */
import type { RunOptions } from "./swarm.ts";

const TURN_MS_MAX = [1, 5, 30] as const;
const CLIENTS_FACTOR = 4;
const DEFAULT_LEVELS = Array.from({ length: 6 }, () => "default" as const);

export function withBatching(drawn: RunOptions): RunOptions {
  const { simulation, workload } = drawn;
  return {
    ...drawn,
    simulation: { ...simulation, turnMsMax: TURN_MS_MAX[workload.keys % TURN_MS_MAX.length]! },
    workload: {
      ...workload,
      clients: CLIENTS_FACTOR * (workload.clients + 1),
      thinkMsMean: workload.thinkMsMean * 2,
      r: [...DEFAULT_LEVELS, ...workload.r],
      w: [...DEFAULT_LEVELS, ...workload.w],
      replicaRate: (1 + workload.replicaRate) / 2,
      contextRate: workload.contextRate / 2,
      updateRate: workload.updateRate / 2,
      sessionRate: workload.sessionRate / 4,
    },
  };
}
