/**
 * Runs the compiled tests and prints progress, the slowest files, failures and a final
 * `N passed, N failed` line.
 *
 *     npm test                       the quick suite
 *     npm run test:all               the quick, long, simulation and nightly suites
 *     npm test -- --suite long       one suite
 *     npm test -- model/ring handoff tests from any suite whose path contains an argument
 *
 * Randomized tests start at seed 1, so a commit always gets the same runs. `--first-seed N` or
 * `--first-seed random` selects others, and `--seeds N` sets the length of the sweeps. `--verbose`
 * also prints passing tests and their diagnostics. The exit code is 1 if a test fails, no test
 * runs, or a test is skipped without a reason. The duration of each process is written to
 * dist/test-times-SUITE.txt.
 *
 * Unit tests and scripted simulations share one process per folder, because starting a process
 * costs more than most of them. Every other file gets its own process. The runner lists tests from
 * the sources, so a deleted test that is still in dist/ does not run.
 */
import { randomInt } from "node:crypto";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, isAbsolute, join, resolve, sep } from "node:path";
import { run } from "node:test";
import { pathToFileURL } from "node:url";
import { inspect, parseArgs } from "node:util";

/** These take minutes. They start first so that they do not run alone at the end. */
const SLOWEST = [/^test\/long\/docs\//, /^test\/simulation\/(injected-bugs|seeds)\//];
/** These run one by one at the end, because a node that other tests stall counts as failed. */
const EXCLUSIVE = [
  /\/linearizability\/(exactly-once|racing-writes|rolling-restart|transactions)\b/,
  /\/nightly\/(cluster\/regions|upgrade)\b/,
];
/** The files that share one process with the rest of their folder. */
const SHARED_QUICK = "chaos|consensus|replication|rules|simulator|transactions";
const SHARED = new RegExp(`^(src|scripts|test/quick/(${SHARED_QUICK})|test/simulation)/`);
/** These folders share one process, because optimizing the simulator takes V8 several seconds. */
const SCENARIOS = /^test\/simulation\/(consistency|data|membership|regions|repair)\//;

const FILE_TIMEOUT_MS = 600_000;
/** In CI, the simulation suite has the lowest priority while the other suites run. */
const SIMULATION_TIMEOUT_MS = 4_500_000;
/** A failed test may leave a server open. Its file is stopped after this time without a result. */
const FAILED_FILE_IDLE_MS = 90_000;
const SEED_TIMEOUT_MS = 2_500;
/** A sweep that starts below this seed ends within the 31 bits that `npm run sim` accepts. */
const RANDOM_SEED_MAX = 2 ** 30;
const CONCURRENCY = 3;
/** The tests of the long suite wait for more than half of their time, so four fit on two cores. */
const LONG_CONCURRENCY = 4;
/** How often a progress line is printed when the output is not a terminal. */
const PROGRESS_INTERVAL_MS = 20_000;
const CAUSE_LENGTH_MAX = 400;
const SLOWEST_SHOWN = 10;
/**
 * Tests already run while later files load. The first import of a built-in module fixes its
 * exports, so it must not happen while a test has mocked the timers.
 */
const TIMERS_STATEMENT = 'import "node:timers";\nimport "node:timers/promises";\n';

/** One process to start. */
interface Job {
  readonly name: string;
  readonly file: string;
}

const { values, positionals } = parseArgs({
  options: {
    suite: { type: "string" },
    seeds: { type: "string" },
    "first-seed": { type: "string", default: "1" },
    verbose: { type: "boolean", default: false },
  },
  allowPositionals: true,
});
const suite = values.suite ?? (positionals.length === 0 ? "quick" : "all");
if (!["quick", "long", "simulation", "nightly", "all"].includes(suite)) {
  console.error(`--suite must be quick, long, simulation, nightly or all, got "${suite}"`);
  process.exit(2);
}
const firstSeed =
  values["first-seed"] === "random" ? `${randomInt(RANDOM_SEED_MAX)}` : values["first-seed"];
if (!/^\d+$/.test(firstSeed)) {
  console.error(`--first-seed must be a whole number or random, got "${firstSeed}"`);
  process.exit(2);
}
if (firstSeed !== values["first-seed"]) print(`To repeat this run, pass --first-seed ${firstSeed}`);
process.env["GRAMME_TEST_FIRST_SEED"] = firstSeed;
if (values.seeds !== undefined) process.env["GRAMME_TEST_SEEDS"] = values.seeds;

const entryFolder = mkdtempSync(join(tmpdir(), "gramme-tests-"));
process.on("exit", () => rmSync(entryFolder, { recursive: true, force: true }));

// The tests start thousands of processes, so the startup time of Node.js matters. New versions can
// cache compiled code. Extra certificates are parsed at every start, and only npm needs them.
process.env["NODE_COMPILE_CACHE"] ??= join(entryFolder, "compile-cache");
const certificates = process.env["NODE_EXTRA_CA_CERTS"];
if (certificates !== undefined) {
  process.env["npm_config_cafile"] ??= certificates;
  delete process.env["NODE_EXTRA_CA_CERTS"];
}

const jobs = createJobs(
  ["src", "scripts", "test"]
    .flatMap(listTests)
    .filter(isSelected)
    .toSorted((one, other) => Number(isSlowest(other)) - Number(isSlowest(one))),
);
const counts = { finishedJobs: 0, passed: 0, failed: 0, skipped: 0 };
const failures: string[] = [];
const durations: { readonly name: string; readonly ms: number }[] = [];
let progressShownAt = 0;

// Node.js has deadlocked while it waited for its optimizing compiler. Test files inherit this flag.
process.execArgv.push("--no-concurrent-recompilation");
// Source maps slow down the start of every process, so only selected files use them.
if (positionals.length > 0) process.execArgv.push("--enable-source-maps");

const queue = jobs.filter(({ name }) => !isExclusive(name)).values();
await Promise.all(
  Array.from({ length: suite === "long" ? LONG_CONCURRENCY : CONCURRENCY }, async () => {
    for (const job of queue) await runJob(job);
  }),
);
for (const job of jobs) if (isExclusive(job.name)) await runJob(job);
showSlowest();
for (const failure of failures) print(`failed: ${failure}`);
const skips = counts.skipped === 0 ? "" : `, ${counts.skipped} skipped`;
print(`${counts.passed} passed, ${counts.failed} failed${skips}`);
if (counts.failed > 0 || counts.passed === 0) process.exitCode = 1;

function isSelected(path: string): boolean {
  if (positionals.length > 0 && !positionals.some((part) => path.includes(part))) return false;
  return suite === "all" || suite === suiteOf(path);
}

function isSlowest(path: string): boolean {
  return SLOWEST.some((pattern) => pattern.test(path));
}

function isExclusive(path: string): boolean {
  return EXCLUSIVE.some((pattern) => pattern.test(path));
}

function suiteOf(path: string): string {
  return path.startsWith("test/") ? path.split("/")[1]! : "quick";
}

async function runJob(job: Job): Promise<void> {
  const startedAt = performance.now();
  const failedBefore = failures.length;
  const timeoutMs = suite === "simulation" ? SIMULATION_TIMEOUT_MS : FILE_TIMEOUT_MS;
  const stop = new AbortController();
  let idleTimer: NodeJS.Timeout | undefined;
  const stream = run({
    files: [job.file],
    signal: stop.signal,
    timeout: timeoutMs + Number(values.seeds ?? 200) * SEED_TIMEOUT_MS,
  });
  let output = "";
  stream.on("test:stdout", ({ message }) => (output += message));
  stream.on("test:stderr", ({ message }) => (output += message));
  stream.on("test:diagnostic", ({ message, file }) => {
    if (file !== undefined) output += `${message}\n`;
  });
  stream.on("test:pass", ({ name, skip, todo, details }) => {
    idleTimer?.refresh();
    if (details.type === "suite") return;
    if (typeof skip === "string" && skip !== "") {
      counts.skipped += 1;
      print(`skipped: ${name}: ${skip}`);
    } else if (skip !== undefined || todo !== undefined) {
      fail(job, name, "The test was skipped without a reason.");
    } else if (isAbsolute(name)) {
      fail(job, name, "The file contains no tests.");
    } else {
      counts.passed += 1;
      if (values.verbose) print(`ok ${name}`);
    }
  });
  stream.on("test:fail", ({ name, details: { type, error } }) => {
    // A suite fails whenever one of its tests does, and that test has been reported already.
    if (type === "suite" && "failureType" in error && error.failureType === "subtestsFailed") {
      return;
    }
    fail(job, name, inspect(error.cause ?? error));
    clearTimeout(idleTimer);
    idleTimer = setTimeout(
      () => stop.abort(new Error("The file hung after a failure.")),
      FAILED_FILE_IDLE_MS,
    );
  });
  await stream.toArray();
  clearTimeout(idleTimer);
  const hasFailed = failures.slice(failedBefore).some((each) => each.startsWith(`${job.name}: `));
  if (output !== "" && (hasFailed || values.verbose)) print(`Output of ${job.name}:\n${output}`);
  durations.push({ name: job.name, ms: performance.now() - startedAt });
  counts.finishedJobs += 1;
  showProgress();
}

function fail(job: Job, name: string, detail: string): void {
  counts.failed += 1;
  // The summary repeats the cause, because the middle of a long log is often cut off.
  const cause = detail.replace(/\s+/g, " ").slice(0, CAUSE_LENGTH_MAX);
  failures.push(`${job.name}: ${name}\n    ${cause}`);
  print(`FAIL ${job.name}: ${name}\n${detail.replace(/^/gm, "    ")}\n`);
}

/** A terminal gets one line that is updated in place. Other outputs get a line now and then. */
function showProgress(): void {
  const now = performance.now();
  const { finishedJobs, passed, failed } = counts;
  const position = `[${finishedJobs}/${jobs.length}]`;
  const line = `${position} ${passed} passed, ${failed} failed, ${seconds(now)}`;
  if (process.stdout.isTTY) process.stdout.write(`\r\x1b[K${line}`);
  else if (now - progressShownAt >= PROGRESS_INTERVAL_MS) {
    progressShownAt = now;
    print(line);
  }
}

function showSlowest(): void {
  const lines = durations
    .toSorted((one, other) => other.ms - one.ms)
    .map(({ name, ms }) => `${name} took ${seconds(ms)}`);
  writeFileSync(`dist/test-times-${suite}.txt`, `${lines.join("\n")}\n`);
  for (const line of lines.slice(0, SLOWEST_SHOWN)) print(line);
}

function print(text: string): void {
  console.log(process.stdout.isTTY ? `\r\x1b[K${text}` : text);
}

function seconds(ms: number): string {
  return `${Math.round(ms / 1_000)} s`;
}

function listTests(folder: string): string[] {
  return readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(".test.ts"))
    .map((path) => `${folder}/${path.replaceAll(sep, "/")}`)
    .toSorted();
}

/** Returns one job per process, in the order of `paths`. Shared ones get a generated entry file. */
function createJobs(paths: readonly string[]): Job[] {
  const groups = new Map<string, string[]>();
  for (const path of paths) {
    const folders = path.split("/").slice(0, -1);
    const name = SHARED.test(path)
      ? folders.slice(0, SCENARIOS.test(path) ? 2 : 3).join("/")
      : path;
    groups.set(name, [...(groups.get(name) ?? []), path]);
  }
  return [...groups].map(([name, members]) => {
    if (name === members[0]) return { name, file: compiled(name) };
    const file = join(entryFolder, `${name.replaceAll("/", "-")}.test.mjs`);
    const imports = members.map(importStatement).join("");
    writeFileSync(file, TIMERS_STATEMENT + seedStatement(members) + imports);
    return { name, file };
  });
}

/** Property tests would otherwise take their seed from the clock. */
function seedStatement(paths: readonly string[]): string {
  if (!paths.some((path) => readFileSync(path, "utf8").includes('"fast-check"'))) return "";
  const url = JSON.stringify(import.meta.resolve("fast-check"));
  return `(await import(${url})).configureGlobal({ seed: ${Number(firstSeed)} });\n`;
}

/** A file that fails to load counts as one failed test, and the rest of its folder still runs. */
function importStatement(path: string): string {
  const url = JSON.stringify(pathToFileURL(compiled(path)).href);
  const name = JSON.stringify(`${basename(path)} loads`);
  return `await import(${url}).catch(async (error) => {
  (await import("node:test")).test(${name}, () => { throw error; });
});
`;
}

function compiled(path: string): string {
  return resolve("dist", path.replace(/^src\//, "").replace(/ts$/, "js"));
}
