/**
 * Entry point of `npm run bench`. By default it runs `stores`, `failover` and `commands`. The
 * first argument selects one benchmark; bench/README.md describes them all.
 *
 *     npm run bench -- stores memory durable       only these cases of the comparison
 *     npm run bench -- commands hset hget          only these commands, with SET and GET
 *     npm run bench -- --no-record                 only print the results
 *     npm run bench -- failures --outage 600       full-length outage
 *     npm run bench -- failures --load 30          30 % of peak throughput instead of 70 %
 *     npm run bench -- failures killed durable     only this failure and engine
 */
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { benchChanges, formatChanges } from "./changes.ts";
import { benchCollections, COLLECTION_TYPES, formatCollections } from "./collections.ts";
import { benchCommands, COMMAND_NAMES, formatCommands, publishCommands } from "./commands.ts";
import { benchSize, formatSizes, publishSizes, type SizeResult } from "./cluster-sizes.ts";
import { benchHealing, formatHealing, publishHealing } from "./healing.ts";
import { benchMemory, formatMemory } from "./memory.ts";
import { benchEmbedded, formatEmbedded } from "./embedded.ts";
import { benchScaling, formatScaling } from "./scaling.ts";
import { benchIndexes, formatIndexes } from "./indexes.ts";
import { benchJournal, formatJournal } from "./journal.ts";
import { benchLarge, publishLarge } from "./large/steps.ts";
import { benchLua } from "./lua.ts";
import { benchMicro, type MicroResult } from "./micro.ts";
import { benchDrain, formatDrain } from "./drain.ts";
import { benchExpiry, formatExpiry } from "./expiry.ts";
import { benchFailures, type FailureEngine, type FailureName } from "./failures.ts";
import { benchPackage, formatPackage } from "./package.ts";
import { columns, recordResults } from "./record.ts";
import { benchJoins, formatJoins, type JoinResult } from "./joins.ts";
import { benchRefill, formatRefill, type RefillResult } from "./refill.ts";
import { benchRegions, formatRegions } from "./regions.ts";
import { benchStorage, formatStorage } from "./storage.ts";
import { benchPauses, formatPauses } from "./pauses.ts";
import { compareRangeRates } from "./range-rates.ts";
import { benchRanges, formatRanges } from "./ranges.ts";
import { benchImport, formatImport } from "./import.ts";
import { benchCache, formatCache } from "./cache.ts";
import { benchContention } from "./contention.ts";
import { benchOverload, formatOverload } from "./overload.ts";
import { benchUpdates, formatUpdates } from "./updates.ts";
import { benchJobs, formatJobs } from "./jobs.ts";
import { benchWorkers, formatWorkers } from "./workers.ts";
import { benchGateways, formatGateways } from "./gateways.ts";
import { benchConsole, type ConsoleResult, formatConsole } from "./console.ts";
import { benchAttacks, formatAttacks } from "./attacks.ts";
import { type CaseResult, CASES, runCase, withDataDirectory } from "./stores/comparison.ts";
import { benchFailover, formatFailover, publishFailover } from "./stores/failover.ts";
import { detailTable, headlineTable, publish } from "./stores/report.ts";

const SIMULATION_TIMEOUT_MS = 120_000;

const { values, positionals } = parseArgs({
  options: {
    rounds: { type: "string" },
    seconds: { type: "string" },
    keys: { type: "string", default: "100000" },
    load: { type: "string", default: "70" },
    outage: { type: "string", default: "60" },
    scale: { type: "string", default: "1" },
    records: { type: "string", default: "2000000" },
    "range-keys": { type: "string", default: "2000000" },
    "memory-keys": { type: "string", default: "2000000" },
    "cache-keys": { type: "string", default: "3000" },
    races: { type: "string", default: "1000" },
    "refill-keys": { type: "string", default: "5000,1000000" },
    "join-keys": { type: "string", default: "1000000" },
    "pause-keys": { type: "string", default: "300000" },
    "expired-keys": { type: "string", default: "200000" },
    "console-nodes": { type: "string", default: "3,100" },
    members: { type: "string", default: "100,10000,1000000" },
    sizes: { type: "string", default: "3,6,12,24" },
    rate: { type: "string", default: "1000" },
    churn: { type: "string", default: "600" },
    backlog: { type: "string", default: "200" },
    "large-keys": { type: "string", default: "20000000" },
    "large-dir": { type: "string" },
    baseline: { type: "string" },
    "cpu-prof": { type: "string" },
    "no-redis": { type: "boolean", default: false },
    "no-record": { type: "boolean", default: false },
  },
  allowPositionals: true,
});
const [name] = positionals;

switch (name) {
  case undefined:
    await stores([]);
    await failover();
    await commands([]);
    break;
  case "commands":
    await commands(positionals.slice(1).map((command) => command.toUpperCase()));
    break;
  case "stores":
    await stores(positionals.slice(1));
    break;
  case "failover":
    await failover();
    break;
  case "micro":
    micro(benchMicro());
    break;
  case "lua":
    micro(await benchLua());
    break;
  case "package":
    npmPackage();
    break;
  case "simulation":
    simulation();
    break;
  case "collections":
    await collections(positionals.slice(1));
    break;
  case "drain":
    await drain();
    break;
  case "failures":
    await failures(positionals.slice(1));
    break;
  case "changes":
    await changes();
    break;
  case "indexes":
    await indexes();
    break;
  case "journal":
    await journal();
    break;
  case "large":
    await large(positionals.slice(1));
    break;
  case "joins":
    await joins(positionals.slice(1));
    break;
  case "refill":
    await refill();
    break;
  case "regions":
    await regions();
    break;
  case "console":
    await openConsole();
    break;
  case "expiry":
    await expiry();
    break;
  case "gateways":
    await gateways();
    break;
  case "attacks":
    await attacks(positionals.slice(1));
    break;
  case "pauses":
    await pauses();
    break;
  case "ranges":
    await ranges();
    break;
  case "import":
    await importRecords();
    break;
  case "memory":
    await memory();
    break;
  case "embedded":
    await embedded();
    break;
  case "scaling":
    scaling();
    break;
  case "sizes":
    await clusterSizes();
    break;
  case "healing":
    await healing();
    break;
  case "cache":
    await cache();
    break;
  case "workers":
    await workers();
    break;
  case "jobs":
    await jobs();
    break;
  case "contention":
    for await (const line of benchContention()) console.log(line);
    break;
  case "overload":
    await overload();
    break;
  case "updates":
    await updates();
    break;
  case "storage":
    await storage();
    break;
  default:
    console.error(
      `unknown benchmark ${name}; use stores, commands, drain, failures, changes, joins, ` +
        "attacks, cache, collections, embedded, memory, pauses, ranges, regions, workers, jobs, " +
        "import, updates, journal, indexes, refill, scaling, console, expiry, gateways, package, " +
        "storage, contention, overload, failover, sizes, healing, large, lua, micro or simulation",
    );
    process.exitCode = 2;
}

async function stores(chosen: readonly string[]): Promise<void> {
  const all = Object.keys(CASES);
  const unknown = chosen.find((one) => !all.includes(one));
  if (unknown !== undefined) {
    console.error(`unknown case ${unknown}; use ${all.join(", ")}`);
    process.exit(2);
  }
  exitOnSignals();
  const plan = { ...rounds("10"), keys: Math.ceil(positive("keys", values.keys, 1e8)) };
  const cases: CaseResult[] = [];
  for (const one of chosen.length === 0 ? all : chosen) {
    const result = await withDataDirectory((dir) => runCase(CASES[one]!, plan, dir));
    console.log(`\n${result.title}\n\n${detailTable(result)}\n`);
    cases.push(result);
  }
  console.log(headlineTable(cases));
  record("stores", cases);
  if (chosen.length === 0 && !values["no-record"]) publish(cases);
}

async function failover(): Promise<void> {
  exitOnSignals();
  const results = await benchFailover();
  console.log(formatFailover(results));
  record("failover", results);
  if (!values["no-record"]) publishFailover(results);
}

async function commands(chosen: readonly string[]): Promise<void> {
  const unknown = chosen.find((one) => !COMMAND_NAMES.includes(one));
  if (unknown !== undefined) {
    console.error(`unknown command ${unknown}; use ${COMMAND_NAMES.join(", ")}`);
    process.exit(2);
  }
  exitOnSignals();
  const plan = {
    ...rounds("10"),
    keys: Math.ceil(positive("keys", values.keys, 1e8)),
    commands: chosen.length === 0 ? COMMAND_NAMES : chosen,
    includesRedis: !values["no-redis"],
    baseline: values.baseline,
    profileDir: values["cpu-prof"],
  };
  const results = await benchCommands(plan);
  console.log(formatCommands(results));
  record("commands", results);
  const isStandard = chosen.length === 0 && plan.includesRedis && plan.baseline === undefined;
  if (isStandard && !values["no-record"]) publishCommands(results, plan);
}

/** Exiting, unlike the default action of a signal, stops the servers of the other stores. */
function exitOnSignals(): void {
  for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(1));
}

async function collections(types: readonly string[]): Promise<void> {
  const sizes = values.members.split(",").map((size) => Math.ceil(positive("members", size, 1e8)));
  for (const type of COLLECTION_TYPES) {
    if (types.length > 0 && !types.includes(type)) continue;
    const cells = await benchCollections(type, sizes);
    console.log(`${type}\n${formatCollections(cells)}\n`);
    record(`collections ${type}`, cells);
  }
}

async function drain(): Promise<void> {
  const results = await benchDrain(Math.ceil(positive("backlog", values.backlog) * 1_000));
  console.log(formatDrain(results));
  record("drain", results);
}

async function failures(args: readonly string[]): Promise<void> {
  const only = <Name extends string>(all: readonly Name[]): readonly Name[] => {
    const chosen = all.filter((option) => args.includes(option));
    return chosen.length === 0 ? all : chosen;
  };
  const cells = await benchFailures({
    failures: only<FailureName>(["killed", "slowed", "outage"]),
    engines: only<FailureEngine>(["memory", "durable"]),
    loadShare: positive("load", values.load) / 100,
    outageSeconds: positive("outage", values.outage),
  });
  record("failures", cells);
}

async function changes(): Promise<void> {
  const result = await benchChanges({ loadShare: positive("load", values.load) / 100 });
  console.log(formatChanges(result));
  record("changes", [result]);
}

async function indexes(): Promise<void> {
  const result = await benchIndexes(
    positive("rounds", values.rounds ?? "5"),
    positive("seconds", values.seconds ?? "3"),
    positive("range-keys", values["range-keys"], 1e8),
  );
  console.log(formatIndexes(result));
  record("indexes", [result]);
}

async function journal(): Promise<void> {
  const count = positive("rounds", values.rounds ?? "5");
  const result = await benchJournal(count, positive("seconds", values.seconds ?? "3"));
  console.log(formatJournal(result));
  record("journal", [result]);
}

async function pauses(): Promise<void> {
  const keys = Math.ceil(positive("pause-keys", values["pause-keys"], 1e8));
  const results = [...(await benchPauses("memory", keys)), ...(await benchPauses("log", keys))];
  console.log(formatPauses(results));
  record("pauses", results);
}

async function ranges(): Promise<void> {
  if (values.baseline !== undefined) {
    return console.log(await compareRangeRates(values.baseline, rounds("3")));
  }
  const results = await benchRanges(positive("range-keys", values["range-keys"], 1e8));
  console.log(formatRanges(results));
  record("ranges", results);
}

async function importRecords(): Promise<void> {
  const result = await benchImport(Math.ceil(positive("records", values.records, 1e8)));
  console.log(formatImport(result));
  record("import", [result]);
}

async function embedded(): Promise<void> {
  const result = await benchEmbedded(Math.ceil(positive("keys", values.keys, 1e8)));
  console.log(formatEmbedded(result));
  record("embedded", [result]);
}

async function clusterSizes(): Promise<void> {
  exitOnSignals();
  const keys = Math.ceil(positive("keys", values.keys, 1e8));
  const plan = { ...rounds("10"), keys, perSecond: positive("rate", values.rate, 1e6) };
  const results: SizeResult[] = [];
  for (const size of values.sizes.split(",")) {
    results.push(await benchSize(Math.ceil(positive("sizes", size)), plan));
  }
  console.log(formatSizes(results));
  record("sizes", results);
  if (!values["no-record"]) publishSizes(results);
}

async function healing(): Promise<void> {
  exitOnSignals();
  const keys = Math.ceil(positive("keys", values.keys, 1e8));
  const { seconds } = rounds("10");
  const result = await withDataDirectory((dir) => benchHealing({ keys, seconds }, dir));
  console.log(formatHealing(result));
  record("healing", [result]);
  if (!values["no-record"]) publishHealing(result);
}

function scaling(): void {
  const results = benchScaling();
  console.log(formatScaling(results));
  record("scaling", results);
}

async function memory(): Promise<void> {
  const results = await benchMemory(Math.ceil(positive("memory-keys", values["memory-keys"], 1e8)));
  console.log(formatMemory(results));
  record("memory", results);
}

async function cache(): Promise<void> {
  const result = await benchCache(positive("cache-keys", values["cache-keys"], 1e6));
  console.log(formatCache(result));
  record("cache", [result]);
}

async function workers(): Promise<void> {
  const cells = await benchWorkers(rounds());
  console.log(formatWorkers(cells));
  record("workers", cells);
}

async function jobs(): Promise<void> {
  exitOnSignals();
  const cells = await benchJobs(rounds().rounds, values["cpu-prof"], values.baseline);
  console.log(formatJobs(cells));
  record("jobs", cells);
}

async function overload(): Promise<void> {
  const result = await benchOverload(positive("seconds", values.seconds ?? "5"));
  console.log(formatOverload(result));
  record("overload", [result]);
}

async function updates(): Promise<void> {
  const result = await benchUpdates(positive("races", values.races, 1e6));
  console.log(formatUpdates(result));
  record("updates", [result]);
}

async function openConsole(): Promise<void> {
  const results: ConsoleResult[] = [];
  for (const nodes of values["console-nodes"].split(",")) {
    results.push(await benchConsole(Number(nodes)));
  }
  console.log(formatConsole(results));
  record("console", results);
}

async function large(steps: readonly string[]): Promise<void> {
  const options = { keys: Number(values["large-keys"]), seconds: Number(values.seconds ?? 20) };
  const results = await benchLarge(steps, { ...options, dir: values["large-dir"] });
  record("large", results);
  if (!values["no-record"]) publishLarge(results);
}

async function joins(engines: readonly string[]): Promise<void> {
  const keys = Math.ceil(positive("join-keys", values["join-keys"], 1e8));
  const results: JoinResult[] = [];
  for (const engine of engines.length > 0 ? engines : ["log", "rocksdb"]) {
    const own = await benchJoins(engine, keys, values.baseline);
    console.log(formatJoins(own));
    results.push(...own);
  }
  record("joins", results);
}

async function refill(): Promise<void> {
  const sizes = values["refill-keys"].split(",").map(Number);
  if (!sizes.every((size) => Number.isSafeInteger(size) && size > 0)) {
    throw new Error("--refill-keys must be positive integers, separated by commas");
  }
  const results: RefillResult[] = [];
  for (const keys of sizes) {
    results.push(await benchRefill("memory", keys), await benchRefill("log", keys));
  }
  console.log(formatRefill(results));
  record("refill", results);
}

async function regions(): Promise<void> {
  const results = await benchRegions();
  console.log(formatRegions(results));
  record("regions", results);
}

async function expiry(): Promise<void> {
  const result = await benchExpiry({
    keys: positive("expired-keys", values["expired-keys"], 1e8),
    churnSeconds: positive("churn", values.churn),
  });
  console.log(formatExpiry(result));
  record("expiry", [result]);
}

async function gateways(): Promise<void> {
  const cells = await benchGateways(rounds());
  console.log(formatGateways(cells));
  record("gateways", cells);
}

async function attacks(filters: readonly string[]): Promise<void> {
  const results = await benchAttacks(positive("scale", values.scale), filters);
  console.log(formatAttacks(results));
  record("attacks", results);
}

async function storage(): Promise<void> {
  const results = await benchStorage(rounds());
  console.log(formatStorage(results));
  record("storage", [results]);
}

function npmPackage(): void {
  const result = benchPackage();
  console.log(formatPackage(result));
  record("package", [result]);
}

function micro(results: readonly MicroResult[]): void {
  const rows = results.map((result) => [
    result.name,
    `${result.nanosecondsPerOperation.toFixed(0)} ns`,
  ]);
  console.log(columns(rows));
  record(name!, results);
}

/** Runs in a child process because the module starts measuring when it is loaded. */
function simulation(): void {
  const path = fileURLToPath(new URL("./simulation.js", import.meta.url));
  const options = { stdio: "inherit", timeout: SIMULATION_TIMEOUT_MS } as const;
  process.exitCode = spawnSync(process.execPath, [path], options).status ?? 1;
}

function record(bench: string, results: readonly object[]): void {
  if (values["no-record"]) return;
  console.error(`\nrecorded in ${recordResults(bench, results)}`);
}

function rounds(seconds = "1"): { readonly rounds: number; readonly seconds: number } {
  return {
    rounds: positive("rounds", values.rounds ?? "3"),
    seconds: positive("seconds", values.seconds ?? seconds),
  };
}

function positive(flag: string, text: string, max = 600): number {
  const value = Number(text);
  if (value > 0 && value <= max) return value;
  console.error(
    `--${flag} must be a number above 0 and at most ${max}, got ${JSON.stringify(text)}`,
  );
  process.exit(2);
}
