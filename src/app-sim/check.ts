/** The public functions that run an application through random faults and replay a failure. */
import { checkNames } from "../client/request/call-options.ts";
import { GrammeError } from "../client/request/gramme-error.ts";
import {
  type Application,
  checkInteger,
  resolveApplication,
  type ResolvedApplication,
} from "./application.ts";
import { type ApplicationPlan, checkPlan, drawPlan } from "./plan.ts";
import { type ApplicationRun, messageOf, runPlan } from "./run.ts";
import { shrinkPlan } from "./shrink.ts";

/** The options of {@link checkApplication}. */
export interface ApplicationCheckOptions {
  /** The seed of the first run. Each further run uses the next integer. Defaults to 1. */
  readonly seed?: number;
  /** The number of runs. Defaults to 100. */
  readonly runs?: number;
  /** The number of operations, faults and pauses per run. Defaults to 40. */
  readonly steps?: number;
}

/** The totals of a check that has passed. */
export interface ApplicationReport {
  /** The number of runs. */
  readonly runs: number;
  /** How often each operation succeeded, and how often faults or contention made it fail. */
  readonly operations: Readonly<Record<string, { succeeded: number; failed: number }>>;
}

/** A run in which the application failed. `cause` is the error that the application threw. */
export class ApplicationFailure extends Error {
  /** Always "ApplicationFailure". */
  override readonly name = "ApplicationFailure";
  /** Pass this to {@link replayApplication} to repeat the run. */
  declare readonly plan: ApplicationPlan;

  /** The message contains the history of the run. */
  constructor(message: string, plan: ApplicationPlan, cause: unknown) {
    super(message, { cause });
    // A printed error already shows the history, so the plan is not enumerable.
    Object.defineProperty(this, "plan", { value: plan });
  }
}

const OPTIONS = new Set(["seed", "runs", "steps"]);
/** The first runs are executed twice, to detect code that is not deterministic. */
const REPEATED_RUNS = 3;

/**
 * Runs random sequences of the application's operations on a simulated cluster, with partitions and
 * crashes, and checks its invariant after each. It rejects with an {@link ApplicationFailure} that
 * describes the shortest failing run that it can find.
 *
 * @example
 * ```ts
 * await checkApplication({
 *   setup: () => ({ confirmed: 0 }),
 *   operations: {
 *     async visit({ db, state }) {
 *       await db.counter("visits").add();
 *       state.confirmed++;
 *     },
 *   },
 *   invariant: async ({ db, state }) => (await db.counter("visits").value()) >= state.confirmed,
 * });
 * ```
 */
export async function checkApplication<State = undefined>(
  application: Application<State>,
  options: ApplicationCheckOptions = {},
): Promise<ApplicationReport> {
  const app = resolveApplication(application);
  checkNames("checkApplication", options, OPTIONS);
  const { seed = 1, runs = 100, steps = 40 } = options;
  checkInteger("seed", seed, 0, 2 ** 52);
  checkInteger("runs", runs, 1, 1_000_000_000);
  checkInteger("steps", steps, 1, 10_000);
  const operations = Object.fromEntries(
    Object.keys(app.operations).map((name) => [name, { succeeded: 0, failed: 0 }]),
  );
  for (let index = 0; index < runs; index++) {
    const run = await runPlan(app, drawPlan(app, seed + index, steps));
    if (index < REPEATED_RUNS || run.violation !== undefined) await assertRepeatable(app, run);
    if (run.violation !== undefined) {
      const smallest = await shrinkPlan(app, run);
      await assertRepeatable(app, smallest);
      const origin = `Seed ${run.plan.seed}, reduced from ${steps} steps:`;
      throw failureOf(smallest, origin);
    }
    for (const { name, isOk } of run.operations) operations[name]![isOk ? "succeeded" : "failed"]++;
  }
  return { runs, operations };
}

/**
 * Executes the plan of an {@link ApplicationFailure} once. It rejects with an `ApplicationFailure`
 * if the application still fails, and otherwise returns the history of the run.
 */
export async function replayApplication<State = undefined>(
  application: Application<State>,
  plan: ApplicationPlan,
): Promise<string> {
  const app = resolveApplication(application);
  checkPlan(app, plan);
  const run = await runPlan(app, plan);
  if (run.violation !== undefined) throw failureOf(run, `Replay of seed ${plan.seed}:`);
  return run.history;
}

function failureOf({ violation, history, plan }: ApplicationRun, origin: string): Error {
  const { source, error } = violation!;
  const message = `${source} failed: ${messageOf(error).trim()}\n\n${origin}\n${history}`;
  return new ApplicationFailure(message, plan, error);
}

async function assertRepeatable<State>(
  app: ResolvedApplication<State>,
  first: ApplicationRun,
): Promise<void> {
  const second = await runPlan(app, first.plan);
  if (second.history === first.history && second.traceHash === first.traceHash) return;
  const [one, other] = [first.history.split("\n"), second.history.split("\n")];
  const at = [...one, ""].findIndex((line, index) => line !== (other[index] ?? ""));
  const quoted = (line = "the end of the run"): string => `"${line.trim()}"`;
  const difference = at < 0 ? "their requests" : `${quoted(one[at])} and ${quoted(other[at])}`;
  const problem =
    `the application is not deterministic: two runs of seed ${first.plan.seed} ` +
    `differ in ${difference}`;
  const remedy =
    "Use random, now and sleep from the context instead of Math.random, Date and timers, " +
    "and create all mutable state in setup";
  throw new GrammeError("INVALID_ARGUMENT", problem, { remedy, cause: first.violation?.error });
}
