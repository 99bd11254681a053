/**
 * Reduces a failing plan until no single step can be removed or made sequential.
 *
 * A reduced plan must fail in the same function and with the same type of error. The search removes
 * chunks of steps that halve in size, and starts over after any progress.
 */
import type { ResolvedApplication } from "./application.ts";
import type { ApplicationStep } from "./plan.ts";
import { type ApplicationRun, runPlan } from "./run.ts";

const RUNS_MAX = 1_000;

export async function shrinkPlan<State>(
  app: ResolvedApplication<State>,
  failed: ApplicationRun,
): Promise<ApplicationRun> {
  let smallest = failed;
  let runs = 0;
  const steps = (): readonly ApplicationStep[] => smallest.plan.steps;
  const attempt = async (reduced: readonly ApplicationStep[]): Promise<boolean> => {
    if (++runs > RUNS_MAX) return false;
    const run = await runPlan(app, { seed: failed.plan.seed, steps: reduced });
    if (signatureOf(run) === signatureOf(failed)) smallest = run;
    return smallest === run;
  };
  for (let before: ApplicationRun | undefined; before !== smallest;) {
    before = smallest;
    for (let size = Math.ceil(steps().length / 2); size >= 1; size = Math.floor(size / 2)) {
      for (let at = 0; at < steps().length;) {
        if (!(await attempt(steps().toSpliced(at, size)))) at += size;
      }
    }
    for (const [at, { afterMs, ...sequential }] of steps().entries()) {
      if (afterMs === undefined || (await attempt(steps().with(at, sequential)))) continue;
      // Steps that start together still overlap after the removal of others has made them faster.
      if (afterMs > 0) await attempt(steps().with(at, { ...sequential, afterMs: 0 }));
    }
  }
  return smallest;
}

function signatureOf({ violation }: ApplicationRun): string | undefined {
  if (violation === undefined) return undefined;
  const { source, error } = violation;
  return `${source} ${error instanceof Error ? error.name : ""}`;
}
