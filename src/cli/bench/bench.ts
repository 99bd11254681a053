/**
 * `gramme bench`: load a cluster and say what it did, in operations a second and in latencies.
 *
 * The client is one process with one thread, so on a machine that also runs the nodes the number is
 * that of the whole machine. Failures are counted apart: an operation that failed is not one that
 * was fast.
 */
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { Option, type Command } from "commander";
import type { Level } from "../../core/protocol/requests.ts";
import { type Address, parseAddress } from "../../net/tcp/address.ts";
import { freePorts, LocalCluster, localMembers } from "../node/local-cluster.ts";
import { connectToCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import {
  clusterFlags,
  addExamples,
  integerIn,
  parseLevel,
  nodesOf,
  numberIn,
  type ClusterFlags,
  tlsOf,
} from "../shared/flags.ts";
import { print, printJson, printStderr, formatTable } from "../shared/output.ts";
import { Progress } from "../shared/progress.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import { preload, runLoad, type LoadOperation, type LoadPlan, type LoadResult } from "./load.ts";
import { summaryColumns, reportPage, formatFailures } from "./report.ts";
import { nativeTarget, type Workload, type BenchTarget, type ConnectionOptions } from "./target.ts";
import { httpTarget, redisTarget } from "./text-targets.ts";

interface BenchFlags extends ClusterFlags {
  readonly door: "native" | keyof typeof DEFAULT_PORTS;
  readonly connections?: number;
  readonly rate?: number;
  readonly report?: string;
  readonly operation: LoadOperation;
  readonly valueBytes: number;
  readonly inFlight: number;
  readonly keys: number;
  readonly seconds: number;
  readonly warmUp: number;
  readonly r?: Level;
  readonly w?: Level;
  readonly self?: true;
}

const DEFAULT_PORTS = { redis: 6379, http: 7480, grpc: 7490 };
const IDLE_TIMEOUT_MS = 10_000;
const VALUE_BYTES_MAX = 16 * 1024 * 1024;

export function defineBench(command: Command): void {
  const number = (flags: string, description: string, defaultValue: number): Option =>
    new Option(flags, description).default(defaultValue);
  clusterFlags(command)
    .addOption(
      new Option("-o, --operation <name>", "what to do; mixed is half of each")
        .choices(["put", "get", "mixed"])
        .default("mixed"),
    )
    .addOption(
      number("--value-bytes <count>", "the size of a value", 100).argParser(
        integerIn(0, VALUE_BYTES_MAX),
      ),
    )
    .addOption(number("--in-flight <count>", "open requests", 64).argParser(integerIn(1, 4_096)))
    .addOption(
      number("--keys <count>", "different keys", 10_000).argParser(integerIn(1, 1_000_000)),
    )
    .addOption(number("--seconds <count>", "how long", 5).argParser(numberIn(0.1, 3_600)))
    .addOption(number("--warm-up <seconds>", "before it counts", 1).argParser(numberIn(0, 3_600)))
    .addOption(
      new Option("-r, --r <level>", "owners that must answer a read").argParser(parseLevel),
    )
    .addOption(new Option("-w, --w <level>", "owners that must hold a write").argParser(parseLevel))
    .addOption(
      new Option("--door <name>", "what to speak; --node is then where that door is")
        .choices(["native", ...Object.keys(DEFAULT_PORTS)])
        .default("native"),
    )
    .option("--connections <count>", "to the other doors, shared by all", integerIn(1, 4_096))
    .option("--rate <count>", "requests a second, however late the answers", numberIn(1, 1e7))
    .option("--report <file>", "write a page of HTML with plots")
    .option("--self", "start three nodes for this, and stop them afterwards");
  addExamples(command, [
    ["gramme bench --self", "three nodes on this machine"],
    ["gramme bench -o put --value-bytes 1024 --in-flight 256", "a cluster that runs"],
    ["gramme bench --door redis --rate 5000 --report run.html", "latencies at a steady rate"],
  ]);
  command.action(async (flags: BenchFlags) => {
    await (flags.self ? benchLocalCluster(flags) : bench(flags));
  });
}

const LOCAL_NODES = 3;

async function benchLocalCluster(flags: BenchFlags): Promise<void> {
  const endpoints = localMembers(await freePorts(2 * LOCAL_NODES));
  const members = endpoints.slice(0, LOCAL_NODES);
  const isNative = flags.door === "native";
  const node = (isNative ? members : endpoints.slice(LOCAL_NODES)).map(({ address }) => address);
  const cluster = new LocalCluster(members, (member) =>
    isNative ? [] : [`--${flags.door}`, node[members.indexOf(member)]!],
  );
  const stopped = waitForStopSignal().then(() => "stop" as const);
  cluster.start(({ id }, status) => printStderr(`${id} has ended (${status})`));
  try {
    await cluster.ready();
    const done = bench({ ...flags, node });
    // Without its nodes the load would only go on failing.
    if ((await Promise.race([done, stopped])) === "stop") process.exitCode = EXIT.unavailable;
  } finally {
    await cluster.stop();
  }
  if (process.exitCode === EXIT.unavailable) process.exit();
}

async function bench(flags: BenchFlags): Promise<void> {
  const {
    door: protocol,
    operation,
    valueBytes,
    inFlight,
    rate,
    keys,
    seconds,
    warmUp,
    report,
  } = flags;
  const { r = "default", w = "default" } = flags;
  const plan: LoadPlan = { operation, inFlight, rate, keys, seconds, warmUpSeconds: warmUp };
  // Before an hour is spent.
  if (report !== undefined) withFileErrors(() => appendFileSync(report, ""));
  const target = await createTarget(flags, {
    keys,
    value: new Uint8Array(valueBytes).fill(0x67),
    r,
    w,
  });
  if (!flags.json) printStderr(`storing ${keys} keys, then ${operation} for ${warmUp + seconds} s`);
  await preload(target, plan);
  const progress = new Progress(Math.ceil(warmUp + seconds), "seconds");
  const ticks = setInterval(() => progress.step(), 1_000);
  const result = await runLoad(target, plan);
  clearInterval(ticks);
  progress.end();
  target.close();
  const pace = rate === undefined ? `${inFlight} in flight` : `${rate} a second`;
  const title = `${protocol}: ${operation}, ${valueBytes} bytes, ${pace}`;
  if (flags.json) printJson({ protocol, valueBytes, r, w, ...plan, ...result });
  else printResult(title, result);
  if (report !== undefined) {
    withFileErrors(() => writeFileSync(report, reportPage(title, plan, result)));
  }
  if (result.latency.count === 0) process.exitCode = EXIT.unavailable;
}

async function createTarget(flags: BenchFlags, workload: Workload): Promise<BenchTarget> {
  const { door: protocol, inFlight, timeout } = flags;
  const tls = tlsOf(flags);
  if (protocol === "native") {
    return nativeTarget(await connectToCluster(nodesOf(flags), timeout, tls), workload);
  }
  const { node = [`127.0.0.1:${DEFAULT_PORTS[protocol]}`] } = flags;
  const options: ConnectionOptions = {
    addresses: node.map((address) => parseAddress(address) as Address),
    connections: flags.connections ?? (protocol === "grpc" ? node.length : Math.min(inFlight, 512)),
    timeoutMs: timeout ?? IDLE_TIMEOUT_MS,
    token: process.env["GRAMME_TOKEN"],
    ca: tls && withFileErrors(() => readFileSync(tls.ca)),
  };
  if (protocol === "grpc") return (await import("./grpc-target.ts")).grpcTarget(options, workload);
  return protocol === "http" ? httpTarget(options, workload) : redisTarget(options, workload);
}

function withFileErrors<Result>(use: () => Result): Result {
  try {
    return use();
  } catch (error) {
    throw new CommandError(EXIT.usage, (error as Error).message);
  }
}

function printResult(title: string, result: LoadResult): void {
  const figures = summaryColumns(result);
  const head = Object.keys(figures);
  print(`${title}\n\n${formatTable({ head, right: head, rows: [Object.values(figures)] })}`);
  formatFailures(result).forEach(printStderr);
}
