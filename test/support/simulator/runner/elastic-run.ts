/**
 * Draws runs with membership changes on top of all other faults, for `npm run sim -- --elastic`.
 *
 *     a full run (full-run.ts)   five members, at least 30 virtual seconds and 40 injected faults
 *     in addition                up to three nodes join, members leave or are replaced, changes
 *                                are paused or reverted, and voters are lost
 *
 * Node ids are not reused: a node that has left does not rejoin.
 */
import { Random } from "#src/core/base/random.ts";
import { STRATEGIES } from "#src/core/model/ring/placement/strategies.ts";
import { drawFullRun, FULL_NODES } from "./full-run.ts";
import type { RunOptions } from "./swarm.ts";

const SPARE_NODES = 3;

export function drawElasticRun(seed: number): RunOptions {
  const drawn = drawFullRun(seed);
  const draws = new Random(seed).fork("elastic");
  const waitsForDownNodes = draws.fork("patience").chance(0.7);
  return {
    ...drawn,
    simulation: {
      ...drawn.simulation,
      nodes: FULL_NODES + SPARE_NODES,
      members: FULL_NODES,
      placement: draws.fork("placement").pick(STRATEGIES),
      rebalance: {
        downTimeoutMs: waitsForDownNodes ? 3_600_000 : 3_000,
        transfersMax: draws.fork("fillsMax").pick([1, 4, 16]),
        blockBytes: draws.fork("pageBytes").pick([64, 1_024, 65_536]),
        cleanupDelayMsMax: draws.fork("cleanupDelayMsMax").pick([100, 5_000]),
      },
    },
    nemesis: {
      ...drawn.nemesis,
      changes: {
        intervalMsMean: draws.fork("changes").pick([500, 2_000, 5_000]),
        durationMsMax: 0,
        waitsForDownNodes,
      },
      changePauses: {
        intervalMsMean: draws.fork("changePauses").pick([1_000, 4_000]),
        durationMsMax: 3_000,
      },
    },
  };
}
