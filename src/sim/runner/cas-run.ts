/**
 * Runs on `cas` buckets alone: `gramme sim --cas`.
 *
 *     drawn by the seed as ever     network, clients, which faults and how often
 *     and changed                   few keys, so that clients meet; most writes name what they
 *                                   replace; nobody asks for levels, sessions or an end
 *
 * Any node loses its rows, but none while another one is still learning what it has lost: of most
 * owners that forget at once nobody could tell what they knew.
 */
import { drawRun, type RunOptions, withModel } from "./swarm.ts";

const KEYS = 4;
const DELETES_MIN = 0.3;
/** The search for an order takes long where many operations on a key are open at a time. */
const OPERATIONS_MAX = 250;

export function drawCasRun(seed: number): RunOptions {
  return withRegisters(drawRun(seed));
}

export function withRegisters(drawn: RunOptions): RunOptions {
  const { workload, nemesis, ...others } = withModel(drawn);
  const { nodes = 5, replicas = 3 } = others.simulation;
  // One of two voters on layouts is all there are.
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
      expiryRate: 0,
    },
    nemesis: { ...nemesis, dataLossNodes, oneLossAtATime: true, diskSwaps: undefined },
  };
}
