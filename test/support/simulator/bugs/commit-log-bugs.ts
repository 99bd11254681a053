/** Injected bugs in linearizable buckets: in the commit log, its recovery, and its coordinator. */
import { LogAcceptor } from "#src/core/commit-log/acceptor.ts";
import { LogStore } from "#src/core/commit-log/log-store.ts";
import { LogRecovery } from "#src/core/commit-log/recovery.ts";
import { ReplySearch } from "#src/core/commit-log/reply-search.ts";
import { Term } from "#src/core/commit-log/term.ts";
import { PendingRows } from "#src/core/commit-log/pending-rows.ts";
import { LaterCommands } from "#src/core/commit-log/later-commands.ts";
import { LinearizableOperation } from "#src/core/commit-log/linearizable.ts";
import { withCommands, withLinearizable, withSingleFaults } from "../runner/command-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { type InjectedBug, ISOLATION } from "./injected-bug.ts";
import { patchMethod, type Undo } from "./patch.ts";
import { frequentRebalances } from "./rebalance-bugs.ts";
import { withOwnClocks } from "./own-clocks.ts";
import { briefOutages, targetedRun } from "./targeted-run.ts";

/** The same bug for a promise or an entry would fail an assertion. */
function staleBallotConfirmed(): Undo {
  return patchMethod(LogAcceptor.prototype, "isPreempted", (original) => {
    return function (this: LogAcceptor, request) {
      return request.kind !== "log-confirm" && original.call(this, request);
    };
  });
}

function rowsWrittenBeforeChosen(): Undo {
  return patchMethod(
    LogAcceptor.prototype,
    "handle",
    (original) =>
      function (this: LogAcceptor, now, request, respond) {
        const rejection = original.call(this, now, request, respond);
        if (rejection === undefined && request.kind === "log-accept") {
          this.mergeRecovered(request.partition, request.entry);
        }
        return rejection;
      },
  );
}

/** The log keeps only the last entry, although the one before may be in the rows of one node. */
function logEntryDroppedEarly(): Undo {
  return patchMethod(LogAcceptor.prototype, "mergePrevious", () => () => "merged");
}

/** Votes from earlier in the term count as a confirmation. */
function readNotConfirmed(): Undo {
  return patchMethod(
    Term.prototype,
    "isConfirmed",
    (original) =>
      function (this: Term, round) {
        return this.voters.isQuorum(this.responders) || original.call(this, round);
      },
  );
}

/** The leader reports the entry before its last chosen one. */
function followerMissesLastEntry(): Undo {
  return patchMethod(Term.prototype, "positionIn", (original) => {
    return function (this: Term, ballot) {
      const position = original.call(this, ballot);
      return position && { ...position, sequence: position.sequence - 1 };
    };
  });
}

function leaderTrustsOwnRows(): Undo {
  return patchMethod(Term.prototype, "isCurrent", () => () => true);
}

function planIgnoresPendingCommits(): Undo {
  return patchMethod(PendingRows.prototype, "joinedWith", () => (_key, stored) => stored);
}

function expiryNotAgreed(): Undo {
  return withOwnClocks(patchMethod(LinearizableOperation.prototype, "expiredKeys", () => () => []));
}

function logNotMoved(): Undo {
  return patchMethod(LogRecovery.prototype, "move", () => (now, _partition, done) => done(now));
}

function logRecoverySkipped(): Undo {
  return patchMethod(LogStore.prototype, "isIntact", () => () => true);
}

function resendNotRecognized(): Undo {
  return patchMethod(LinearizableOperation.prototype, "isFirstOfCall", () => () => true);
}

function repliesForgotten(): Undo {
  return patchMethod(ReplySearch.prototype, "lookUp", () => (_now, _partition, _last, call) => {
    return call.isResent ? "unknown" : "absent";
  });
}

/** The command replaces a key of another type before it fails, and the run keeps that view. */
function failedCommandLeaks(): Undo {
  return patchMethod(LaterCommands.prototype, "runOnView", (original) => {
    return function (this: LaterCommands, command, view, settings) {
      const run = original.call(this, command, view, settings);
      if (run === undefined || !("kind" in run)) return run;
      view.clear();
      original.call(this, command, view, settings);
      return run;
    };
  });
}

/** Long ticks, in which several clients change the same keys. */
function onBusyKeys(base: RunOptions): RunOptions {
  const changes = {
    simulation: { nodes: 1, replicas: 1, turnMsMax: 30 },
    workload: { operationsMax: 10 },
  };
  return withCommands(withLinearizable(targetedRun(base, changes)), {
    teams: [2],
    followerRate: 1,
    shapes: ["slot"],
    thinkMsMean: 30,
    expiryRate: 0,
  });
}

/** Three replicas, of which one after another is cut off, while the clients are busy. */
function onChangingLeaders(base: RunOptions): RunOptions {
  const { simulation, workload, nemesis, ...others } = withCommands(withLinearizable(base), {
    thinkMsMean: 100,
    commandsMax: 600,
  });
  const network = { ...simulation.network, lossRate: 0.02, delayMsMean: 2 };
  return {
    ...others,
    simulation: { ...simulation, nodes: 3, replicas: 3, network },
    workload: { ...workload, replicaRate: 1 },
    nemesis: { ...nemesis, dataLossNodes: 0, partitions: ISOLATION },
  };
}

function onExpiringValues(base: RunOptions): RunOptions {
  const run = targetedRun(base, {
    simulation: { wall: { offsetMsMax: 10_000 } },
    nemesis: briefOutages("stop", 300),
  });
  return withCommands(withLinearizable(run), {
    teams: [1, 1, 1, 1, 1, 1],
    thinkMsMean: 150,
    expiryRate: 1,
    shapes: ["tuples"],
  });
}

function onMovingLogs(base: RunOptions): RunOptions {
  const { simulation, ...others } = withLinearizable(frequentRebalances(base));
  // With more replicas, those that stay would usually still have the log.
  return { ...others, simulation: { ...simulation, replicas: 1 } };
}

/** Disks are lost about as fast as they are recovered, while messages are lost too. */
function onLostDisks(base: RunOptions): RunOptions {
  const { simulation, nemesis, ...others } = onChangingLeaders(base);
  const crashes = { intervalMsMean: 500, durationMsMax: 50, silentRate: 0, stopRate: 0 };
  return {
    ...others,
    simulation: { ...simulation, network: { ...simulation.network, lossRate: 0.1 } },
    nemesis: {
      ...nemesis,
      dataLossNodes: 3,
      fullDisks: undefined,
      pauses: undefined,
      crashes: { ...crashes, dataLossRate: 1 },
    },
  };
}

function bug(description: string, apply: () => Undo, provoke = onChangingLeaders): InjectedBug {
  return { description, checker: "serializability", apply, provoke };
}

/** A state checker finds these at once, without waiting for a client to notice. */
function stateBug(checker: string, ...details: Parameters<typeof bug>): InjectedBug {
  return { ...bug(...details), checker };
}

export const COMMIT_LOG_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "stale-ballot-confirmed",
    stateBug("log-votes", "an acceptor confirms a ballot below its promise", staleBallotConfirmed),
  ],
  [
    "rows-written-before-chosen",
    stateBug(
      "log-entries",
      "an acceptor merges an entry into its rows when it accepts it",
      rowsWrittenBeforeChosen,
    ),
  ],
  [
    "log-entry-dropped-early",
    stateBug(
      "log-votes",
      "an entry leaves the logs before a majority has it in its rows",
      logEntryDroppedEarly,
    ),
  ],
  [
    "read-not-confirmed",
    stateBug("log-responses", "a leader answers reads without a quorum", readNotConfirmed),
  ],
  [
    "follower-misses-last-entry",
    stateBug(
      "log-responses",
      "a follower reads rows that lack the last chosen entry",
      followerMissesLastEntry,
    ),
  ],
  [
    "leader-trusts-own-rows",
    bug("a new leader plans from its own rows without a quorum read", leaderTrustsOwnRows),
  ],
  [
    "plan-ignores-pending-commits",
    bug(
      "a plan does not see the commits of its keys that are in flight",
      planIgnoresPendingCommits,
    ),
  ],
  [
    "expiry-not-agreed",
    bug(
      "a value reads as expired before the log has deleted it",
      expiryNotAgreed,
      onExpiringValues,
    ),
  ],
  [
    "failed-command-leaks",
    bug("a run commits the changes of a command that has failed", failedCommandLeaks, onBusyKeys),
  ],
  [
    "resend-not-recognized",
    stateBug("log-responses", "a resent write runs again", resendNotRecognized),
  ],
  [
    "replies-forgotten",
    {
      ...bug("no node remembers the reply of a resent write", repliesForgotten, (base) =>
        withSingleFaults(withLinearizable(base)),
      ),
      checker: "known-outcomes",
    },
  ],
  [
    "log-not-moved",
    stateBug("log-entries", "new owners start without the log", logNotMoved, onMovingLogs),
  ],
  [
    "log-recovery-skipped",
    stateBug("log-votes", "a node with a new disk votes at once", logRecoverySkipped, onLostDisks),
  ],
];
