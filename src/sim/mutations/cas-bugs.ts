/**
 * Injected bugs in `cas` buckets: quorums, migration, register GC and acceptor recovery.
 *
 * Register GC removes the rows of deleted registers. It leaves a ballot floor, which makes an
 * acceptor reject delayed messages with older ballots.
 */
import { RegisterMigration } from "../../core/consensus/cas/register-migration.ts";
import { AcceptorRecovery } from "../../core/consensus/cas/acceptor-recovery.ts";
import { AcceptorStore } from "../../core/consensus/cas/acceptor-store.ts";
import { decodeCasValue } from "../../core/consensus/cas/cas-value.ts";
import { Registers } from "../../core/consensus/cas/registers.ts";
import { TombstoneScanner } from "../../core/consensus/cas/tombstone-scanner.ts";
import { JointQuorum } from "../../core/consensus/paxos/joint-quorum.ts";
import type { ChangeFunction } from "../../core/consensus/paxos/operation.ts";
import { PromiseSet } from "../../core/consensus/paxos/promise-set.ts";
import { RegisterRecovery } from "../../core/consensus/paxos/recovery.ts";
import { NO_BALLOT } from "../../core/protocol/ballot.ts";
import { withRegisters } from "../runner/cas-run.ts";
import { PLANS } from "../runner/nemesis.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { frequentRebalances } from "./rebalance-bugs.ts";
import { type Undo, patchMethod, patchGetter } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";

/** A single acceptor satisfies every quorum. */
function minorityQuorum(): Undo {
  return patchGetter(JointQuorum.prototype, "isMet", function (this: JointQuorum) {
    return this.shortfall.got > 0;
  });
}

/** New replicas of a partition start without its registers. */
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

/** Register GC keeps no ballot floor, so old messages are accepted again. */
function registerGcWithoutFloor(): Undo {
  return patchMethod(AcceptorStore.prototype, "floor", () => () => NO_BALLOT);
}

/** A failed register removal is not retried. */
function registerGcNotRetried(): Undo {
  return patchMethod(
    TombstoneScanner.prototype,
    "next",
    (original) =>
      function (this: TombstoneScanner, now, rowsMax) {
        original.call(this, now, rowsMax);
        return [];
      },
  );
}

/**
 * All clients write and delete one key, which is collected immediately, while messages arrive late
 * and nodes crash. Other faults are off, because GC needs all replicas to be available.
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

/** A node reports a value as expired by its own clock, before a majority has accepted that. */
function registerExpiryNotAgreed(): Undo {
  return patchGetter(PromiseSet.prototype, "hasExpired", () => false);
}

/** The fencing token continues from the previous value, so it restarts after a delete or expiry. */
function fencingTokenRestarts(): Undo {
  return patchMethod(
    Registers.prototype,
    "submit",
    (original) =>
      function (this: Registers, now, task) {
        const { operation } = task;
        if (operation === undefined) return original.call(this, now, task);
        const change: ChangeFunction = (current) =>
          operation.change(current, decodeCasValue(current).version.counter + 1);
        original.call(this, now, { ...task, operation: { ...operation, change } });
      },
  );
}

/** Most operations read, and every value has a TTL. */
function onExpiringRegisters(base: RunOptions): RunOptions {
  const options = withRegisters(base);
  return { ...options, workload: { ...options.workload, expiryRate: 1, gets: 8, puts: 1 } };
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
      description: "a register changes as soon as one replica accepts the value",
      checker: "S10",
      apply: minorityQuorum,
      provoke: onRegisters,
    },
  ],
  [
    "registers-not-migrated",
    {
      description: "new replicas of a partition start without its registers",
      checker: "S10",
      apply: registersNotMigrated,
      provoke: onMovingRegisters,
    },
  ],
  [
    "register-gc-without-floor",
    {
      description: "a deleted register is collected without keeping a ballot floor",
      checker: "S10",
      apply: registerGcWithoutFloor,
      provoke: frequentRegisterGc,
    },
  ],
  [
    "register-expiry-not-agreed",
    {
      description: "a register reads as expired before a majority has accepted the expiry",
      checker: "S10",
      apply: registerExpiryNotAgreed,
      provoke: onExpiringRegisters,
    },
  ],
  [
    "fencing-token-restarts",
    {
      description: "the fencing tokens of a register start again after a delete or an expiry",
      checker: "S10",
      apply: fencingTokenRestarts,
      provoke: onRegisters,
    },
  ],
  [
    "register-gc-not-retried",
    {
      description: "a deleted register is never collected if the first attempt fails",
      checker: "B3",
      apply: registerGcNotRetried,
      provoke: onRegisters,
    },
  ],
];

/** A replica that lost its disk votes immediately, without recovering its acceptor state. */
function acceptorRecoverySkipped(): Undo {
  return patchMethod(AcceptorRecovery.prototype, "hasLost", () => () => false);
}

/** A replica that lost its disk recovers a register from the first peer that responds. */
function acceptorRecoveryFromOne(): Undo {
  return patchMethod(RegisterRecovery.prototype, "needed", () => () => 1);
}

/** Disks are lost about as fast as they are recovered, while clients keep writing. */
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
      description: "a replica that lost its disk votes on registers before recovering them",
      checker: "S10",
      apply: acceptorRecoverySkipped,
      provoke: onLostDisks,
    },
  ],
  [
    "acceptor-recovery-from-one",
    {
      description: "a replica that lost its disk recovers a register from only one peer",
      checker: "S10",
      apply: acceptorRecoveryFromOne,
      provoke: onLostDisks,
    },
  ],
];
