/**
 * Draws runs that use only `cas` buckets, for `gramme sim --cas`.
 *
 *     drawn from the seed   network, clients, fault kinds and rates
 *     overridden            few keys, so that clients conflict; at least half of the writes are
 *                           conditional; no levels or sessions; short TTLs
 *
 * Any node may lose its rows, but not while another is still recovering. If a majority lost its
 * state at once, no protocol could recover it.
 */
import { drawRun, type RunOptions, withModel } from "./swarm.ts";

const KEYS = 4;
const DELETES_MIN = 0.3;
/** Keys are overwritten often, so a value with a longer TTL would rarely expire. */
const TTL_MS_MAX = 500;
/**
 * Limits the history, because the linearizability search is slow with many concurrent operations.
 */
const OPERATIONS_MAX = 250;

export function drawCasRun(seed: number): RunOptions {
  return withRegisters(drawRun(seed));
}

export function withRegisters(drawn: RunOptions): RunOptions {
  const { workload, nemesis, ...others } = withModel(drawn);
  const { nodes = 5, replicas = 3 } = others.simulation;
  // With fewer than three voters, a majority does not survive the loss of one.
  const dataLossNodes = Math.min(nodes, replicas) < 3 || nemesis.dataLossNodes === 0 ? 0 : nodes;
  return {
    ...others,
    workload: {
      ...workload,
      modes: ["cas"],
      keys: Math.min(workload.keys, KEYS),
      operationsMax: Math.min(workload.operationsMax, OPERATIONS_MAX),
      deletes: Math.max(workload.deletes, DELETES_MIN),
      contextRate: Math.max(workload.contextRate, 0.5),
      r: ["default"],
      w: ["default"],
      sessionRate: 0,
      ttlMsMax: Math.min(workload.ttlMsMax, TTL_MS_MAX),
    },
    nemesis: { ...nemesis, dataLossNodes, oneLossAtATime: true, diskSwaps: undefined },
  };
}
