/** The command `npm run test:mutation`. See docs/internals/testing.md#mutation-testing. */
import { execFileSync } from "node:child_process";
import { appendFileSync, existsSync, readdirSync, readFileSync } from "node:fs";
import { resolve, sep } from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { hashOf, instrument, type Mutant } from "./mutants.ts";
import { NO_MUTANT } from "./probes.ts";
import { readReviews, reviewFileOf, reviewNamesOf } from "./reviews.ts";
import { Runner } from "./runner.ts";
import { type Target, TARGETS } from "./targets.ts";

const HELP = `usage: npm run test:mutation -- [OPTIONS] [PART OF A PATH ...]

  --changed COMMIT  only the files that differ from this commit
  --fresh           repeat the trials of earlier runs, for example after a change to a checker
  --jobs N          the number of child processes (default: 1)

A run continues from the results of earlier ones. It repeats a trial if the mutant's function or the
test's file has changed.`;
const RESULTS_FILE = ".mutation-results.jsonl";
const PROGRESS_INTERVAL_MS = 20_000;
/** A test with a mutant counts as endless after this multiple of its usual steps. */
const STEPS = { factor: 20, min: 200_000 };

interface Test {
  readonly number: number;
  readonly title: string;
  /** A hash of the test's file. */
  readonly version: string;
  readonly cpuMs: number;
  readonly steps: number;
  readonly effective: ReadonlySet<number>;
  /** The number of mutants that the test has caught in this run. */
  catches: number;
}

/** One line of the results file. The last line of a mutant counts. */
interface Result {
  readonly mutant: string;
  readonly version: string;
  /** The versions of the test files that have passed, or that of the file which has failed. */
  readonly files: readonly string[];
  readonly caughtBy?: string;
  /** Whether the mutant has only made the code throw a `TypeError`. */
  readonly isCrash?: boolean;
}

const { values: options, positionals } = parseArgs({
  options: {
    changed: { type: "string" },
    fresh: { type: "boolean" },
    jobs: { type: "string", default: "1" },
    help: { type: "boolean" },
  },
  allowPositionals: true,
});
if (options.help === true || !/^[1-9]\d*$/.test(options.jobs)) {
  console.log(HELP);
  process.exit(options.help === true ? 0 : 2);
}
const changed = options.changed === undefined ? undefined : changedSince(options.changed);
const paths = ["src", "test"].flatMap((folder) =>
  readdirSync(folder, { recursive: true, encoding: "utf8" })
    .map((path) => `${folder}/${path.replaceAll(sep, "/")}`)
    .toSorted(),
);
const results = readResults();
const counts = { caught: 0, equivalent: 0, liveness: 0, unreviewed: 0 };
const problems: string[] = [];

for (const target of TARGETS) await testTarget(target);
const total = Object.values(counts).reduce((sum, count) => sum + count);
if (total === 0 && changed === undefined) problems.push("No file of targets.ts is selected.");
for (const problem of problems) console.log(problem);
console.log(
  `${total} mutants: ${counts.caught} caught, ${counts.equivalent} equivalent, ` +
    `${counts.liveness} affect only speed or liveness, ${counts.unreviewed} have no review`,
);
if (problems.length > 0) process.exitCode = 1;

async function testTarget(target: Target): Promise<void> {
  const sources = select(target.sources, /(?<!\.test|\.fixture)\.ts$/)
    .filter((path) => positionals.length === 0 || positionals.some((part) => path.includes(part)))
    .filter((path) => changed?.includes(path) !== false);
  if (sources.length === 0) return;
  const files = select(target.tests, /\.test\.ts$/);
  const all: Mutant[] = [];
  const modules = Object.fromEntries(
    sources.map((path) => [urlOf(path), instrument(path, readFileSync(path, "utf8"), all)]),
  );
  const setup = { modules, files: files.map(urlOf) };
  const runners = Array.from({ length: Number(options.jobs) }, () => new Runner(setup));
  try {
    const { tests, invalid } = await measureTests(runners[0]!, files);
    const mutants = all.filter(({ id, path, name }) => {
      const isOther = target.otherFunctions?.[path]?.some((each) => name.startsWith(`${each}: `));
      return !invalid.has(id) && isOther !== true;
    });
    await testMutants(runners, mutants, tests);
    for (const path of sources) judgeSurvivors(path, mutants, tests);
    judgeRules(mutants);
  } finally {
    for (const runner of runners) runner.stop();
  }
}

/** Runs each test without a mutant, to learn its cost and the mutants that it could catch. */
async function measureTests(
  runner: Runner,
  files: readonly string[],
): Promise<{ readonly tests: readonly Test[]; readonly invalid: ReadonlySet<number> }> {
  const versions = files.map((path) => hashOf(readFileSync(path, "utf8")));
  const tests: Test[] = [];
  const invalid = new Set<number>();
  for (const [number, { file, title }] of (await runner.start()).entries()) {
    const result = await runner.run({ test: number, mutant: NO_MUTANT, stepsMax: Infinity });
    const { failure, cpuMs, steps } = result;
    if (failure !== undefined) throw new Error(`"${title}" fails without a mutant: ${failure}`);
    for (const id of result.invalid) invalid.add(id);
    const effective = new Set(result.effective);
    tests.push({ number, title, version: versions[file]!, cpuMs, steps, effective, catches: 0 });
  }
  const seconds = Math.round(tests.reduce((sum, { cpuMs }) => sum + cpuMs, 0) / 1_000);
  console.log(`${tests.length} tests pass without a mutant, in ${seconds} s of CPU time.`);
  return { tests, invalid };
}

async function testMutants(
  runners: readonly Runner[],
  mutants: readonly Mutant[],
  tests: readonly Test[],
): Promise<void> {
  const queue = mutants.values();
  let done = 0;
  const timer = setInterval(() => console.log(`[${done}/${mutants.length}]`), PROGRESS_INTERVAL_MS);
  const work = async (runner: Runner): Promise<void> => {
    for (const mutant of queue) {
      const result = await testMutant(runner, mutant, tests);
      if (result !== results.get(result.mutant)) {
        appendFileSync(RESULTS_FILE, `${JSON.stringify(result)}\n`);
      }
      results.set(result.mutant, result);
      done++;
    }
  };
  await Promise.all(runners.map(work)).finally(() => clearInterval(timer));
}

async function testMutant(runner: Runner, mutant: Mutant, tests: readonly Test[]): Promise<Result> {
  const earlier = results.get(keyOf(mutant));
  const isCurrent = options.fresh !== true && earlier?.version === mutant.version;
  const isTried = ({ version }: Test): boolean => isCurrent && earlier.files.includes(version);
  const isCatcher = ({ title }: Test): boolean => title === earlier?.caughtBy;
  const isOfRule = ({ title }: Test): boolean => isScenarioOf(mutant.rules, title);
  const hasCatcher = tests.some((test) => isCatcher(test) && isTried(test));
  // A new scenario of the mutant's rule must get its turn.
  if (hasCatcher && mutant.rules.length === 0) return earlier!;
  const rank = (test: Test): number =>
    isOfRule(test) ? -2 : isCatcher(test) ? -1 : test.cpuMs / (1 + test.catches);
  const candidates = tests
    .filter((test) => test.effective.has(mutant.id))
    .filter((test) => earlier?.caughtBy !== undefined || !isTried(test))
    .toSorted((one, other) => rank(one) - rank(other));
  const result = { mutant: keyOf(mutant), version: mutant.version };
  for (const test of candidates) {
    const stepsMax = STEPS.min + STEPS.factor * test.steps;
    const { failure } = await runner.run({ test: test.number, mutant: mutant.id, stepsMax });
    if (failure === undefined) continue;
    test.catches++;
    const isCrash = failure.startsWith("TypeError");
    return { ...result, files: [test.version], caughtBy: test.title, isCrash };
  }
  return { ...result, files: [...new Set(tests.map(({ version }) => version))] };
}

/** Each survivor needs a review, and each review a survivor. */
function judgeSurvivors(path: string, mutants: readonly Mutant[], tests: readonly Test[]): void {
  const reviews = readReviews(path);
  const unused = new Set(reviews.keys());
  for (const mutant of mutants.filter((each) => each.path === path)) {
    if (results.get(keyOf(mutant))!.caughtBy !== undefined) {
      counts.caught++;
      continue;
    }
    const name = reviewNamesOf(mutant).find((each) => reviews.has(each));
    counts[name === undefined ? "unreviewed" : reviews.get(name)!]++;
    if (name !== undefined) unused.delete(name);
    else {
      const isReached = tests.some(({ effective }) => effective.has(mutant.id));
      const state = isReached ? "survives" : "is not reached";
      problems.push(`${path}:${mutant.line} ${state}: ${mutant.name}`);
    }
  }
  for (const name of unused) problems.push(`${reviewFileOf(path)} names no survivor: ${name}`);
}

/** A rule's scenario must fail if the statement that enforces the rule is changed. */
function judgeRules(mutants: readonly Mutant[]): void {
  const places = new Map<string, boolean>();
  for (const mutant of mutants) {
    const { caughtBy = "", isCrash } = results.get(keyOf(mutant))!;
    for (const rule of mutant.rules) {
      const place = `${mutant.path}: no scenario of rule ${rule} fails without its statement`;
      places.set(place, places.get(place) === true || (isScenarioOf([rule], caughtBy) && !isCrash));
    }
  }
  for (const [place, isShown] of places) if (!isShown) problems.push(place);
}

function isScenarioOf(rules: readonly string[], title: string): boolean {
  return rules.some((rule) => title.startsWith(`rule ${rule}: `));
}

function select(prefixes: readonly string[], pattern: RegExp): readonly string[] {
  return prefixes.flatMap((prefix) => {
    const found = paths.filter((path) => path.startsWith(prefix) && pattern.test(path));
    if (found.length === 0) problems.push(`targets.ts names ${prefix}, which matches no file.`);
    return found;
  });
}

function keyOf({ path, name }: Mutant): string {
  return `${path} ${name}`;
}

function urlOf(path: string): string {
  return pathToFileURL(resolve("dist", path.replace(/^src\//, "").replace(/ts$/, "js"))).href;
}

function changedSince(commit: string): readonly string[] {
  return execFileSync("git", ["diff", "--name-only", commit], { encoding: "utf8" }).split("\n");
}

function readResults(): Map<string, Result> {
  const lines = existsSync(RESULTS_FILE) ? readFileSync(RESULTS_FILE, "utf8").split("\n") : [];
  const parsed = lines.filter((line) => line !== "").map((line) => JSON.parse(line) as Result);
  return new Map(parsed.map((result) => [result.mutant, result]));
}
