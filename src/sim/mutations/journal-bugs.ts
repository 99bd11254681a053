/** Injected bugs in the journals and their readers. */
import { ChangeFilter } from "../../core/feed/change-filter.ts";
import { JournalMerge } from "../../core/feed/journal-merge.ts";
import { ClusterClock } from "../../core/replication/journal/cluster-clock.ts";
import { NO_STAMP } from "../../core/replication/journal/entry.ts";
import { JournalHandover } from "../../core/replication/journal/handover.ts";
import { Journals } from "../../core/replication/journal/journals.ts";
import { drawElasticRun } from "../runner/elastic-run.ts";
import { withJournal } from "../runner/journal-run.ts";
import { withOrderedKeys } from "../runner/ordered-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { type InjectedBug, ISOLATION } from "./injected-bug.ts";
import { patchGetter, patchMethod, type Undo } from "./patch.ts";
import { withOwnClocks } from "./own-clocks.ts";

export const JOURNAL_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "feed-skips-any-members",
    {
      description: "a change feed goes on however many members are unreachable",
      checker: "change-feeds",
      apply: () => patchMethod(JournalMerge.prototype, "isTooMany", () => () => false),
      provoke: (base) => {
        const pauses = { intervalMsMean: 1_500, durationMsMax: 15_000 };
        return withIsolation({ ...base, nemesis: { ...base.nemesis, pauses } });
      },
    },
  ],
  [
    "feed-trusts-old-entries",
    {
      description: "a change feed delivers an old entry without asking whether it is current",
      checker: "change-feeds",
      apply: () => patchMethod(ChangeFilter.prototype, "isCurrent", () => () => true),
      provoke: withIsolation,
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
      provoke: ({ simulation }) => withJournal(drawElasticRun(simulation.seed)),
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

function omitRepairs(): Undo {
  return patchMethod(Journals.prototype, "persist", (original) => {
    return function (this: Journals, effects, writes, token, entry, canUseReserve) {
      if (entry.stamp === NO_STAMP && writes.length > 0) return effects.persist(writes, token);
      return original.call(this, effects, writes, token, entry, canUseReserve);
    };
  });
}

function splitEntries(): Undo {
  return patchMethod(Journals.prototype, "persist", (original) => {
    return function (this: Journals, effects, writes, token, entry, canUseReserve) {
      const [first, ...others] = entry.rows.map((row) => ({ ...entry, rows: [row] }));
      for (const other of others) this.append(other, true);
      return original.call(this, effects, writes, token, first!, canUseReserve);
    };
  });
}
