/** Entry point of `npm run bench`. bench/README.md describes the benchmarks and their flags. */
import { parseArgs } from "node:util";
import { benchBaseline } from "./baseline/baseline.ts";
import { LOADS } from "./baseline/loads.ts";
import { benchSize, formatSizes, publishSizes, type SizeResult } from "./cluster-sizes.ts";
import { benchCommands, COMMAND_NAMES, formatCommands, publishCommands } from "./commands.ts";
import { benchEmbedded, formatEmbedded, publishEmbedded } from "./embedded/embedded.ts";
import { OPERATIONS } from "./embedded/operations.ts";
import { benchHealing, formatHealing, publishHealing } from "./healing.ts";
import { benchJobs, formatJobs, publishJobs } from "./jobs.ts";
import { benchJoins, benchMove, formatJoins } from "./joins.ts";
import { benchGroup, benchGrowth } from "./large/group.ts";
import { benchLarge, publishLarge } from "./large/steps.ts";
import { benchMemory, MEMORY_PARTS } from "./memory.ts";
import { benchMicro } from "./micro.ts";
import { benchOpening, KEY_KINDS } from "./opening.ts";
import { publishRun, type RoundPlan, table } from "./report.ts";
import { benchStarts } from "./starts.ts";
import {
  type CaseResult,
  CASES,
  formatStores,
  publishStores,
  runCase,
  withDataDirectory,
} from "./stores/comparison.ts";
import { drawComparison } from "./stores/comparison-chart.ts";
import { benchFailover, formatFailover, publishFailover } from "./stores/failover.ts";
import { ACTIONS } from "./turns/actions.ts";
import { benchTransactions, publishTransactions } from "./transactions.ts";
import { benchTurns, formatTurns, type TurnsResult } from "./turns/turns.ts";

const { values, positionals } = parseArgs({
  options: {
    rounds: { type: "string" },
    seconds: { type: "string" },
    keys: { type: "string" },
    rate: { type: "string" },
    "large-dir": { type: "string" },
    baseline: { type: "string" },
    checkout: { type: "string" },
    "cpu-prof": { type: "string" },
    "no-redis": { type: "boolean", default: false },
    "no-record": { type: "boolean", default: false },
  },
  allowPositionals: true,
});
const [name, ...chosen] = positionals;
const isRecorded = !values["no-record"];
const plan: RoundPlan = {
  keys: Math.ceil(flag("keys", 100_000)),
  rounds: flag("rounds", 3),
  seconds: flag("seconds", 10),
};

const BENCHMARKS: Readonly<Record<string, () => Promise<void> | void>> = {
  async stores() {
    const cases: CaseResult[] = [];
    for (const one of select(chosen, Object.keys(CASES))) {
      cases.push(await withDataDirectory((dir) => runCase(CASES[one]!, plan, dir)));
    }
    console.log(formatStores(cases));
    if (isRecorded && chosen.length === 0) publishStores(cases);
  },
  async failover() {
    const rounds = flag("rounds", 5);
    const results = await benchFailover(rounds);
    console.log(formatFailover(results));
    if (isRecorded) publishFailover(results, rounds);
  },
  async commands() {
    const { baseline, "cpu-prof": profileDir, "no-redis": omitsRedis } = values;
    const given = chosen.map((command) => command.toUpperCase());
    const commands = select(given, COMMAND_NAMES);
    const own = { ...plan, commands, includesRedis: !omitsRedis, baseline, profileDir };
    const results = await benchCommands(own);
    console.log(formatCommands(results));
    const isStandard = chosen.length === 0 && !omitsRedis && baseline === undefined;
    if (isRecorded && isStandard) publishCommands(results, own);
  },
  async baseline() {
    const own = { rounds: flag("rounds", 9), seconds: flag("seconds", 3) };
    const baseline = values.baseline ?? fail("this benchmark needs --baseline");
    console.log(await benchBaseline(select(chosen, Object.keys(LOADS)), baseline, own));
  },
  async embedded() {
    const { baseline, "cpu-prof": profileDir } = values;
    const operations = select(chosen, Object.keys(OPERATIONS));
    const size = { keys: Math.ceil(flag("keys", 50_000)), rounds: flag("rounds", 5) };
    const own = { ...size, seconds: flag("seconds", 1), operations, baseline, profileDir };
    const results = await withDataDirectory((dir) => benchEmbedded(own, dir));
    console.log(formatEmbedded(results));
    const isStandard = chosen.length === 0 && baseline === undefined;
    if (isRecorded && isStandard) await publishEmbedded(results, own);
  },
  async jobs() {
    const rounds = flag("rounds", 5);
    const report = await benchJobs(rounds, values["cpu-prof"]);
    console.log(formatJobs(report));
    if (isRecorded) publishJobs(report, rounds);
  },
  async transactions() {
    const own = { rounds: flag("rounds", 9), seconds: flag("seconds", 1) };
    const report = await benchTransactions(own);
    console.log(report);
    if (isRecorded) publishTransactions(report, own);
  },
  async turns() {
    const { baseline, "cpu-prof": profileDir } = values;
    const results: TurnsResult[] = [];
    for (const action of select(chosen, Object.keys(ACTIONS))) {
      results.push(await benchTurns(action, values.checkout, profileDir));
      console.error(formatTurns(results).split("\n").at(-1));
      if (baseline === undefined) continue;
      results.push({ ...(await benchTurns(action, baseline)), name: `${action}, baseline` });
    }
    console.log(formatTurns(results));
  },
  async sizes() {
    const own = { ...plan, perSecond: flag("rate", 1_000) };
    const results: SizeResult[] = [];
    for (const size of chosen.length > 0 ? chosen : ["3", "6", "12", "24"]) {
      results.push(await benchSize(Math.ceil(positive("a size", size)), own));
    }
    console.log(formatSizes(results));
    if (isRecorded && chosen.length === 0) publishSizes(results);
  },
  async healing() {
    const result = await benchHealing(plan);
    console.log(formatHealing(result));
    if (isRecorded) publishHealing(result);
  },
  async memory() {
    for (const part of select(chosen, MEMORY_PARTS)) {
      console.log(await benchMemory(part, plan, values.baseline));
    }
  },
  async joins() {
    for (const engine of chosen.length > 0 ? chosen : ["log", "rocksdb"]) {
      console.log(formatJoins(await benchJoins(engine, flag("keys", 1_000_000))));
    }
  },
  async moves() {
    for (const engine of chosen.length > 0 ? chosen : ["log"]) {
      const report = await benchMove(engine, flag("keys", 1_000_000));
      console.log(report);
      if (isRecorded && chosen.length === 0) publishRun("moves", report);
    }
  },
  async large() {
    const size = { keys: flag("keys", 20_000_000), seconds: flag("seconds", 20) };
    const results = await benchLarge(chosen, { ...size, dir: values["large-dir"] });
    if (isRecorded) publishLarge(results);
  },
  async group() {
    const keys = Math.ceil(flag("keys", 10_000_000));
    const report = await withDataDirectory((dir) => benchGroup(keys, dir));
    console.log(report);
    if (isRecorded) publishRun("group", report);
  },
  async growth() {
    const report = await benchGrowth(Math.ceil(flag("keys", 2_000_000)));
    console.log(report);
    if (isRecorded) publishRun("growth", report);
  },
  async opening() {
    console.log(await benchOpening(select(chosen, KEY_KINDS), flag("keys", 1_000_000)));
  },
  async starts() {
    for (const kind of select(chosen.length > 0 ? chosen : ["tuples"], ["tuples", "ttls"])) {
      const report = await benchStarts(flag("keys", 6_500_000), kind === "ttls", values.baseline);
      console.log(report);
      const isStandard = chosen.length === 0 && values.baseline === undefined;
      if (isRecorded && isStandard) publishRun("starts", report);
    }
  },
  micro() {
    const rows = benchMicro().map((step) => [step.name, step.nanosecondsPerOperation.toFixed(0)]);
    console.log(table(["Step", "ns"], rows, 1));
  },
  chart: drawComparison,
};

// Exiting, unlike the default action of a signal, stops the servers.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(1));
const names = name === undefined ? ["stores", "failover", "jobs", "embedded"] : [name];
for (const each of select(names, Object.keys(BENCHMARKS))) await BENCHMARKS[each]!();
if (isRecorded && name !== "chart") drawComparison();

/** Returns the given names, or all known ones if none is given. */
function select(given: readonly string[], known: readonly string[]): readonly string[] {
  const unknown = given.find((one) => !known.includes(one));
  if (unknown !== undefined) fail(`${unknown} is not one of ${known.join(", ")}`);
  return given.length === 0 ? known : given;
}

function flag(key: "keys" | "rounds" | "seconds" | "rate", fallback: number): number {
  return positive(`--${key}`, values[key] ?? `${fallback}`);
}

function positive(subject: string, text: string): number {
  return Number(text) > 0 ? Number(text) : fail(`${subject} must be a number above 0, not ${text}`);
}

function fail(problem: string): never {
  console.error(problem);
  process.exit(2);
}
