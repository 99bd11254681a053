/**
 * Runs a range of seeds and totals the results.
 *
 * A sweep fails if a run fails or if coverage is missing. Passing runs prove nothing about a fault
 * that was never injected, an event that never occurred or a checker that had nothing to check, so
 * the summary lists such gaps.
 */
import { DISK_FAULTS } from "#src/sim/storage/disk/disk-faults.ts";
import type { FaultKind } from "#src/sim/cluster/faults.ts";
import { FAULT_KINDS } from "#src/sim/cluster/faults.ts";
import type { EventName } from "#src/sim/cluster/recorder.ts";
import type { RunHooks, RunResult, Verdict } from "./run.ts";
import { runSeed } from "./run.ts";
import { drawRun } from "./swarm.ts";
import { WINDOW_FAULTS } from "./narrow-windows.ts";

/** The totals of a sweep. */
export interface SweepSummary {
  /** The number of runs. */
  readonly runs: number;
  /** The number of runs by verdict. */
  readonly verdicts: ReadonlyMap<Verdict, number>;
  /** The seeds whose verdict was not `ok`. */
  readonly failed: readonly number[];
  /** The number of scheduler events executed. */
  readonly events: number;
  /** The total virtual time in milliseconds. */
  readonly virtualMs: number;
  /** The number of operations by final status. */
  readonly operations: ReadonlyMap<string, number>;
  /** The number of acknowledged batches that have committed in several scopes. */
  readonly dividedCommits: number;
  /** The total number of injections that took effect. */
  readonly hits: number;
  /** The lowest number of effective injections in any run. */
  readonly fewestHits: number;
  /** The number of faults by kind. */
  readonly faults: ReadonlyMap<FaultKind, number>;
  /** The number of events by name. */
  readonly eventCounts: ReadonlyMap<EventName, number>;
  /** The number of checks that each checker performed. */
  readonly checked: ReadonlyMap<string, number>;
  /** The number of cases that each checker could not decide. */
  readonly skipped: ReadonlyMap<string, number>;
  /** The coverage gaps. A short sweep only reports runs with too few faults. */
  readonly missing: readonly string[];
  /** True if no run failed and no coverage is missing. */
  readonly ok: boolean;
}

/** The number of seeds from which a sweep checks its coverage. */
export const COVERAGE_SEEDS_MIN = 200;

/** The number of linearizable runs from which one must commit a batch in several scopes. */
const DIVIDED_SEEDS_MIN = 10;

const SKIPPED_SHARE_MAX = 0.25;

/** The events that must occur in every sweep of at least `COVERAGE_SEEDS_MIN` seeds. */
export const REQUIRED_EVENTS: readonly EventName[] = [
  "peer-connected",
  "peer-lost",
  "dot-minted",
  "epoch-allocated/first",
  "epoch-allocated/boot-floor",
  "epoch-allocated/replica-ahead",
  "epoch-allocated/damaged",
  "row-damaged",
  "row-loaded",
  "digest-mismatch",
  "read-repaired/in-time",
  "read-repaired/late",
  "speculative-read-sent",
  "hedge-sent",
  "hedge-won",
  "read-written-back",
  "request-forwarded",
  "fallback-requested",
  "hint-stored",
  "hint-delivered",
  "member-changed",
  "accusation-refuted",
  "stall-detected",
  "anti-entropy-finished",
  "verified-in-sync",
  "message-dropped/unknown-id",
  "siblings-seen",
  "request-finished/found",
  "request-finished/not-found",
  "request-finished/stored",
  "request-finished/deleted",
  "request-finished/QUORUM_NOT_MET",
  "request-finished/OUTCOME_UNKNOWN",
  "request-finished/TOO_MANY_SIBLINGS",
  "request-finished/OVERLOADED",
  "request-finished/DAMAGED",
  // Events of nodes with log storage.
  "boot/first",
  "boot/clean",
  "boot/unclean",
  "log-full",
];

/** The number of seeds from which a sweep also requires events that need several faults at once. */
const RARE_COVERAGE_SEEDS_MIN = 2_000;

const RARE_EVENTS: readonly EventName[] = [
  "epoch-allocated/context-ahead",
  "message-dropped/expired",
  "log-torn",
  "log-rows-damaged",
  "log-regions-lost",
  "boot/copied",
  "boot/restored",
  "boot/damaged",
  "boot/superseded",
  "restore-check/keep",
  "restore-check/discard",
];

/** Faults that only occur in runs with membership changes. */
const CHANGE_FAULTS: ReadonlySet<FaultKind> = new Set<FaultKind>([
  "cut-in-move",
  "members-changed",
  "change-amended",
  "change-reverted",
  "change-paused",
]);

/**
 * Faults that only a long sweep has to cover. They need log storage, which one run in four uses,
 * and most such runs draw only a few of them.
 */
const RARE_FAULTS: ReadonlySet<FaultKind> = new Set<FaultKind>([
  ...DISK_FAULTS.filter((fault) => fault !== "disk-stalled"),
  "restart-restored",
  "restart-copied",
  "boot-failed",
  "superseded",
]);

/**
 * A fault that no sweep has to cover. Recovery syncs a truncation immediately, so a crash would
 * have to follow within a millisecond. The tests of the simulated disk cover this fault instead.
 */
const EXEMPT_FAULT: FaultKind = "truncation-undone";

/**
 * Runs the seeds from `from` to `to` inclusive. Yields each result and returns the summary.
 *
 * @example
 * ```ts
 * for (const { seed, verdict } of sweep(1, 200)) console.log(seed, verdict);
 * ```
 */
export function* sweep(
  from: number,
  to: number,
  hooks: RunHooks = {},
): Generator<RunResult, SweepSummary, undefined> {
  const total = new SweepTotals();
  for (let seed = from; seed <= to; seed++) {
    const result = runSeed(seed, drawRun(seed), hooks);
    total.add(result);
    yield result;
  }
  return total.summary();
}

/** Accumulates run results, in any order, into a `SweepSummary`. */
export class SweepTotals {
  readonly #verdicts: Map<Verdict, number> = new Map();
  readonly #operations: Map<string, number> = new Map();
  readonly #faults: Map<FaultKind, number> = new Map();
  readonly #eventCounts: Map<EventName, number> = new Map();
  readonly #checked: Map<string, number> = new Map();
  readonly #skipped: Map<string, number> = new Map();
  readonly #failed: number[] = [];
  /** Describes the runs that had fewer effective faults than required. */
  readonly #tooFewFaults: string[] = [];
  /** Excludes runs with linearizable buckets or few kinds of faults, which lack many events. */
  #coveringRuns = 0;
  #linearizableRuns = 0;
  #dividedCommits = 0;
  #isElastic = false;
  #hasRegions = false;
  #hasWindows = false;
  #hits = 0;
  #fewestHits = Infinity;
  #runs = 0;
  #events = 0;
  #virtualMs = 0;

  /** Adds the result of one run. */
  add(result: RunResult): void {
    this.#runs++;
    const { workload, nemesis } = result.options;
    if (!workload.buckets.includes("linearizable") && nemesis.outages === undefined) {
      this.#coveringRuns++;
    }
    if (workload.buckets.includes("linearizable")) this.#linearizableRuns++;
    this.#dividedCommits += result.dividedCommits;
    if (result.options.nemesis.changes !== undefined) this.#isElastic = true;
    this.#hasRegions ||= result.options.nemesis.regionFaults !== undefined;
    this.#hasWindows ||= result.options.nemesis.windows !== undefined;
    this.#events += result.events;
    this.#virtualMs += result.virtualMs;
    this.#hits += result.hits;
    this.#fewestHits = Math.min(this.#fewestHits, result.hits);
    if (result.verdict !== "ok") this.#failed.push(result.seed);
    else this.#checkHits(result);
    addAll(this.#verdicts, [[result.verdict, 1]]);
    addAll(this.#operations, Object.entries(result.operations));
    addAll(this.#faults, result.faults);
    addAll(this.#eventCounts, result.eventCounts);
    addAll(this.#checked, result.checked);
    addAll(this.#skipped, result.skipped);
  }

  /** Returns the totals so far, including any coverage gaps. */
  summary(): SweepSummary {
    const uncovered = this.#coveringRuns >= COVERAGE_SEEDS_MIN ? this.#missing() : [];
    const missing = [...this.#tooFewFaults, ...uncovered];
    if (this.#linearizableRuns >= DIVIDED_SEEDS_MIN && this.#dividedCommits === 0) {
      missing.push("a commit of a transaction across partitions");
    }
    return {
      runs: this.#runs,
      verdicts: this.#verdicts,
      failed: this.#failed,
      events: this.#events,
      virtualMs: this.#virtualMs,
      operations: this.#operations,
      dividedCommits: this.#dividedCommits,
      hits: this.#hits,
      fewestHits: this.#fewestHits,
      faults: this.#faults,
      eventCounts: this.#eventCounts,
      checked: this.#checked,
      skipped: this.#skipped,
      missing,
      ok: this.#failed.length === 0 && missing.length === 0,
    };
  }

  #checkHits({ seed, hits, options: { hitsMin = 0 } }: RunResult): void {
    if (hits >= hitsMin) return;
    this.#tooFewFaults.push(`${hitsMin} faults in the run of seed ${seed}, which had ${hits}`);
  }

  #missing(): readonly string[] {
    const isLong = this.#coveringRuns >= RARE_COVERAGE_SEEDS_MIN;
    const faults = FAULT_KINDS.filter((kind) => {
      if (this.#faults.has(kind) || kind === EXEMPT_FAULT) return false;
      if (kind.startsWith("region-") && !this.#hasRegions) return false;
      if (!this.#hasWindows && WINDOW_FAULTS.some((each) => each === kind)) return false;
      if (!this.#isElastic && CHANGE_FAULTS.has(kind)) return false;
      return isLong || !RARE_FAULTS.has(kind);
    });
    const required = isLong ? [...REQUIRED_EVENTS, ...RARE_EVENTS] : REQUIRED_EVENTS;
    const eventCounts = required.filter((event) => !this.#eventCounts.has(event));
    const idle = [...this.#checked].filter(([, count]) => count === 0);
    const shares = skippedShares({ checked: this.#checked, skipped: this.#skipped });
    const skipping = [...shares].filter(([, share]) => share > SKIPPED_SHARE_MAX);
    return [
      ...faults.map((kind) => `fault ${kind}`),
      ...eventCounts.map((event) => `event ${event}`),
      ...idle.map(([checker]) => `a check by ${checker}`),
      ...skipping.map(([checker]) => `checks by ${checker} of three quarters of its cases`),
    ];
  }
}

/** Returns the share of its cases that each checker has skipped. */
export function skippedShares({
  checked,
  skipped,
}: Pick<SweepSummary, "checked" | "skipped">): ReadonlyMap<string, number> {
  return new Map(
    [...skipped].map(([name, count]) => [name, count && count / (count + checked.get(name)!)]),
  );
}

function addAll<Name>(totals: Map<Name, number>, counts: Iterable<readonly [Name, number]>): void {
  for (const [name, count] of counts) totals.set(name, (totals.get(name) ?? 0) + count);
}
