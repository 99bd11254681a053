/** Planted bugs of `cas` buckets: who votes, and what is carried over. */
import { RegisterMigration } from "../../core/consensus/cas/register-migration.ts";
import { AcceptorRecovery } from "../../core/consensus/cas/acceptor-recovery.ts";
import { AcceptorStore } from "../../core/consensus/cas/acceptor-store.ts";
import { TombstoneScanner } from "../../core/consensus/cas/tombstone-scanner.ts";
import { JointQuorum } from "../../core/consensus/paxos/joint-quorum.ts";
import { RegisterRecovery } from "../../core/consensus/paxos/recovery.ts";
import { NO_BALLOT } from "../../core/protocol/ballot.ts";
import { withRegisters } from "../runner/cas-run.ts";
import { PLANS } from "../runner/nemesis.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { frequentRebalances } from "./rebalance-bugs.ts";
import { type Undo, patchMethod, patchGetter } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";

/** One owner is enough for everything. */
function minorityQuorum(): Undo {
  return patchGetter(JointQuorum.prototype, "isMet", function (this: JointQuorum) {
    return this.shortfall.got > 0;
  });
}

/** New owners of a partition begin without its registers. */
function registersNotMigrated(): Undo {
  return patchMethod(
    RegisterMigration.prototype,
    "migrate",
    () =>
      function (now, _partition, done) {
        done(now);
      },
  );
}

/** What was removed with a tombstone is as if it had never been. */
function registerGcWithoutFloor(): Undo {
  return patchMethod(AcceptorStore.prototype, "floor", () => () => NO_BALLOT);
}

/** A removal that comes to nothing is not tried again. */
function registerGcNotRetried(): Undo {
  return patchMethod(TombstoneScanner.prototype, "next", () => () => []);
}

/**
 * One key is written and deleted by everybody, and forgotten at once, while messages come late and
 * nodes die. Nothing else is wrong, for only with all owners there anything is forgotten.
 */
function frequentRegisterGc(base: RunOptions): RunOptions {
  const { simulation, workload, nemesis, ...others } = withRegisters(base);
  const { registerGc, config, network } = simulation;
  const noFaults = Object.fromEntries(PLANS.map((plan) => [plan, undefined]));
  const crashes = { silentRate: 0.5, stopRate: 0, dataLossRate: 0 };
  return {
    ...others,
    simulation: {
      ...simulation,
      config: { ...config, requestTimeoutMs: 250 },
      registerGc: { ...registerGc, graceMs: 0 },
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
      ...noFaults,
      dataLossNodes: 0,
      crashes: { intervalMsMean: 2_000, durationMsMax: 300, ...crashes },
    },
  };
}

function onRegisters(base: RunOptions): RunOptions {
  return withRegisters(base);
}

function onMovingRegisters(base: RunOptions): RunOptions {
  const changing = withRegisters(frequentRebalances(base));
  return { ...changing, workload: { ...changing.workload, thinkMsMean: 200, keys: 8 } };
}

export const CAS_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "minority-quorum",
    {
      description: "a register is changed as soon as one owner has accepted it",
      checker: "S10",
      apply: minorityQuorum,
      provoke: onRegisters,
    },
  ],
  [
    "registers-not-migrated",
    {
      description: "new owners of a partition begin without its registers",
      checker: "S10",
      apply: registersNotMigrated,
      provoke: onMovingRegisters,
    },
  ],
  [
    "register-gc-without-floor",
    {
      description: "a deletion is forgotten, and so is that there was anything before it",
      checker: "S10",
      apply: registerGcWithoutFloor,
      provoke: frequentRegisterGc,
    },
  ],
  [
    "register-gc-not-retried",
    {
      description: "a deletion that could not be forgotten at once never is",
      checker: "B3",
      apply: registerGcNotRetried,
      provoke: onRegisters,
    },
  ],
];

/** Planted bugs of owners that lost their votes on registers, and vote again too early. */

/** An owner that lost its disk has the others note that, and votes at once. */
function acceptorRecoverySkipped(): Undo {
  return patchMethod(AcceptorRecovery.prototype, "hasLost", () => () => false);
}

/** An owner that lost its disk learns a register from whoever answers first. */
function acceptorRecoveryFromOne(): Undo {
  return patchMethod(RegisterRecovery.prototype, "needed", () => () => 1);
}

/** Disks are lost as often as they are learned again, and clients change what there is. */
function onLostDisks(base: RunOptions): RunOptions {
  const { simulation, ...others } = withRegisters(base);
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
      dataLossNodes: 3,
      fullDisks: undefined,
      pauses: undefined,
      crashes: {
        intervalMsMean: 1_000,
        durationMsMax: 100,
        silentRate: 0,
        stopRate: 0,
        dataLossRate: 1,
      },
    },
  };
}

export const ACCEPTOR_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "acceptor-recovery-skipped",
    {
      description: "an owner that lost its disk votes on registers before it has learned them",
      checker: "S10",
      apply: acceptorRecoverySkipped,
      provoke: onLostDisks,
    },
  ],
  [
    "acceptor-recovery-from-one",
    {
      description: "an owner that lost its disk learns a register from one other, where all know",
      checker: "S10",
      apply: acceptorRecoveryFromOne,
      provoke: onLostDisks,
    },
  ],
];
