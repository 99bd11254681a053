/**
 * Injected bugs in admission control, replica selection and the client library's retry policy,
 * which simulated clients also use.
 */
import { BackgroundScheduler } from "#src/core/base/background-scheduler.ts";
import { RatioBudget } from "#src/core/base/ratio-budget.ts";
import { Reachability } from "#src/core/cluster/membership/reachability.ts";
import { InFlightLimit } from "#src/core/routing/in-flight-limit.ts";
import { bucketOf } from "#src/core/model/keys/key.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { Retries } from "#src/core/retry/retries.ts";
import { withOutages } from "../runner/command-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { type Undo, patchMethod } from "./patch.ts";
import { ISOLATION, type InjectedBug } from "./injected-bug.ts";
import { briefOutages, targetedRun } from "./targeted-run.ts";

/** Many fast clients, and nodes that admit two requests at a time. */
function overloadedNodes(base: RunOptions): RunOptions {
  const { simulation, workload } = base;
  return {
    ...base,
    simulation: { ...simulation, config: { ...simulation.config, inFlightMax: 2 } },
    workload: { ...workload, clients: 24, thinkMsMean: 2 },
  };
}

/** The first admitted request removes the in-flight limit. */
function inFlightLimitIgnored(): Undo {
  return patchMethod(
    InFlightLimit.prototype,
    "onAdmitted",
    () =>
      function (this: InFlightLimit) {
        this.value = Number.POSITIVE_INFINITY;
      },
  );
}

/** The in-flight limit does not adapt to latency. */
export function limitFixed(): Undo {
  return patchMethod(
    InFlightLimit.prototype,
    "onCompleted",
    () => function (this: InFlightLimit) {},
  );
}

/** A reduced in-flight limit rises only while requests use it. */
export function limitNeverRecovers(): Undo {
  const undoTime = patchMethod(
    InFlightLimit.prototype,
    "valueAt",
    () =>
      function (this: InFlightLimit) {
        return this.value;
      },
  );
  const undoIdle = patchMethod(
    InFlightLimit.prototype,
    "admits",
    () =>
      function (this: InFlightLimit, _now, inFlight) {
        return inFlight < this.value;
      },
  );
  return () => {
    undoIdle();
    undoTime();
  };
}

/** Background work gets a small fixed share, even on an idle node. */
export function backgroundShareFixed(): Undo {
  return patchMethod(BackgroundScheduler.prototype, "share", () => () => 0.01);
}

/** All peers have the same cost, regardless of their load. */
export function costIgnored(): Undo {
  return patchMethod(
    Reachability.prototype,
    "cost",
    () =>
      function (this: Reachability) {
        return 1;
      },
  );
}

export const LOAD_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "in-flight-limit-ignored",
    {
      description: "a node admits an unlimited number of requests",
      checker: "request-bounds",
      apply: inFlightLimitIgnored,
      provoke: overloadedNodes,
    },
  ],
];

/**
 * Clients write a few keys with contexts and retry up to five times, while nodes are frequently
 * isolated.
 */
function retryingWriters(base: RunOptions): RunOptions {
  const { workload, nemesis } = base;
  return {
    ...base,
    workload: {
      ...workload,
      keys: 2,
      deletes: 1,
      contextRate: 1,
      w: ["quorum"],
      r: ["quorum"],
      retries: [5],
      timeoutMs: [0],
    },
    nemesis: { ...nemesis, partitions: ISOLATION },
  };
}

/** The budget for retries and hedges never runs out. */
function unlimitedRetryBudget(): Undo {
  return patchMethod(
    RatioBudget.prototype,
    "take",
    () =>
      function (this: RatioBudget) {
        return true;
      },
  );
}

/** The requests that match are retried after an unknown outcome. */
function retryUnknown(matches: (request: ClientRequest) => boolean): Undo {
  return patchMethod(
    Retries.prototype,
    "waitMsAfter",
    (original) =>
      function (this: Retries, failure, now, fraction) {
        const waitMs = original.call(this, failure, now, fraction);
        if (waitMs !== undefined || failure.code !== "OUTCOME_UNKNOWN") return waitMs;
        const request = this.next(now, 0, fraction);
        if (request === undefined || !matches(request)) return undefined;
        // This changes only the retry decision. The reported outcome stays unknown.
        return original.call(this, { ...failure, code: "UNAVAILABLE" }, now, fraction);
      },
  );
}

function isBlindOverwrite({ operation, key, context }: ClientRequest): boolean {
  return operation === "put" && context.length === 0 && bucketOf(key) === "strict";
}

export const RETRY_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "retry-unknown-puts",
    {
      description: "a put with a context is retried after an unknown outcome",
      checker: "replayed-values",
      apply: () => retryUnknown(({ context }) => context.length > 0),
      provoke: retryingWriters,
    },
  ],
  [
    "retry-unknown-overwrites",
    {
      description: "a put without a context is retried after an unknown outcome",
      checker: "replayed-values",
      apply: () => retryUnknown(isBlindOverwrite),
      provoke: (base) =>
        targetedRun(base, {
          simulation: { network: { delayMsMean: 10 } },
          workload: { keys: 2, retries: [5] },
          nemesis: briefOutages("crash", 100),
        }),
    },
  ],
  [
    "retry-unknown-mutations",
    {
      description: "a mutation of a collection is retried after an unknown outcome",
      checker: "sequences",
      apply: () => retryUnknown(({ operation }) => operation === "mutate"),
      provoke: withOutages,
    },
  ],
  [
    "unlimited-retry-budget",
    {
      description: "hedges and retries have no budget",
      checker: "retry-budgets",
      apply: unlimitedRetryBudget,
      provoke: (base) => {
        return targetedRun(base, {
          workload: { r: ["all"], w: ["all"], retries: [5] },
          nemesis: briefOutages("stop", 3_000),
        });
      },
    },
  ],
];
