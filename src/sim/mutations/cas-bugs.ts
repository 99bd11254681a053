/** Planted bugs of `cas` buckets: who votes, and what is carried over. */
import { NO_BALLOT } from "../../core/protocol/ballot.ts";
import { Carrier } from "../../core/consensus/cas/carrier.ts";
import { VoteRows } from "../../core/consensus/cas/vote-rows.ts";
import { Walk } from "../../core/consensus/cas/walk.ts";
import { Majorities } from "../../core/consensus/paxos/majorities.ts";
import { withRegisters } from "../runner/cas-run.ts";
import { PLANS } from "../runner/nemesis.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { alwaysChanging } from "./change-bugs.ts";
import type { Undo } from "./patch.ts";
import { patchGetter, patchMethod } from "./patch.ts";
import type { PlantedBug } from "./planted-bug.ts";

/** One owner is enough for everything. */
function minorityEnough(): Undo {
  return patchGetter(Majorities.prototype, "isMet", function (this: Majorities) {
    return this.lack.got > 0;
  });
}

/** New owners of a partition begin without its registers. */
function registersLeftBehind(): Undo {
  return patchMethod(
    Carrier.prototype,
    "carry",
    () =>
      function (now, _partition, done) {
        done(now);
      },
  );
}

/** What was removed with a tombstone is as if it had never been. */
function removedWithoutFloor(): Undo {
  return patchMethod(VoteRows.prototype, "floor", () => () => NO_BALLOT);
}

/** A removal that comes to nothing is not tried again. */
function missedTombstonesStay(): Undo {
  return patchMethod(Walk.prototype, "next", () => () => []);
}

/**
 * One key is written and deleted by everybody, and forgotten at once, while messages come late and
 * nodes die. Nothing else is wrong, for only with all owners there anything is forgotten.
 */
function forgottenAllTheTime(drawn: RunOptions): RunOptions {
  const { simulation, workload, nemesis, ...others } = withRegisters(drawn);
  const { forgetting, config, network } = simulation;
  const calm = Object.fromEntries(PLANS.map((plan) => [plan, undefined]));
  const crashes = { silentRate: 0.5, stopRate: 0, forgetRate: 0 };
  return {
    ...others,
    simulation: {
      ...simulation,
      config: { ...config, requestTimeoutMs: 250 },
      forgetting: { ...forgetting, restMs: 0 },
      network: { ...network, delayMsMean: 1, lossRate: 0, lateRate: 0.1, lateMsMin: 50 },
      disk: { syncMs: 0, syncMsMean: 0.1 },
    },
    workload: {
      ...workload,
      clients: 4,
      keys: 1,
      puts: 2,
      deletes: 2,
      thinkMsMean: 200,
      contextRate: 0.3,
      timeoutMs: [0],
      retries: [5],
    },
    nemesis: {
      ...nemesis,
      ...calm,
      forgetful: 0,
      crashes: { everyMs: 2_000, lastsMsMax: 300, ...crashes },
    },
  };
}

function onRegisters(drawn: RunOptions): RunOptions {
  return withRegisters(drawn);
}

function onMovingRegisters(drawn: RunOptions): RunOptions {
  const changing = withRegisters(alwaysChanging(drawn));
  return { ...changing, workload: { ...changing.workload, thinkMsMean: 200, keys: 8 } };
}

export const CAS_BUGS: readonly (readonly [string, PlantedBug])[] = [
  [
    "minority-enough",
    {
      description: "a register is changed as soon as one owner has accepted it",
      checker: "S10",
      apply: minorityEnough,
      trouble: onRegisters,
    },
  ],
  [
    "registers-left-behind",
    {
      description: "new owners of a partition begin without its registers",
      checker: "S10",
      apply: registersLeftBehind,
      trouble: onMovingRegisters,
    },
  ],
  [
    "removed-without-floor",
    {
      description: "a deletion is forgotten, and so is that there was anything before it",
      checker: "S10",
      apply: removedWithoutFloor,
      trouble: forgottenAllTheTime,
    },
  ],
  [
    "missed-tombstones-stay",
    {
      description: "a deletion that could not be forgotten at once never is",
      checker: "B3",
      apply: missedTombstonesStay,
      trouble: onRegisters,
    },
  ],
];
