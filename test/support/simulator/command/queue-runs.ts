/** Runs and reports the seeds of `npm run sim -- --queues`. */
import { colorize, formatDuration, print } from "#src/cli/shared/output.ts";
import { QUEUE_BUGS } from "../queues/bugs.ts";
import { drawQueueRun, type QueueRunOptions } from "../queues/options.ts";
import { type QueueRunResult, runQueues } from "../queues/run.ts";
import type { QueuePlan } from "./plan.ts";
import { formatCounts, formatFinding } from "./report.ts";

const FAILURES_PRINTED_MAX = 20;

export function queueOptionsOf(seed: number, { injected }: QueuePlan): QueueRunOptions {
  return drawQueueRun(seed, QUEUE_BUGS.get(injected ?? "")?.provoke);
}

export async function checkedQueueRun(
  seed: number,
  plan: QueuePlan,
  trace?: (line: string) => void,
): Promise<QueueRunResult> {
  const options = queueOptionsOf(seed, plan);
  const undo = QUEUE_BUGS.get(plan.injected ?? "")?.apply();
  try {
    const result = await runQueues(options, trace);
    const { traceHash } = plan.twice ? await runQueues(options) : result;
    if (traceHash === result.traceHash) return result;
    const detail = `seed ${seed} ran with trace ${result.traceHash}, and then with ${traceHash}`;
    const finding = { verdict: "safety", checker: "determinism", detail } as const;
    return { ...result, findings: [...result.findings, finding] };
  } finally {
    undo?.();
  }
}

export function printQueueRuns(
  results: readonly QueueRunResult[],
  plan: QueuePlan,
  elapsedMs: number,
): void {
  const totalsOf = (field: "counts" | "checked"): string => {
    const totals = new Map<string, number>();
    for (const [name, count] of results.flatMap((result) => [...result[field]])) {
      totals.set(name, (totals.get(name) ?? 0) + count);
    }
    return formatCounts(totals);
  };
  const failures = results.filter(({ findings }) => findings.length > 0);
  failures.sort((one, other) => one.seed - other.seed);
  const virtualMs = results.reduce((sum, result) => sum + result.virtualMs, 0);
  if (results.length === 1) {
    const { seed, traceHash } = results[0]!;
    print(`options      ${JSON.stringify(queueOptionsOf(seed, plan))}`);
    print(`trace        ${traceHash}`);
  }
  print(`events       ${totalsOf("counts")}`);
  print(`checked      ${totalsOf("checked")}`);
  print(`virtual time ${formatDuration(virtualMs)}`);
  print(`real time    ${formatDuration(elapsedMs)}`);
  print(`seeds        ${results.length - failures.length} ok, ${failures.length} failed`);
  for (const { seed, findings } of failures.slice(0, FAILURES_PRINTED_MAX)) {
    for (const each of findings) {
      print(`${colorize("red", `seed ${seed}`)}: ${formatFinding(each)}`);
    }
  }
  if (failures.length === 0) return;
  const bug = plan.injected === undefined ? "" : ` --inject-bug ${plan.injected}`;
  print(`\nreplay with  npm run sim -- --queues${bug} --seed ${failures[0]!.seed} --trace`);
}
