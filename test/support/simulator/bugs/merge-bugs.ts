/** Injected bugs in merging records and counters. Each behaves correctly in simple cases. */
import { joinContexts } from "#src/core/model/causality/context.ts";
import { compareTimes } from "#src/core/model/causality/hybrid-time.ts";
import { CausalRecord } from "#src/core/model/causality/record.ts";
import { registerTime } from "#src/core/model/causality/register.ts";
import { Draft } from "#src/core/plans/draft.ts";
import { Replica } from "#src/core/replica/replica.ts";
import { withCommands } from "../runner/command-run.ts";
import { type Undo, patchMethod } from "./patch.ts";
import type { InjectedBug } from "./injected-bug.ts";

/** The join keeps only the concurrent value with the newest timestamp. */
function newestOnly(): Undo {
  return patchMethod(
    CausalRecord.prototype,
    "join",
    (original) =>
      function (this: CausalRecord, other) {
        const joined = original.call(this, other);
        if (joined.dots.length < 2) return joined;
        const [newest] = joined.dots.toSorted((left, right) =>
          compareTimes(registerTime(right.payload), registerTime(left.payload)),
        );
        return new CausalRecord(joined.context, [newest!]);
      },
  );
}

/** The join treats a tombstone as an absent record and drops it in favor of a value. */
function tombstoneDropped(): Undo {
  return patchMethod(
    CausalRecord.prototype,
    "join",
    (original) =>
      function (this: CausalRecord, other) {
        if (this.isTombstone && !other.isTombstone) return other;
        if (other.isTombstone && !this.isTombstone && !coversAll(other, this)) return this;
        return original.call(this, other);
      },
  );
}

function coversAll(tombstone: CausalRecord, record: CausalRecord): boolean {
  return joinContexts(tombstone.context, record.context) === tombstone.context;
}

/** A replica reports success for a read repair without storing it. */
function repairIgnored(): Undo {
  return patchMethod(Replica.prototype, "repair", () => () => true);
}

/** A counter mutation replaces all siblings on its coordinator, as a put does. */
function counterOverwritesSiblings(): Undo {
  return patchMethod(Draft.prototype, "changes", (original) => {
    return function* (this: Draft, opened, rows) {
      const changes = yield* original.call(this, opened, rows);
      if ("kind" in changes) return changes;
      return changes.map(({ delta, ...change }) => {
        const context = joinContexts(opened.view.stored.header.context, delta.context);
        return { ...change, delta: new CausalRecord(context, delta.dots) };
      });
    };
  });
}

export const MERGE_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "newest-only",
    {
      description: "the join keeps only the newest of several concurrent values",
      checker: "lost-writes",
      apply: newestOnly,
    },
  ],
  [
    "tombstone-dropped",
    {
      description: "the join drops a tombstone in favor of a value",
      checker: "resurrection",
      apply: tombstoneDropped,
    },
  ],
  [
    "repair-ignored",
    {
      description: "a replica ignores read repairs",
      checker: "convergence",
      apply: repairIgnored,
    },
  ],
  [
    "counter-overwrites-siblings",
    {
      description: "an addition to a counter replaces the counts of other nodes",
      checker: "counters",
      apply: counterOverwritesSiblings,
      provoke: withCommands,
    },
  ],
];
