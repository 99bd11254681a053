/** Planted bugs of a layout that changes: steps that could be left out, and lose writes then. */
import { bitCount, Tally } from "../../core/replication/coordinator/quorum.ts";
import { Giver } from "../../core/cluster/rebalance/giver.ts";
import { Leftovers } from "../../core/cluster/rebalance/leftovers.ts";
import { Tellings } from "../../core/cluster/rebalance/tellings.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";
import { patchGetter, patchMethod, undoAll } from "./patch.ts";
import type { PlantedBug } from "./planted-bug.ts";

/** While a partition moves, W of all who have to do with it hold a write, old or new. */
function anySideEnough(): Undo {
  return patchGetter(Tally.prototype, "isMet", function (this: Tally) {
    return bitCount(this.yes | this.stoodIn) >= this.needed;
  });
}

/** A new owner takes a few rows for all. */
function filledWithOnePage(): Undo {
  return patchMethod(
    Giver.prototype,
    "answer",
    (original) =>
      function (this: Giver, from, ask) {
        const told = original.call(this, from, ask);
        return told === undefined ? undefined : { ...told, isLast: true };
      },
  );
}

/** What is not owned any more stays for ever. */
function straysKept(): Undo {
  return undoAll([
    patchMethod(Leftovers.prototype, "advance", () => () => {}),
    patchGetter(Leftovers.prototype, "nextDeadline", () => Number.POSITIVE_INFINITY),
    patchGetter(Leftovers.prototype, "isCounted", () => true),
  ]);
}

/** Members tell how far they are all the time, whether it is new or not: in some seconds. */
function toldAllTheTime(): Undo {
  return patchMethod(
    Tellings.prototype,
    "done",
    (original) =>
      function (this: Tellings, now, isRepeated) {
        original.call(this, now, isRepeated);
        if (now % 20_000 < 1_000) this.soon(now + 1);
      },
  );
}

/** Members come and go all the time, and everything is written and read at quorum. */
export function alwaysChanging(drawn: RunOptions): RunOptions {
  const { simulation, workload, nemesis } = drawn;
  return {
    ...drawn,
    simulation: {
      ...simulation,
      nodes: 8,
      members: 4,
      replicas: 3,
      changes: { awayMs: 3_600_000, pageBytes: 64, trashMs: 10, stepEveryMs: 20, repeatMs: 50 },
    },
    workload: { ...workload, r: ["quorum"], w: ["quorum"], sessionRate: 0, deletes: 0, keys: 20 },
    nemesis: {
      ...nemesis,
      forgetful: 0,
      damage: undefined,
      fullDisks: undefined,
      changes: { everyMs: 300, lastsMsMax: 0, isPatient: true },
    },
  };
}

export const CHANGE_BUGS: readonly (readonly [string, PlantedBug])[] = [
  [
    "any-side-enough",
    {
      description: "while a partition moves, W of old and new owners together hold a write",
      checker: "S6",
      apply: anySideEnough,
      trouble: alwaysChanging,
    },
  ],
  [
    "filled-with-one-page",
    {
      description: "a new owner serves with a part of the rows that the old ones had",
      checker: "S9",
      apply: filledWithOnePage,
      trouble: alwaysChanging,
    },
  ],
  [
    "strays-kept",
    {
      description: "rows stay where nobody owns them any more",
      checker: "L1",
      apply: straysKept,
      trouble: alwaysChanging,
    },
  ],
  [
    "told-all-the-time",
    {
      description: "members tell how far they are again and again, without a pause",
      checker: "B4",
      apply: toldAllTheTime,
      trouble: alwaysChanging,
    },
  ],
];
