/** Injected bugs in the journals and their readers. */
import { CommitSequences } from "#src/core/feed/commit-sequences.ts";
import { DynamoFilter, type Verdict } from "#src/core/feed/dynamo-filter.ts";
import { JournalMerge } from "#src/core/feed/journal-merge.ts";
import { ClusterClock } from "#src/core/journal/cluster-clock.ts";
import { NO_STAMP } from "#src/core/journal/entry.ts";
import { JournalHandover } from "#src/core/journal/handover.ts";
import { JournalAppender } from "#src/core/journal/appender.ts";
import { withLinearizable } from "../runner/command-run.ts";
import { withJournal } from "../runner/journal-run.ts";
import { withOrderedKeys } from "../runner/ordered-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { type InjectedBug, ISOLATION } from "./injected-bug.ts";
import { patchGetter, patchMethod, type Undo } from "./patch.ts";
import { withOwnClocks } from "./own-clocks.ts";
import { onMovingRows } from "./rebalance-bugs.ts";
import { targetedRun } from "./targeted-run.ts";

export const JOURNAL_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "feed-skips-any-members",
    {
      description: "a change feed goes on without a gap, however many journals it lacks",
      checker: "change-feeds",
      apply: () => patchMethod(JournalMerge.prototype, "needed", () => () => []),
      provoke: onLostQuorums,
    },
  ],
  [
    "feed-ignores-copysets",
    {
      description: "a change feed reports a gap after the loss of nodes that share no partition",
      checker: "change-feeds",
      apply: () =>
        patchMethod(JournalMerge.prototype, "needed", () => (missing) => {
          return missing.length < 2 ? [] : missing.map(({ member }) => member);
        }),
      provoke: onUnrelatedLosses,
    },
  ],
  [
    "feed-trusts-old-entries",
    {
      description: "a change feed delivers an old entry without reading its key afterwards",
      checker: "change-feeds",
      apply: () => changeVerdicts((verdict) => ({ ...verdict, read: "never" })),
      provoke: onLateWrites,
    },
  ],
  [
    "feed-drops-late-writes",
    {
      description: "a change feed reads the key in place of a write that may have been replaced",
      checker: "change-feeds",
      apply: () =>
        changeVerdicts((verdict) => ({ ...verdict, isPassed: verdict.read === "never" })),
      provoke: onLateWrites,
    },
  ],
  [
    "cursor-lacks-sequences",
    {
      description: "a cursor does not record the last commit of each partition",
      checker: "change-feeds",
      apply: () => patchMethod(CommitSequences.prototype, "snapshot", () => () => () => new Map()),
      provoke: (base) => withIsolation(withLinearizable(targetedRun(base))),
    },
  ],
  [
    "journal-lacks-repairs",
    {
      description: "a member does not journal hints, repairs and expiries",
      checker: "change-feeds",
      apply: omitRepairs,
      provoke: withIsolation,
    },
  ],
  [
    "journal-not-handed-over",
    {
      description: "a leaving member is removed together with its journals",
      checker: "change-feeds",
      apply: () => patchGetter(JournalHandover.prototype, "pendingCount", () => 0),
      provoke: (base) => withJournal(onMovingRows(base)),
    },
  ],
  [
    "journal-splits-batches",
    {
      description: "a member journals each row of a batch as an entry of its own",
      checker: "restored-states",
      apply: splitEntries,
      provoke: (base) => withJournal(withOrderedKeys(base)),
    },
  ],
  [
    "cluster-time-ignores-peers",
    {
      description: "the time of a journal entry comes from the local clock alone",
      checker: "restored-states",
      apply: () => withOwnClocks(patchMethod(ClusterClock.prototype, "observe", () => () => {})),
      provoke: (base) => {
        const simulation = { ...base.simulation, wall: { offsetMsMax: 3_000 } };
        return withIsolation(withOrderedKeys({ ...base, simulation }));
      },
    },
  ],
]);

function withIsolation(base: RunOptions): RunOptions {
  return withJournal({ ...base, nemesis: { ...base.nemesis, partitions: ISOLATION } });
}

/** Often both members that have some write lose their disks before the feeds have read it. */
function onLostQuorums(base: RunOptions): RunOptions {
  const diskSwaps = { intervalMsMean: 1_500, durationMsMax: 500, kinds: ["lost"] } as const;
  const run = targetedRun(base, {
    simulation: { nodes: 3, network: { lossRate: 0.2 } },
    workload: { buckets: ["default", "strict", "siblings"], keys: 2, gets: 0, thinkMsMean: 50 },
    nemesis: { diskSwaps, dataLossNodes: 2 },
  });
  return withJournal({ ...run, safetyMs: 5_000 });
}

/** Two nodes lose their disks together. Among so many, they often share no partition. */
function onUnrelatedLosses(base: RunOptions): RunOptions {
  const diskSwaps = { intervalMsMean: 500, durationMsMax: 3_000, kinds: ["lost"] } as const;
  const run = targetedRun(base, {
    simulation: { nodes: 11 },
    workload: { thinkMsMean: 500 },
    nemesis: { diskSwaps, dataLossNodes: 2 },
  });
  return withJournal({ ...run, safetyMs: 4_000 });
}

/** Late hints bring a replica writes that the other side of a partition has replaced. */
function onLateWrites(base: RunOptions): RunOptions {
  const config = { hintDeliveryDelayMs: 8_000, readRepair: false };
  const run = targetedRun(base, {
    simulation: { nodes: 5, config },
    workload: { buckets: ["default"], gets: 0, keys: 10, thinkMsMean: 300, timeoutMs: [100] },
    nemesis: { partitions: { ...ISOLATION, kinds: ["split"], durationMsMax: 8_000 } },
  });
  return withJournal({ ...run, safetyMs: 25_000 });
}

function changeVerdicts(change: (verdict: Verdict) => Verdict): Undo {
  return patchMethod(DynamoFilter.prototype, "judge", (original) => {
    return function (this: DynamoFilter, entry) {
      const verdict = original.call(this, entry);
      return verdict && change(verdict);
    };
  });
}

function omitRepairs(): Undo {
  return patchMethod(JournalAppender.prototype, "persist", (original) => {
    return function (this: JournalAppender, effects, writes, token, entry, canUseReserve) {
      if (entry.stamp === NO_STAMP && writes.length > 0) return effects.persist(writes, token);
      return original.call(this, effects, writes, token, entry, canUseReserve);
    };
  });
}

function splitEntries(): Undo {
  return patchMethod(JournalAppender.prototype, "persist", (original) => {
    return function (this: JournalAppender, effects, writes, token, entry, canUseReserve) {
      const [first, ...others] = entry.rows.map((row) => ({ ...entry, rows: [row] }));
      for (const other of others) this.append(other, true);
      return original.call(this, effects, writes, token, first!, canUseReserve);
    };
  });
}
