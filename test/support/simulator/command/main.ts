/**
 * `npm run sim` runs clusters in virtual time, injects faults and checks invariants.
 *
 *     --seed 7             one run: its options, statistics and verdict
 *     --seeds 1..1000      many runs: their totals and the seeds that failed
 *     --elastic --ordered  kinds of run, which `run-kinds.ts` lists
 *     --mixed              each seed draws its kinds
 *     --queues             runs of the queue API, which `queues/run.ts` describes
 *     --shrink             minimize the first failing run
 *     --inject-bug <name>  inject a known bug that the checkers must find
 *
 * A seed produces the same run on every machine. The exit code distinguishes a node crash, a safety
 * violation and a liveness violation.
 */
import { randomInt } from "node:crypto";
import { availableParallelism } from "node:os";
import { CommanderError, InvalidArgumentError, Option, type Command } from "commander";
import { INJECTED_BUGS } from "../bugs/index.ts";
import { QUEUE_BUGS } from "../queues/bugs.ts";
import type { QueueRunResult } from "../queues/run.ts";
import { runSeed, type RunResult, type Verdict } from "../runner/run.ts";
import { conflictsOf, RUN_KIND_NAMES, RUN_KINDS, type RunKind } from "../runner/run-kinds.ts";
import { shrink } from "../runner/shrink.ts";
import { SweepTotals } from "../runner/sweep.ts";
import { transcript } from "../runner/transcript.ts";
import { EXIT } from "#src/cli/shared/exit-codes.ts";
import { addExamples, durationOption, integerIn, jsonFlag } from "#src/cli/shared/flags.ts";
import { reportFailure } from "#src/cli/shared/failure.ts";
import { CliCommand, groupFlags } from "#src/cli/shared/help.ts";
import { rejectFlags } from "#src/cli/shared/ignored-input.ts";
import { print, printJson, printStderr, formatTable } from "#src/cli/shared/output.ts";
import { Progress } from "#src/cli/shared/progress.ts";
import { checkedRun, kindsOf, optionsOf, injectBug, type QueuePlan, type SimPlan } from "./plan.ts";
import { runSeeds, type SeedRange } from "./pool.ts";
import { checkedQueueRun, printQueueRuns } from "./queue-runs.ts";
import { printRun, printSweep, runDocument, sweepDocument } from "./report.ts";

interface SimFlags {
  /** The flags of the kinds of run. */
  readonly [kind: string]: unknown;
  readonly seed?: number;
  readonly seeds?: SeedRange;
  readonly jobs: number;
  readonly mixed?: true;
  readonly queues?: true;
  readonly nodes?: number;
  readonly duration?: number;
  readonly injectBug?: string;
  readonly checkDeterminism?: true;
  readonly shrink?: true;
  readonly trace?: string | true;
  readonly listBugs?: true;
  readonly json?: true;
}

const SEED_MAX = 2 ** 31 - 1;
const EXIT_UNCOVERED = 13;
const JOBS_MAX = 64;
const EXIT_BY_VERDICT: Readonly<Record<Verdict, number>> = {
  ok: EXIT.ok,
  crash: 10,
  safety: 11,
  liveness: 12,
};

function defineSim(command: Command): void {
  const bug = new Option(
    "--inject-bug <name>",
    "inject a known bug that the checkers must find",
  ).argParser((name) => {
    if (INJECTED_BUGS.has(name) || QUEUE_BUGS.has(name)) return name;
    throw new InvalidArgumentError("Run npm run sim -- --list-bugs for the names.");
  });
  command
    .option("--seed <number>", "run one seed (default: a random seed)", integerIn(0, SEED_MAX))
    .addOption(
      new Option("--seeds <from..to>", "run an inclusive range of seeds")
        .argParser(parseSeedRange)
        .conflicts("seed"),
    )
    .addOption(
      new Option("--jobs <count>", "threads for --seeds")
        .argParser(integerIn(1, JOBS_MAX))
        .default(Math.min(2, availableParallelism()), "2, or 1 on a single core"),
    );
  const mixed = new Option("--mixed", "let each seed choose among all the kinds below");
  command.addOption(mixed.conflicts(RUN_KIND_NAMES.map(attributeOf)));
  for (const kind of RUN_KIND_NAMES) {
    const option = new Option(`--${kind}`, RUN_KINDS[kind].description);
    command.addOption(option.conflicts(conflictsOf(kind).map(attributeOf)));
  }
  const queues = new Option("--queues", "run producers and workers of a queue, and nothing else");
  const others = ["mixed", "nodes", "duration", "shrink", "json"];
  command
    .addOption(queues.conflicts([...others, ...RUN_KIND_NAMES.map(attributeOf)]))
    .addOption(
      new Option("--nodes <count>", "cluster size (default: chosen by the seed)")
        .argParser(integerIn(2, 100))
        .conflicts(["mixed", "regions", "longFaults"]),
    )
    .addOption(
      durationOption(
        "--duration",
        "virtual time of the fault phase (default: chosen by the seed)",
        { minMs: 100, maxMs: 86_400_000 },
      ),
    )
    .addOption(bug)
    .option("--list-bugs", "list the bugs that --inject-bug accepts")
    .option("--check-determinism", "run each seed twice and compare the traces")
    .option("--shrink", "reduce the first failing run to a minimal one")
    .option("--trace [filter]", "print the events of one run, or those of a key, node or value");
  jsonFlag(command).addHelpText(
    "after",
    "\nExit codes: 0 success, 10 a node crashed, 11 safety violation, 12 liveness violation,\n" +
      "13 an event required for coverage never occurred.",
  );
  groupFlags(command, [
    { heading: "Kinds of run", common: flagsOf(["mixed", ...RUN_KIND_NAMES, "queues"]).join(" ") },
    {
      heading: "Debugging",
      common: "--inject-bug --list-bugs --check-determinism --shrink --trace",
    },
  ]);
  addExamples(command, [
    ["npm run sim -- --seed 7", "run one seed"],
    ["npm run sim -- --seed 7 --trace n2", "print every event of node n2"],
    ["npm run sim -- --seeds 1..200", "run 200 seeds"],
    ["npm run sim -- --mixed --seeds 1..20000", "run the release check"],
    ["npm run sim -- --inject-bug newest-only --seeds 1..50 --shrink", "find and minimize a bug"],
  ]);
  command.action(async (flags: SimFlags) => {
    const runFlags = command.options
      .map(({ long }) => long!)
      .filter((flag) => flag !== "--list-bugs" && flag !== "--json");
    if (flags.listBugs) rejectFlags(command, runFlags, "has no effect with --list-bugs");
    if (flags.seeds === undefined) rejectFlags(command, ["--jobs"], "requires --seeds");
    else rejectFlags(command, ["--trace"], "shows one run, so it requires --seed and not --seeds");
    rejectBugOfOtherKind(command, flags);
    await (flags.queues ? simulateQueues(flags) : simulate(flags));
  });
}

function rejectBugOfOtherKind(command: Command, { injectBug: name, queues }: SimFlags): void {
  if (name === undefined || QUEUE_BUGS.has(name) === (queues === true)) return;
  const problem = queues ? "names no bug of queues" : "needs --queues for this bug";
  rejectFlags(command, ["--inject-bug"], problem);
}

/** Returns the name under which the parser stores the flag of a kind, which is in camel case. */
function attributeOf(kind: RunKind): string {
  return new Option(`--${kind}`).attributeName();
}

async function simulate(flags: SimFlags): Promise<void> {
  if (flags.listBugs) return listInjected(flags.json === true);
  const plan: SimPlan = {
    kinds: flags.mixed ? "mixed" : RUN_KIND_NAMES.filter((kind) => flags[attributeOf(kind)]),
    nodes: flags.nodes,
    durationMs: flags.duration,
    injected: flags.injectBug,
    twice: flags.checkDeterminism === true,
  };
  if (flags.seeds !== undefined) return simulateMany(flags.seeds, plan, flags);
  return simulateOne(flags.seed ?? randomInt(SEED_MAX), plan, flags);
}

async function simulateQueues(flags: SimFlags): Promise<void> {
  const { seeds, seed = randomInt(SEED_MAX), jobs, trace, injectBug: injected } = flags;
  const plan: QueuePlan = { kinds: "queues", injected, twice: flags.checkDeterminism === true };
  const results: QueueRunResult[] = [];
  const startedAt = performance.now();
  if (seeds === undefined) {
    const write = (line: string): void => {
      if (trace === true || (trace !== undefined && line.includes(trace))) print(line);
    };
    results.push(await checkedQueueRun(seed, plan, write));
  } else {
    const progress = new Progress(seeds.to - seeds.from + 1, "seeds");
    await runSeeds(seeds, { plan, jobs }, (result: QueueRunResult) => {
      results.push(result);
      progress.step("");
    });
    progress.end();
  }
  const findings = results.flatMap((result) => result.findings);
  process.exitCode = exitCodeOfSweep(findings, []);
  printQueueRuns(results, plan, performance.now() - startedAt);
}

function simulateOne(seed: number, plan: SimPlan, flags: SimFlags): void {
  const undo = injectBug(plan);
  try {
    const startedAt = performance.now();
    const result = checkedRun(seed, plan, flags.shrink ? {} : traceOptions(flags));
    const elapsedMs = performance.now() - startedAt;
    process.exitCode = EXIT_BY_VERDICT[result.verdict];
    const smallest =
      flags.shrink && result.verdict !== "ok" ? shrinkFailure(result, plan) : undefined;
    // With `--shrink`, the trace shows the minimized run.
    if (flags.shrink) runSeed(seed, (smallest ?? result).options, traceOptions(flags));
    if (flags.json) printJson(runDocument({ result, smallest, elapsedMs }));
    else printRun({ result, smallest, elapsedMs });
  } finally {
    undo();
  }
}

async function simulateMany(seeds: SeedRange, plan: SimPlan, flags: SimFlags): Promise<void> {
  const totals = new SweepTotals();
  const failures: RunResult[] = [];
  const startedAt = performance.now();
  const progress = new Progress(seeds.to - seeds.from + 1, "seeds");
  await runSeeds(seeds, { plan, jobs: flags.jobs }, (result: RunResult) => {
    totals.add(result);
    if (result.verdict !== "ok") failures.push(result);
    const last = failures.at(-1);
    progress.step(last === undefined ? "" : `${failures.length} failed, latest: seed ${last.seed}`);
  });
  progress.end();
  const elapsedMs = performance.now() - startedAt;
  const summary = totals.summary();
  failures.sort((one, other) => one.seed - other.seed);
  process.exitCode = exitCodeOfSweep(failures, summary.missing);
  const [first] = failures;
  const undo = injectBug(plan);
  const smallest = flags.shrink && first !== undefined ? shrinkFailure(first, plan) : undefined;
  undo();
  const replay = first && replayCommand(first.seed, plan);
  const report = { seeds, summary, failures, smallest, elapsedMs, replay };
  if (flags.json) printJson(sweepDocument(report));
  else printSweep(report);
}

/**
 * Returns the exit code of the most severe verdict. A sweep without failures still fails if
 * required coverage is missing.
 */
function exitCodeOfSweep(
  failures: readonly { readonly verdict: Verdict }[],
  missing: readonly string[],
): number {
  const verdicts = new Set(failures.map(({ verdict }) => verdict));
  const worst = (["crash", "safety", "liveness"] as const).find((each) => verdicts.has(each));
  if (worst !== undefined) return EXIT_BY_VERDICT[worst];
  return missing.length > 0 ? EXIT_UNCOVERED : EXIT.ok;
}

function shrinkFailure(failed: RunResult, plan: SimPlan): RunResult | undefined {
  // Nondeterminism only shows across two runs, so the shrinker cannot reproduce it.
  if (failed.findings[0]?.checker === "determinism") return undefined;
  const attempts = shrink(failed.seed, { options: optionsOf(failed.seed, plan) });
  for (;;) {
    const { done, value } = attempts.next();
    if (done === true) return value;
    if (value.isAccepted) printStderr(`run ${value.runs}: still fails without ${value.reduction}`);
  }
}

function replayCommand(seed: number, plan: SimPlan): string {
  const { nodes, durationMs, injected } = plan;
  const args = ["npm run sim --", ...flagsOf(kindsOf(seed, plan))];
  if (nodes !== undefined) args.push(`--nodes ${nodes}`);
  if (durationMs !== undefined) args.push(`--duration ${durationMs / 1_000}s`);
  if (injected !== undefined) args.push(`--inject-bug ${injected}`);
  return [...args, `--seed ${seed} --trace`].join(" ");
}

function flagsOf(names: readonly string[]): readonly string[] {
  return names.map((name) => `--${name}`);
}

function traceOptions({ trace, json }: SimFlags): Parameters<typeof checkedRun>[2] {
  if (trace === undefined) return {};
  // With `--json`, stdout carries only the document.
  const write = json === true ? printStderr : print;
  const filter = trace === true ? "" : trace;
  return { prepare: (sim) => sim.observe(transcript(write, filter)) };
}

function listInjected(json: boolean): void {
  const bugs = [...INJECTED_BUGS, ...QUEUE_BUGS].map(([name, { description, checker }]) => {
    return { name, description, checker };
  });
  if (json) return printJson(bugs);
  const rows = bugs.map(({ name, checker, description }) => [name, checker, description]);
  print(formatTable({ head: ["NAME", "FOUND BY", "DESCRIPTION"], rows }));
}

function parseSeedRange(text: string): SeedRange {
  const [, from, to] = /^([0-9]{1,10})\.\.([0-9]{1,10})$/.exec(text) ?? [];
  const seeds = { from: Number(from), to: Number(to) };
  if (seeds.from <= seeds.to && seeds.to <= SEED_MAX) return seeds;
  throw new InvalidArgumentError(`Expected a range such as 1..200, with seeds up to ${SEED_MAX}.`);
}

const program = new CliCommand("npm run sim --").exitOverride();
defineSim(program);
await program.parseAsync().catch((error: unknown) => {
  if (error instanceof CommanderError) process.exitCode = error.exitCode && EXIT.usage;
  else process.exitCode = reportFailure(error, program.opts()["json"] === true);
});
