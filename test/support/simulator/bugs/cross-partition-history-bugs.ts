/** Injected bugs in transactions across partitions that the history of the clients must show. */
import { LinearizableOperation } from "#src/core/commit-log/linearizable.ts";
import { CrossPartition } from "#src/core/cross-partition/cross-partition.ts";
import { PreparePlan } from "#src/core/cross-partition/participant.ts";
import { CommitSteps } from "#src/core/cross-partition/steps.ts";
import { HeldScopes } from "#src/core/plans/held-scopes.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import { stepOf } from "#src/core/protocol/requests.ts";
import { emptyReceipt } from "#src/core/quorum/operation.ts";
import { withCommands, withLinearizable } from "../runner/command-run.ts";
import { COMMIT_FAULTS } from "../runner/narrow-windows.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo } from "./patch.ts";
import { targetedRun } from "./targeted-run.ts";

type Changes = Parameters<typeof targetedRun>[1];

const WINDOWS = { windows: { intervalMsMean: 100, durationMsMax: 50, kinds: COMMIT_FAULTS } };

const BUGS: Record<string, Omit<InjectedBug, "checker">> = {
  "checked-part-not-held": {
    description: "a participant that only checks does not hold its scope, which allows write skew",
    apply: () =>
      patchMethod(PreparePlan.prototype, "run", (original) => {
        return function (this: PreparePlan, now, write) {
          const planned = original.call(this, now, write);
          if (planned?.kind !== "commit" || planned.changes.length > 0) return planned;
          const { env, admitted } = write;
          return planned.onQuorum(emptyReceipt(env, admitted), { admitted, failed: 0 }) as Outcome;
        };
      }),
    provoke: (base) => onSpreadKeys(base),
  },
  "get-ignores-holds": {
    description: "a get or a query reads a held scope, which may lack an acknowledged transaction",
    apply: () =>
      patchMethod(LinearizableOperation.prototype, "proceed", (original) => {
        return function (this: LinearizableOperation, now) {
          const { operation, later } = this.admitted.request;
          const isRead = operation === "get" || operation === "query";
          if (!isRead || later.length > 0) return original.call(this, now);
          const undo = patchMethod(HeldScopes.prototype, "ofKey", () => () => undefined);
          return during(undo, () => original.call(this, now));
        };
      }),
    provoke: (base) => onSpreadKeys(base),
  },
  "ask-ignores-open-attempts": {
    description: "a home reports an attempt as aborted that can still commit",
    apply: () =>
      patchMethod(CrossPartition.prototype, "planOf", (original) => {
        return function (this: CrossPartition, admitted) {
          const plan = original.call(this, admitted);
          if (stepOf(admitted.request)?.kind !== "ask") return plan;
          const run: NonNullable<typeof plan>["run"] = (now, write) => {
            this.open.has = () => false;
            const undo = (): void => void Reflect.deleteProperty(this.open, "has");
            return during(undo, () => plan!.run(now, write));
          };
          return { ...plan!, run };
        };
      }),
    provoke: (base) => onSpreadKeys(base, { simulation: { network: { delayMsMean: 30 } } }),
  },
  "finish-drops-last-part": {
    description: "a home that has committed tells its last participant to drop its part",
    apply: () =>
      patchMethod(CommitSteps.prototype, "finish", (original) => {
        return function (this: CommitSteps, now, kind, attempt, scopes, done) {
          original.call(this, now, "drop", attempt, scopes.slice(-1));
          original.call(this, now, kind, attempt, scopes.slice(0, -1), done);
        };
      }),
    provoke: (base) => onSpreadKeys(base),
  },
  "home-ignores-stored-reply": {
    description: "a home runs a resent transaction again, although it has committed",
    apply: () =>
      patchMethod(LinearizableOperation.prototype, "isFirstOfCall", (original) => {
        return function (this: LinearizableOperation, now) {
          return stepOf(this.admitted.request)?.kind === "decide" || original.call(this, now);
        };
      }),
    provoke: (base) => onSpreadKeys(base, { nemesis: WINDOWS }),
  },
  "participant-token-goes-back": {
    description: "the fencing token of a participant's key is a second older than its prepare",
    apply: () =>
      patchMethod(CommitSteps.prototype, "send", (original) => {
        return function (this: CommitSteps, key, body, options, done) {
          original.call(this, key, body, options, (now, outcome) => {
            if (outcome.kind === "failed") return done(now, outcome);
            const sequence = outcome.receipt.sequence! - 1_000_000;
            done(now, { ...outcome, receipt: { ...outcome.receipt, sequence } });
          });
        };
      }),
    provoke: (base) => onSpreadKeys(base),
  },
};

export const CROSS_PARTITION_HISTORY_BUGS: ReadonlyMap<string, InjectedBug> = new Map(
  Object.entries(BUGS).map(([name, bug]) => [name, { ...bug, checker: "serializability" }]),
);

/** A short run in which all commands are on groups of keys in several scopes. */
export function onSpreadKeys(base: RunOptions, changes: Changes = {}): RunOptions {
  const simulation = { network: { delayMsMean: 3 }, ...changes.simulation };
  const run = targetedRun(base, { ...changes, simulation, workload: { operationsMax: 0 } });
  const commands = { teams: [4], thinkMsMean: 20, commandsMax: 200, shapes: ["spread"] } as const;
  return withCommands(withLinearizable(run), commands);
}

function during<Result>(undo: Undo, action: () => Result): Result {
  try {
    return action();
  } finally {
    undo();
  }
}
