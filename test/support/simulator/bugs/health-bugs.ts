/** Injected bugs in what a node reports about itself, which make the verdict wrong. */
import type { CoreCondition } from "#src/core/node/condition.ts";
import { Node } from "#src/core/node/node.ts";
import { NO_FAULTS } from "../runner/nemesis.ts";
import { verdictCluster, type VerdictFault } from "../runner/verdict-check.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod } from "./patch.ts";

function hiding(
  description: string,
  fields: Partial<CoreCondition>,
  verdictFaults: readonly VerdictFault[],
): InjectedBug {
  return {
    description,
    checker: "health-verdict",
    apply: () =>
      patchMethod(
        Node.prototype,
        "condition",
        (original) =>
          function (this: Node, now) {
            return { ...original.call(this, now), ...fields };
          },
      ),
    provoke: (base) => ({
      ...base,
      simulation: verdictCluster(base.simulation.seed, 3),
      nemesis: NO_FAULTS,
      safetyMs: 100,
      unavailableNodes: 0,
      verdictFaults,
    }),
  };
}

export const HEALTH_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "full-disk-counts",
    hiding("a replica with a full disk counts as healthy", { full: null }, ["fill-disk"]),
  ],
  [
    "lost-logs-count",
    hiding("a replica that has lost its logs counts as a voter", { recoveringLogs: [] }, [
      "lose-disk",
      "lose-disk",
    ]),
  ],
  [
    "damage-not-reported",
    hiding("a damaged key leaves the cluster healthy", { damaged: [] }, ["damage-key"]),
  ],
];
