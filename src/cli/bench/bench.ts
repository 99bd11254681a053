/**
 * `gramme bench`: generates load on a cluster and reports throughput and latency.
 *
 * The client is one single-threaded process. If the nodes run on the same machine, the result
 * measures the machine as a whole. Failures are counted separately, so fast failures do not improve
 * the result.
 */
import { readFileSync } from "node:fs";
import { Option, type Command } from "commander";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { toFullKey } from "../../client/request/user-key.ts";
import type { Level } from "../../core/protocol/requests.ts";
import { type Address, parseAddress } from "../../net/tcp/address.ts";
import { freePorts, LocalCluster, localMembers } from "../node/local-cluster.ts";
import { connectToCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import {
  networkFlags,
  addExamples,
  durationOption,
  integerIn,
  parseLevel,
  nodesOf,
  numberIn,
  type ClusterFlags,
  tlsOf,
  tokenOf,
} from "../shared/flags.ts";
import { rejectFlags } from "../shared/ignored-input.ts";
import { formatCount, print, printJson, printStderr, formatTable } from "../shared/output.ts";
import { Progress } from "../shared/progress.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import { preload, runLoad, type LoadOperation, type LoadPlan, type LoadResult } from "./load.ts";
import {
  BUCKET,
  nativeTarget,
  type Workload,
  type BenchTarget,
  type ConnectionOptions,
} from "./target.ts";
import { httpTarget, redisTarget } from "./text-targets.ts";

interface BenchFlags extends ClusterFlags {
  readonly protocol: "native" | keyof typeof DEFAULT_PORTS;
  readonly bucket?: string;
  readonly connections?: number;
  readonly rate?: number;
  readonly operation: LoadOperation;
  readonly valueBytes: number;
  readonly inFlight: number;
  readonly keys: number;
  readonly duration: number;
  readonly warmUp: number;
  readonly r?: Level;
  readonly w?: Level;
  readonly local?: true;
}

const DEFAULT_PORTS = { redis: 6379, http: 7480, grpc: 7490 };
const IDLE_TIMEOUT_MS = 10_000;
const VALUE_BYTES_MAX = 16 * 1024 * 1024;

export function defineBench(command: Command): void {
  networkFlags(command)
    .addOption(
      new Option("-o, --operation <name>", "workload; mixed is half puts and half gets")
        .choices(["put", "get", "mixed"])
        .default("mixed"),
    )
    .option("--value-bytes <count>", "size of each value", integerIn(0, VALUE_BYTES_MAX), 100)
    .option("--in-flight <count>", "concurrent requests", integerIn(1, 4_096), 64)
    .option("--keys <count>", "number of distinct keys", integerIn(1, 1_000_000), 10_000)
    .addOption(
      durationOption("--duration", "length of the measurement", {
        minMs: 100,
        maxMs: 3_600_000,
        defaultMs: 5_000,
      }),
    )
    .addOption(
      durationOption("--warm-up", "unmeasured warm-up time", {
        minMs: 0,
        maxMs: 3_600_000,
        defaultMs: 1_000,
      }),
    )
    .option(
      "-b, --bucket <name>",
      `bucket for the keys (default: ${BUCKET}, which is linearizable)`,
    )
    .option("-r, --r <level>", "replicas that must respond to a read", parseLevel)
    .option("-w, --w <level>", "replicas that must acknowledge a write", parseLevel)
    .addOption(
      new Option("--protocol <name>", "client protocol; --node is that protocol's address")
        .choices(["native", ...Object.keys(DEFAULT_PORTS)])
        .default("native"),
    )
    .option("--connections <count>", "connections for redis, http or grpc", integerIn(1, 4_096))
    .option("--rate <count>", "fixed requests per second (default: unlimited)", numberIn(1, 1e7))
    .option("--local", "benchmark a temporary three-node cluster on this machine");
  addExamples(command, [
    ["gramme bench --local", "use a temporary cluster"],
    ["gramme bench --local -b default -r 1 -w 1", "measure a Dynamo bucket"],
    ["gramme bench -o put --value-bytes 1024 --in-flight 256", "load a running cluster"],
    ["gramme bench --protocol redis --rate 5000", "measure at a fixed rate"],
  ]);
  command.action(async (flags: BenchFlags) => {
    const remote = ["--node", "--tls-ca", "--tls-cert", "--tls-key"];
    if (flags.local) rejectFlags(command, remote, "has no effect with --local");
    if (flags.bucket !== undefined) toFullKey(flags.bucket, "any");
    else if ((flags.r ?? flags.w) !== undefined) {
      const problem = `--r and --w need a Dynamo bucket, but ${BUCKET} is linearizable`;
      const remedy = "Add --bucket default, or name another Dynamo bucket";
      throw new GrammeError("KIND_MISMATCH", problem, { remedy });
    }
    if (flags.protocol === "native") {
      rejectFlags(command, ["--connections"], "requires --protocol redis, http or grpc");
    } else {
      rejectFlags(command, ["--tls-cert", "--tls-key"], "requires --protocol native");
    }
    await (flags.local ? benchLocalCluster(flags) : bench(flags));
  });
}

const LOCAL_NODES = 3;

async function benchLocalCluster(flags: BenchFlags): Promise<void> {
  const endpoints = localMembers(await freePorts(2 * LOCAL_NODES));
  const members = endpoints.slice(0, LOCAL_NODES);
  const isNative = flags.protocol === "native";
  const node = (isNative ? members : endpoints.slice(LOCAL_NODES)).map(({ address }) => address);
  const cluster = new LocalCluster(members, (member) => [
    "--memory",
    ...(isNative ? [] : [`--${flags.protocol}`, node[members.indexOf(member)]!]),
  ]);
  const stopped = waitForStopSignal().then(() => "stop" as const);
  cluster.start(({ id }, status) => printStderr(`${id} exited (${status})`));
  try {
    await cluster.ready();
    const done = bench({ ...flags, node });
    // Once the nodes are stopped, the remaining requests would only fail.
    if ((await Promise.race([done, stopped])) === "stop") process.exitCode = EXIT.unavailable;
  } finally {
    await cluster.stop();
  }
  if (process.exitCode === EXIT.unavailable) process.exit();
}

async function bench(flags: BenchFlags): Promise<void> {
  const { protocol, operation, valueBytes, inFlight, rate, keys } = flags;
  const seconds = flags.duration / 1_000;
  const warmUp = flags.warmUp / 1_000;
  const { bucket = BUCKET, r = "default", w = "default" } = flags;
  const plan: LoadPlan = { operation, inFlight, rate, keys, seconds, warmUpSeconds: warmUp };
  const target = await createTarget(flags, {
    bucket,
    keys,
    value: new Uint8Array(valueBytes).fill(0x67),
    r,
    w,
  });
  if (!flags.json) {
    printStderr(
      `preloading ${formatCount(keys, "key")}, ` +
        `then running ${operation} for ${warmUp + seconds} s`,
    );
  }
  await preload(target, plan);
  const progress = new Progress(Math.ceil(warmUp + seconds), "seconds");
  const ticks = setInterval(() => progress.step(), 1_000);
  const result = await runLoad(target, plan);
  clearInterval(ticks);
  progress.end();
  target.close();
  const pace = rate === undefined ? `${inFlight} in flight` : `${rate} per second`;
  const title = `${protocol}: ${operation}, ${valueBytes} bytes, ${pace}`;
  if (flags.json) printJson({ protocol, bucket, valueBytes, r, w, ...plan, ...result });
  else printResult(title, result);
  if (result.latency.count === 0) process.exitCode = EXIT.unavailable;
}

async function createTarget(flags: BenchFlags, workload: Workload): Promise<BenchTarget> {
  const { protocol, inFlight, timeout } = flags;
  const tls = tlsOf(flags);
  const token = tokenOf(flags);
  if (protocol === "native") {
    const client = await connectToCluster(nodesOf(flags), timeout, tls, token);
    return nativeTarget(client, workload, timeout);
  }
  const { node = [`127.0.0.1:${DEFAULT_PORTS[protocol]}`] } = flags;
  const options: ConnectionOptions = {
    addresses: node.map((address) => parseAddress(address) as Address),
    connections: flags.connections ?? (protocol === "grpc" ? node.length : Math.min(inFlight, 512)),
    timeoutMs: timeout ?? IDLE_TIMEOUT_MS,
    token,
    ca: tls && readAuthority(tls.ca),
  };
  if (protocol === "grpc") return (await import("./grpc-target.ts")).grpcTarget(options, workload);
  return protocol === "http" ? httpTarget(options, workload) : redisTarget(options, workload);
}

function readAuthority(path: string): Buffer {
  try {
    return readFileSync(path);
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

/** Returns the summary figures, keyed by column heading. */
function summaryColumns({ operationsPerSecond, latency }: LoadResult): Record<string, string> {
  const { meanMs, p50Ms, p90Ms, p99Ms, p999Ms, maxMs } = latency;
  const times = { MEAN: meanMs, P50: p50Ms, P90: p90Ms, P99: p99Ms, "P99.9": p999Ms, MAX: maxMs };
  const shown = Object.entries(times).map(([name, ms]) => [name, `${ms.toFixed(2)} ms`] as const);
  return { "OPS/S": String(operationsPerSecond), ...Object.fromEntries(shown) };
}

function formatFailures({ failures, unsent }: LoadResult): readonly string[] {
  const failed = Object.entries(failures).map(([code, count]) => `${count} failed with ${code}`);
  return unsent === 0
    ? failed
    : [...failed, `${unsent} were not sent: the target rate was not reached`];
}
