/** Injected bugs that break placement and determinism. */
import { Peers } from "#src/core/cluster/membership/peers.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { SimulatedHost } from "#src/sim/cluster/simulated-host.ts";
import type { Undo } from "./patch.ts";
import { patchMethod, undoAll } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { hash32OfWords } from "#src/core/base/hashes/hash.ts";

/** Every fourth write also goes to n1, and nodes accept writes for keys that they do not own. */
function strayCopies(): Undo {
  const stray = nodeId("n1");
  const sends = patchMethod(
    SimulatedHost.prototype,
    "send",
    (original) =>
      function (this: SimulatedHost, to, message) {
        original.call(this, to, message);
        if (message.kind !== "write" || message.id % 4 !== 0 || this.id === stray) return;
        if (to !== stray) original.call(this, stray, message);
      },
  );
  const accepts = patchMethod(Layout.prototype, "isOwner", () => () => true);
  return undoAll([sends, accepts]);
}

/** A counter survives from one run to the next and changes peer costs. */
function stateLeaksBetweenRuns(): Undo {
  let calls = 0;
  return patchMethod(
    Peers.prototype,
    "cost",
    (original) =>
      function (this: Peers, id) {
        calls++;
        // A periodic pattern would repeat itself in some pairs of runs.
        return original.call(this, id) * (hash32OfWords([calls], 0) % 3 === 0 ? 3 : 1);
      },
  );
}

export const CLUSTER_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "stray-copies",
    {
      description: "a node stores keys for which it is not a replica",
      checker: "placement",
      apply: strayCopies,
    },
  ],
  [
    "state-leaks-between-runs",
    {
      description: "a counter leaks from one run into the next",
      checker: "determinism",
      apply: stateLeaksBetweenRuns,
    },
  ],
];
