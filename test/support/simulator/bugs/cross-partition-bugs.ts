/** Injected bugs in transactions across partitions that a state checker must find. */
import { LinearizableOperation } from "#src/core/commit-log/linearizable.ts";
import { Term } from "#src/core/commit-log/term.ts";
import { CrossPartition } from "#src/core/cross-partition/cross-partition.ts";
import { DecisionRows } from "#src/core/cross-partition/decision-rows.ts";
import { FinishPlan } from "#src/core/cross-partition/participant.ts";
import { CommitSteps, NO_ATTEMPT } from "#src/core/cross-partition/steps.ts";
import { HeldScopes } from "#src/core/plans/held-scopes.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { COMMIT_FAULTS } from "../runner/narrow-windows.ts";
import { withJournal } from "../runner/journal-run.ts";
import { withCommands, withThirdBucket } from "../runner/command-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { onSpreadKeys } from "./cross-partition-history-bugs.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo } from "./patch.ts";

function holdsIgnoredBy(operation: ClientRequest["operation"]): Undo {
  return patchMethod(LinearizableOperation.prototype, "proceed", (original) => {
    return function (this: LinearizableOperation, now) {
      if (this.admitted.request.operation !== operation) return original.call(this, now);
      const undo = patchMethod(HeldScopes.prototype, "ofKey", () => () => undefined);
      try {
        original.call(this, now);
      } finally {
        undo();
      }
    };
  });
}

function onShortRun(base: RunOptions, changes?: Parameters<typeof onSpreadKeys>[1]): RunOptions {
  return { ...withCommands(onSpreadKeys(base, changes), { commandsMax: 80 }), safetyMs: 2_000 };
}

function onChangingLeaders(base: RunOptions): RunOptions {
  const windows = { intervalMsMean: 50, durationMsMax: 50, kinds: COMMIT_FAULTS };
  return onShortRun(base, { nemesis: { windows } });
}

/** Transactions on different scopes have their homes in the same logs. */
function onSharedHomes(base: RunOptions): RunOptions {
  const teams = Array.from({ length: 12 }, () => 1);
  return withCommands(onShortRun(base), { teams });
}

export const CROSS_PARTITION_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "holds-not-inherited",
    {
      description: "a new term forgets the holds of its log",
      checker: "held-scopes",
      apply: () => patchMethod(HeldScopes.prototype, "inherit", () => () => {}),
      provoke: onChangingLeaders,
    },
  ],
  [
    "held-scope-read",
    {
      description: "a get does not wait for the hold of its scope",
      checker: "held-scopes",
      apply: () => holdsIgnoredBy("get"),
      provoke: (base) => onShortRun(base),
    },
  ],
  [
    "held-scope-written",
    {
      description: "a put does not wait for the hold of its scope",
      checker: "held-scopes",
      apply: () => holdsIgnoredBy("put"),
      provoke: (base) => onShortRun(base),
    },
  ],
  [
    "hold-not-watched",
    {
      description: "a participant never asks for a decision, so a lost finish leaves it held",
      checker: "held-scopes",
      apply: () => patchMethod(CommitSteps.prototype, "watch", () => () => {}),
      provoke: onChangingLeaders,
    },
  ],
  [
    "prepare-sent-twice",
    {
      description: "a home sends each prepare twice",
      checker: "decisions",
      apply: () =>
        patchMethod(CommitSteps.prototype, "send", (original) => {
          return function (this: CommitSteps, key, body, options, done) {
            original.call(this, key, body, options, done);
            if (body.step?.kind === "prepare") original.call(this, key, body, options, () => {});
          };
        }),
      provoke: (base) => onShortRun(base),
    },
  ],
  [
    "scopes-out-of-order",
    {
      description: "a home prepares its participants in descending order",
      checker: "decisions",
      apply: () =>
        patchMethod(CrossPartition.prototype, "divide", (original) => {
          return function (this: CrossPartition, admitted) {
            const own = original.call(this, admitted);
            if (own.divided === undefined) return own;
            return { ...own, divided: { ...own.divided, others: own.divided.others.toReversed() } };
          };
        }),
      provoke: (base) => onShortRun(base),
    },
  ],
  [
    "inherited-hold-dropped",
    {
      description: "a participant that would ask for a decision assumes that there is none",
      checker: "decisions",
      apply: () =>
        patchMethod(CommitSteps.prototype, "ask", (original) => {
          return function (this: CommitSteps, attempt, done) {
            original.call(this, { ...attempt, attempt: NO_ATTEMPT }, (now, decision) => {
              const isVerifying = attempt.attempt === NO_ATTEMPT;
              done(now, isVerifying ? decision : { attempt: NO_ATTEMPT, scopes: [] });
            });
          };
        }),
      provoke: onChangingLeaders,
    },
  ],
  [
    "intent-applied-in-part",
    {
      description: "a finish leaves out the first delta of its intent",
      checker: "decisions",
      apply: () =>
        patchMethod(FinishPlan.prototype, "run", (original) => {
          return function (this: FinishPlan, now, write) {
            const planned = original.call(this, now, write);
            if (planned.kind !== "commit" || planned.changes.length < 2) return planned;
            return { ...planned, changes: planned.changes.slice(1) };
          };
        }),
      provoke: (base) => onShortRun(base),
    },
  ],
  [
    "decision-row-shared",
    {
      description: "all attempts of a term use one decision row, even while a participant needs it",
      checker: "decisions",
      apply: () =>
        patchMethod(DecisionRows.prototype, "take", (original) => {
          const rows = new WeakMap<DecisionRows, Parameters<DecisionRows["giveBack"]>[0]>();
          return function (this: DecisionRows, now, done) {
            if (rows.has(this)) return done(now, rows.get(this));
            original.call(this, now, (at, key) => {
              if (key !== undefined) rows.set(this, key);
              done(at, key);
            });
          };
        }),
      provoke: onSharedHomes,
    },
  ],
  [
    "journals-not-awaited",
    {
      description: "a step follows another one that only its leader has journaled",
      checker: "journaled-steps",
      apply: () =>
        patchMethod(Term.prototype, "awaitJournals", () => (now, done) => done(now, true)),
      provoke: (base) => withThirdBucket(withJournal(onShortRun(base))),
    },
  ],
]);
