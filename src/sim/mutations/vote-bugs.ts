/** Planted bugs of owners that lost their votes on registers, and vote again too early. */
import { Mender } from "../../core/consensus/cas/mender.ts";
import { Recovery } from "../../core/consensus/paxos/recovery.ts";
import { withRegisters } from "../runner/cas-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";
import { patchMethod } from "./patch.ts";
import type { PlantedBug } from "./planted-bug.ts";

/** An owner that lost its disk has the others note that, and votes at once. */
function lossForgotten(): Undo {
  return patchMethod(Mender.prototype, "hasLost", () => () => false);
}

/** An owner that lost its disk learns a register from whoever answers first. */
function learnedFromOne(): Undo {
  return patchMethod(Recovery.prototype, "needed", () => () => 1);
}

/** Disks are lost as often as they are learned again, and clients change what there is. */
function onLostDisks(drawn: RunOptions): RunOptions {
  const { simulation, ...others } = withRegisters(drawn);
  const { workload, nemesis } = others;
  const lossy = { lossRate: 0.1, duplicateRate: 0, lateRate: 0, delayMsMean: 1 };
  return {
    ...others,
    simulation: {
      ...simulation,
      nodes: 3,
      replicas: 3,
      network: { ...simulation.network, ...lossy },
      disk: { ...simulation.disk, syncMsMean: 0.5 },
    },
    workload: { ...workload, clients: 4, keys: 4, thinkMsMean: 50, puts: 2, gets: 2 },
    nemesis: {
      ...nemesis,
      forgetful: 3,
      fullDisks: undefined,
      pauses: undefined,
      crashes: {
        everyMs: 1_000,
        lastsMsMax: 100,
        silentRate: 0,
        stopRate: 0,
        forgetRate: 1,
      },
    },
  };
}

export const VOTE_BUGS: readonly (readonly [string, PlantedBug])[] = [
  [
    "loss-forgotten",
    {
      description: "an owner that lost its disk votes on registers before it has learned them",
      checker: "S10",
      apply: lossForgotten,
      trouble: onLostDisks,
    },
  ],
  [
    "learned-from-one",
    {
      description: "an owner that lost its disk learns a register from one other, where all know",
      checker: "S10",
      apply: learnedFromOne,
      trouble: onLostDisks,
    },
  ],
];
