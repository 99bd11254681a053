/** Injected bugs in what a node reports about itself, which make the verdict wrong. */
import type { CoreCondition } from "#src/core/node/condition.ts";
import { Node } from "#src/core/node/node.ts";
import { DiskHealth } from "#src/core/routing/load/disk-health.ts";
import { NO_FAULTS } from "../runner/nemesis.ts";
import { verdictCluster, type VerdictFault, type VerdictTiming } from "../runner/verdict-check.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo } from "./patch.ts";

function hiding(
  description: string,
  fields: Partial<CoreCondition>,
  verdictFaults: readonly VerdictFault[],
  verdictTiming?: VerdictTiming,
): InjectedBug {
  const apply = (): Undo =>
    patchMethod(
      Node.prototype,
      "condition",
      (original) =>
        function (this: Node, now) {
          return { ...original.call(this, now), ...fields };
        },
    );
  return verdictBug(description, apply, verdictFaults, verdictTiming);
}

function verdictBug(
  description: string,
  apply: () => Undo,
  verdictFaults: readonly VerdictFault[],
  verdictTiming: VerdictTiming = "idle",
): InjectedBug {
  return {
    description,
    checker: "health-verdict",
    apply,
    provoke: (base) => ({
      ...base,
      simulation: verdictCluster(base.simulation.seed, 3),
      nemesis: NO_FAULTS,
      safetyMs: 100,
      unavailableNodes: 0,
      verdictFaults,
      verdictTiming,
    }),
  };
}

export const HEALTH_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "full-disk-counts",
    hiding("a replica with a full disk counts as healthy", { full: null }, ["fill-disk"]),
  ],
  [
    "hung-disk-counts",
    hiding("a replica whose disk hangs counts toward a safe stop", { stalledWriteMs: 0 }, [
      "hang-disk",
    ]),
  ],
  [
    "equally-stalled-disks-count",
    hiding(
      "disks count for writes if all of them are stalled",
      { stalledWriteMs: 0 },
      ["stall-disk", "stall-disk", "stall-disk"],
      "loaded",
    ),
  ],
  [
    "slow-disk-is-stalled",
    verdictBug(
      "a disk whose writes complete in time does not count because it is slow",
      () =>
        patchMethod(
          DiskHealth.prototype,
          "stalledWriteMs",
          () =>
            function (this: DiskHealth, now) {
              const { latencyMs } = this.report(now);
              return latencyMs > 20 ? latencyMs : 0;
            },
        ),
      ["slow-disk", "slow-disk"],
      "loaded",
    ),
  ],
  [
    "idle-disk-not-probed",
    verdictBug(
      "an idle node does not notice that its disk hangs",
      () => patchMethod(DiskHealth.prototype, "probeIfIdle", () => () => {}),
      ["hang-disk", "hang-disk"],
    ),
  ],
  [
    "stop-without-probe",
    verdictBug(
      "safe-to-stop relies on writes from before the disk began to hang",
      () => patchMethod(DiskHealth.prototype, "probe", () => (_now, done) => done()),
      ["hang-disk"],
      "sudden",
    ),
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
