/**
 * Planted bugs of nodes with much to do: they take whatever comes, or choose without looking at who
 * is busy.
 */
import { InFlightLimit } from "../../core/replication/coordinator/in-flight-limit.ts";
import { Reach } from "../../core/cluster/membership/reach.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";
import { patchMethod } from "./patch.ts";
import type { PlantedBug } from "./planted-bug.ts";

/** Many clients that hardly think, and nodes that take two requests at a time. */
function manyForFew(drawn: RunOptions): RunOptions {
  const { simulation, workload } = drawn;
  return {
    ...drawn,
    simulation: { ...simulation, config: { ...simulation.config, inFlightMax: 2 } },
    workload: { ...workload, clients: 24, thinkMsMean: 2 },
  };
}

/** What is configured is forgotten at the first request. */
function limitForgotten(): Undo {
  return patchMethod(
    InFlightLimit.prototype,
    "onAdmitted",
    () =>
      function (this: InFlightLimit) {
        this.value = Number.POSITIVE_INFINITY;
      },
  );
}

/** However late the answers are, as many are let in. */
export function limitFixed(): Undo {
  return patchMethod(
    InFlightLimit.prototype,
    "onAnswered",
    () => function (this: InFlightLimit) {},
  );
}

/** Everybody is as good as everybody else. */
export function costIgnored(): Undo {
  return patchMethod(
    Reach.prototype,
    "cost",
    () =>
      function (this: Reach) {
        return 1;
      },
  );
}

export const LOAD_BUGS: readonly (readonly [string, PlantedBug])[] = [
  [
    "limit-forgotten",
    {
      description: "a node takes however many requests come",
      checker: "B2",
      apply: limitForgotten,
      trouble: manyForFew,
    },
  ],
];
