/**
 * `gramme sim` runs clusters in virtual time, injects faults and checks invariants.
 *
 *     --seed 7             one run: its options, statistics and verdict
 *     --seeds 1..1000      many runs: their totals and the seeds that failed
 *     --full               five nodes, at least 30 virtual seconds and 40 faults in each run
 *     --elastic            like --full, while members join, leave and are replaced
 *     --ordered            use tuple keys and ranges; combines with any of the above
 *     --linearizable       use a linearizable bucket; combines with any of the above
 *     --regions            use several regions, cut the links and destroy a region
 *     --cache              give every bucket a size limit with eviction
 *     --shrink             minimize the first failing run
 *     --collections        add clients that change large collections
 *     --blocking           add workers that block on lists
 *     --indexes            with secondary indexes
 *     --journal            with change feeds and a continuous backup
 *     --transactions       like --collections, with scripts
 *     --sequential         compare the commands of one client with a single server
 *     --inject-bug <name>  inject a known bug that the checkers must find
 *
 * A seed produces the same run on every machine. The exit code distinguishes a node crash, a safety
 * violation and a liveness violation.
 */
import { randomInt } from "node:crypto";
import { availableParallelism } from "node:os";
import { InvalidArgumentError, Option, type Command } from "commander";
import { INJECTED_BUGS } from "../../sim/mutations/index.ts";
import { runSeed, type RunResult, type Verdict } from "../../sim/runner/run.ts";
import { shrink } from "../../sim/runner/shrink.ts";
import { SweepTotals } from "../../sim/runner/sweep.ts";
import { transcript } from "../../sim/runner/transcript.ts";
import { EXIT, type ExitCode } from "../shared/exit-codes.ts";
import { addExamples, durationOption, integerIn, jsonFlag } from "../shared/flags.ts";
import { groupFlags } from "../shared/help.ts";
import { rejectFlags } from "../shared/ignored-input.ts";
import { print, printJson, printStderr, formatTable } from "../shared/output.ts";
import { Progress } from "../shared/progress.ts";
import { checkedRun, optionsOf, injectBug, type SimPlan } from "./sim-plan.ts";
import { runSeeds, type SeedRange } from "./sim-pool.ts";
import { printRun, printSweep, runDocument, sweepDocument } from "./sim-report.ts";

interface SimFlags {
  readonly seed?: number;
  readonly seeds?: SeedRange;
  readonly jobs: number;
  readonly full?: true;
  readonly elastic?: true;
  readonly linearizable?: true;
  readonly ordered?: true;
  readonly cache?: true;
  readonly regions?: true;
  readonly nodes?: number;
  readonly duration?: number;
  readonly injectBug?: string;
  readonly checkDeterminism?: true;
  readonly shrink?: true;
  readonly trace?: string | true;
  readonly listBugs?: true;
  readonly collections?: true;
  readonly blocking?: true;
  readonly transactions?: true;
  readonly sequential?: true;
  readonly journal?: true;
  readonly indexes?: true;
  readonly json?: true;
}

const SEED_MAX = 2 ** 31 - 1;
const JOBS_MAX = 64;
const EXIT_BY_VERDICT: Readonly<Record<Verdict, ExitCode>> = {
  ok: EXIT.ok,
  crash: EXIT.simCrash,
  safety: EXIT.simSafety,
  liveness: EXIT.simLiveness,
};

/** The flags that select a kind of run, and the flags with which each cannot be combined. */
const RUN_KINDS: readonly (readonly [flag: string, description: string, conflicts?: string[]])[] = [
  ["--full", "use five nodes, clock skew, disk loss, and at least 30 s and 40 faults"],
  ["--elastic", "like --full, while members join, leave and are replaced"],
  ["--ordered", "use tuple keys and check ranges and atomic batches", ["linearizable"]],
  ["--linearizable", "use a linearizable bucket and check strict serializability"],
  ["--cache", "limit the size of buckets and check eviction", ["linearizable", "ordered"]],
  ["--regions", "use several regions, with cut links and a lost region", ["nodes"]],
  ["--collections", "also check large collections", ["linearizable", "ordered", "cache"]],
  ["--transactions", "also check scripts", ["linearizable", "ordered", "cache", "blocking"]],
  ["--indexes", "also check the queries of secondary indexes", ["cache", "sequential"]],
  ["--journal", "also check change feeds and restored backups"],
  ["--blocking", "also check blocking pops", ["linearizable", "ordered", "cache", "collections"]],
  [
    "--sequential",
    "compare the commands of one client with a single server",
    "full elastic ordered linearizable cache regions collections transactions blocking nodes".split(
      " ",
    ),
  ],
];

export function defineSim(command: Command): void {
  // The choices are for the shell's completion. They are too many for the help or an error.
  const bug = new Option("--inject-bug <name>", "inject a known bug that the checkers must find")
    .choices([...INJECTED_BUGS.keys()])
    .argParser((name) => {
      if (INJECTED_BUGS.has(name)) return name;
      throw new InvalidArgumentError("Run gramme sim --list-bugs for the names.");
    });
  command
    .option("--seed <number>", "run one seed (default: a random seed)", integerIn(0, SEED_MAX))
    .addOption(
      new Option("--seeds <from..to>", "run an inclusive range of seeds")
        .argParser(parseSeedRange)
        .conflicts("seed"),
    )
    .addOption(
      new Option("--jobs <count>", "worker threads for --seeds")
        .argParser(integerIn(1, JOBS_MAX))
        .default(Math.min(2, availableParallelism()), "2, or 1 on a single core"),
    );
  for (const [flag, description, conflicts = []] of RUN_KINDS) {
    command.addOption(new Option(flag, description).conflicts(conflicts));
  }
  command
    .option("--nodes <count>", "cluster size (default: chosen by the seed)", integerIn(2, 100))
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
    { heading: "Kinds of run", common: RUN_KINDS.map(([flag]) => flag).join(" ") },
    {
      heading: "Debugging",
      common: "--inject-bug --list-bugs --check-determinism --shrink --trace",
    },
  ]);
  addExamples(command, [
    ["gramme sim --seed 7", "run one seed"],
    ["gramme sim --seed 7 --trace n2", "print every event of node n2"],
    ["gramme sim --seeds 1..200", "run 200 seeds"],
    ["gramme sim --full --seeds 1..20000", "run the release check"],
    ["gramme sim --inject-bug newest-only --seeds 1..50 --shrink", "find and minimize a bug"],
  ]);
  command.action(async (flags: SimFlags) => {
    const runFlags = command.options
      .map(({ long }) => long!)
      .filter((flag) => flag !== "--list-bugs" && flag !== "--json");
    if (flags.listBugs) rejectFlags(command, runFlags, "has no effect with --list-bugs");
    if (flags.seeds === undefined) rejectFlags(command, ["--jobs"], "requires --seeds");
    else rejectFlags(command, ["--trace"], "shows one run, so it requires --seed and not --seeds");
    await simulate(flags);
  });
}

async function simulate(flags: SimFlags): Promise<void> {
  if (flags.listBugs) return listInjected(flags.json === true);
  const plan: SimPlan = {
    full: flags.full === true,
    elastic: flags.elastic === true,
    linearizable: flags.linearizable === true,
    ordered: flags.ordered === true,
    cache: flags.cache === true,
    regions: flags.regions === true,
    nodes: flags.nodes,
    durationMs: flags.duration,
    injected: flags.injectBug,
    collections: flags.collections === true,
    blocking: flags.blocking === true,
    transactions: flags.transactions === true,
    sequential: flags.sequential === true,
    journal: flags.journal === true,
    indexes: flags.indexes === true,
    twice: flags.checkDeterminism === true,
  };
  if (flags.seeds !== undefined) return simulateMany(flags.seeds, plan, flags);
  return simulateOne(flags.seed ?? randomInt(SEED_MAX), plan, flags);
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
  await runSeeds(seeds, { plan, jobs: flags.jobs }, (result) => {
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
  const replay = replayCommand(plan);
  const report = { seeds, summary, failures, smallest, elapsedMs, replay };
  if (flags.json) printJson(sweepDocument(report));
  else printSweep(report);
}

/**
 * Returns the exit code of the most severe verdict. A sweep without failures still fails if
 * required coverage is missing.
 */
function exitCodeOfSweep(failures: readonly RunResult[], missing: readonly string[]): ExitCode {
  const verdicts = new Set(failures.map(({ verdict }) => verdict));
  const worst = (["crash", "safety", "liveness"] as const).find((each) => verdicts.has(each));
  if (worst !== undefined) return EXIT_BY_VERDICT[worst];
  return missing.length > 0 ? EXIT.simCoverage : EXIT.ok;
}

function shrinkFailure(failed: RunResult, plan: SimPlan): RunResult | undefined {
  // Nondeterminism only shows across two runs, so the shrinker cannot reproduce it.
  if (failed.findings[0]?.checker === "S19") return undefined;
  const attempts = shrink(failed.seed, { options: optionsOf(failed.seed, plan) });
  for (;;) {
    const { done, value } = attempts.next();
    if (done === true) return value;
    if (value.isAccepted) printStderr(`run ${value.runs}: still fails without ${value.reduction}`);
  }
}

function replayCommand(plan: SimPlan): string {
  const { full, elastic, linearizable, cache, nodes, durationMs, injected } = plan;
  const args = ["gramme sim"];
  if (full) args.push("--full");
  if (elastic) args.push("--elastic");
  if (plan.ordered === true) args.push("--ordered");
  if (linearizable) args.push("--linearizable");
  if (cache) args.push("--cache");
  if (plan.regions === true) args.push("--regions");
  if (nodes !== undefined) args.push(`--nodes ${nodes}`);
  if (durationMs !== undefined) args.push(`--duration ${durationMs / 1_000}s`);
  if (plan.collections === true) args.push("--collections");
  if (plan.blocking === true) args.push("--blocking");
  if (plan.transactions === true) args.push("--transactions");
  if (plan.sequential === true) args.push("--sequential");
  if (plan.indexes === true) args.push("--indexes");
  if (plan.journal === true) args.push("--journal");
  if (injected !== undefined) args.push(`--inject-bug ${injected}`);
  return args.join(" ");
}

function traceOptions({ trace, json }: SimFlags): Parameters<typeof checkedRun>[2] {
  if (trace === undefined) return {};
  // With `--json`, stdout carries only the document.
  const write = json === true ? printStderr : print;
  const filter = trace === true ? "" : trace;
  return { prepare: (sim) => sim.observe(transcript(write, filter)) };
}

function listInjected(json: boolean): void {
  const bugs = [...INJECTED_BUGS].map(([name, { description, checker }]) => {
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
