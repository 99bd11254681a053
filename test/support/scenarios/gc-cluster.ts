/**
 * A simulated five-node cluster that runs tombstone GC every second, and the key used by the
 * tombstone and expiry scenarios.
 */
import type { Key } from "#src/core/model/keys/key.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";

export const KEY = "k";
export const ID: Key = keyIn("default", KEY);
export const FAST_GC = { intervalMs: 1_000, gcEpochMs: 500, resendMs: 100, retryMsMax: 2_000 };

export function cluster(options: Partial<SimulationOptions> = {}): Simulation {
  const sim = new Simulation({ seed: 1, nodes: 5, replicas: 3, tombstoneGc: FAST_GC, ...options });
  sim.runFor(200);
  return sim;
}
