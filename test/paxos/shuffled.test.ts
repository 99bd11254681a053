/**
 * Checks linearizability (S10) with arbitrary message order and acceptors that lose their disks,
 * and that the checker detects a missing rule of `RegisterRecovery`.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RegisterRecovery } from "#src/core/consensus/paxos/recovery.ts";
import type { LinearizabilityVerdict } from "#src/sim/checks/linearizability.ts";
import { patchMethod, type Undo } from "#src/sim/mutations/patch.ts";
import { ShuffledScenario } from "#src/sim/subsystems/paxos/shuffled-scenario.ts";

const SEEDS = 25 * Number(process.env["GRAMME_TEST_SEEDS"] ?? 200);
const BUG_SEEDS_MAX = 60_000;

function run(seed: number): LinearizabilityVerdict {
  const acceptors = seed % 4 === 0 ? 5 : 3;
  return new ShuffledScenario(seed, { acceptors, operations: 4, losses: 1 + (seed % 3) }).run();
}

test(`${SEEDS} registers are linearizable with shuffled messages and lost disks`, () => {
  for (let seed = 1; seed <= SEEDS; seed++) assert.equal(run(seed), "linearizable", `seed ${seed}`);
});

const BUGS: readonly (readonly [string, () => Undo])[] = [
  [
    "no new epoch starts",
    () => patchMethod(ShuffledScenario.prototype, "beginFence", () => () => 0),
  ],
  [
    "only one peer is queried",
    () => patchMethod(RegisterRecovery.prototype, "needed", () => () => 1),
  ],
];

for (const [description, inject] of BUGS) {
  test(`S10 detects a violation if ${description} before an acceptor votes again`, (t) => {
    const undo = inject();
    try {
      let seed = 1;
      while (seed <= BUG_SEEDS_MAX && run(seed) !== "violated") seed++;
      assert.ok(seed <= BUG_SEEDS_MAX, `not found in ${BUG_SEEDS_MAX} seeds`);
      t.diagnostic(`found by seed ${seed}`);
    } finally {
      undo();
    }
  });
}
