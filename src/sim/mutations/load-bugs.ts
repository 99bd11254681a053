/**
 * Planted bugs of nodes with much to do: they take whatever comes, or choose without looking at who
 * is busy.
 */
import { RatioBudget } from "../../core/base/ratio-budget.ts";
import { Reachability } from "../../core/cluster/membership/reachability.ts";
import { InFlightLimit } from "../../core/replication/coordinator/in-flight-limit.ts";
import { Retries } from "../../core/retry/retries.ts";
import type { RunOptions } from "../runner/swarm.ts";
import { type Undo, patchMethod } from "./patch.ts";
import { ISOLATION, type InjectedBug } from "./injected-bug.ts";

/** Many clients that hardly think, and nodes that take two requests at a time. */
function overloadedNodes(base: RunOptions): RunOptions {
  const { simulation, workload } = base;
  return {
    ...base,
    simulation: { ...simulation, config: { ...simulation.config, inFlightMax: 2 } },
    workload: { ...workload, clients: 24, thinkMsMean: 2 },
  };
}

/** What is configured is forgotten at the first request. */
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

/** However late the answers are, as many are let in. */
export function limitFixed(): Undo {
  return patchMethod(
    InFlightLimit.prototype,
    "onCompleted",
    () => function (this: InFlightLimit) {},
  );
}

/** Everybody is as good as everybody else. */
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
      description: "a node takes however many requests come",
      checker: "B2",
      apply: inFlightLimitIgnored,
      provoke: overloadedNodes,
    },
  ],
];

/**
 * Planted bugs of the caller: the client library's own rules, which the simulator's clients follow,
 * with one of them left out.
 */

/**
 * Everybody writes what they read, soon gives up waiting, and asks again: of a few keys, and of
 * nodes that are cut off from each other all the time.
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

/** There is always enough for one more. */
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

/** After an unknown outcome a put is sent again, whatever it said it replaces. */
function retryUnknownPuts(): Undo {
  return patchMethod(
    Retries.prototype,
    "waitMsAfter",
    (original) =>
      function (this: Retries, failure, now, fraction) {
        const waitMs = original.call(this, failure, now, fraction);
        if (waitMs !== undefined || failure.code !== "OUTCOME_UNKNOWN") return waitMs;
        // What is told stays unknown: only the decision is another.
        return original.call(this, { ...failure, code: "UNAVAILABLE" }, now, fraction);
      },
  );
}

export const RETRY_BUGS: readonly (readonly [string, InjectedBug])[] = [
  [
    "retry-unknown-puts",
    {
      description: "a put with a context is sent again after an unknown outcome",
      checker: "S20",
      apply: retryUnknownPuts,
      provoke: retryingWriters,
    },
  ],
  [
    "unlimited-retry-budget",
    {
      description: "hedges and repetitions are asked as often as anybody would like",
      checker: "B5",
      apply: unlimitedRetryBudget,
      provoke: retryingWriters,
    },
  ],
];
