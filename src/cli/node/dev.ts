/**
 * `gramme dev`: runs a local cluster for development and experiments.
 *
 * Each node gets all of its settings on its command line, so you can kill it and restart it by
 * hand. A node that exits is reported but not restarted, so that you can observe the cluster
 * without it. The nodes stop when this process ends, even if it is killed.
 */
import { join } from "node:path";
import { Option, type Command } from "commander";
import { SHARED_SETTINGS } from "../../server/config/process-settings.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { BASE_PORT_DEFAULT, addExamples, integerIn, NODE_DEFAULT } from "../shared/flags.ts";
import { rejectFlags } from "../shared/ignored-input.ts";
import { colorize, formatCount, print, printStderr } from "../shared/output.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import {
  httpPortFlag,
  type HttpPortFlags,
  httpPortsOf,
  grpcPortFlag,
  type GrpcPortFlags,
  grpcArgs,
  redisPortFlag,
  type RedisPortFlags,
  redisPortsOf,
} from "./gateways.ts";
import {
  type DevNode,
  LocalCluster,
  localMembers,
  type LocalClusterMember,
} from "./local-cluster.ts";
import { addSettingFlags, checkSettings, readSettings, toArgs } from "./resolved-config.ts";
import { defaultMaxMemory } from "../../server/config/max-memory.ts";

interface DevFlags extends HttpPortFlags, GrpcPortFlags, RedisPortFlags {
  readonly dataDir: string;
  readonly memory?: true;
}

const DIR_DEFAULT = ".gramme/dev";
const NODES_MAX = 32;
const PORT_MAX = 65_535;

export function defineDev(command: Command): void {
  command
    .addOption(
      new Option("--nodes <count>", "number of nodes, named n0, n1, n2 and so on")
        .env("GRAMME_NODES")
        .default(3)
        .argParser(integerIn(1, NODES_MAX)),
    )
    .addOption(
      new Option(
        "--base-port <port>",
        "port of n0; each further node uses the next port. With another port than the default, " +
          "HTTP and Redis are off unless you set --http-port and --redis-port",
      )
        .env("GRAMME_BASE_PORT")
        .default(BASE_PORT_DEFAULT)
        .argParser(integerIn(1, PORT_MAX)),
    )
    .addOption(
      new Option("--data-dir <path>", "parent of the data directories of the nodes")
        .env("GRAMME_DATA_DIR")
        .default(DIR_DEFAULT),
    )
    .addOption(new Option("--memory", "store all data in memory").conflicts("engine"));
  httpPortFlag(command);
  grpcPortFlag(command);
  redisPortFlag(command);
  addSettingFlags(command, SHARED_SETTINGS);
  addExamples(command, [
    ["gramme dev", "three nodes at 127.0.0.1:7400, 7401 and 7402"],
    ["gramme dev --nodes 5 --base-port 9000 --data-dir five", "a second cluster"],
    ["gramme dev --memory", "no data is written to disk"],
    ["gramme dev --placement ring --virtual-nodes 8", "use another placement strategy"],
  ]);
  command.action(async (flags: DevFlags) => {
    if (flags.memory) rejectFlags(command, ["--data-dir"], "has no effect with --memory");
    const members = membersOf(flags);
    const configured = await readSettings(command, SHARED_SETTINGS);
    // Report an invalid setting once, before any node starts.
    const { id, address: listen } = members[0]!;
    const storage = flags.memory === true ? {} : { dataDir: flags.dataDir };
    checkSettings(configured, { id, listen, peers: members, ...storage });
    const httpPorts = httpPortsOf(flags);
    const redisPorts = await redisPortsOf(flags);
    // The nodes share this machine's memory.
    const share = ["--max-memory", `${defaultMaxMemory(members.length)}B`];
    const shared = [...toArgs(configured), ...(configured.has("maxMemory") ? [] : share)];
    const argsFor = (member: LocalClusterMember): readonly string[] => {
      const index = members.indexOf(member);
      const dir = flags.memory === true ? [] : ["--data-dir", join(flags.dataDir, member.id)];
      const httpPort = httpPorts[index];
      const http = httpPort === undefined ? [] : ["--http", `127.0.0.1:${httpPort}`];
      const redisPort = redisPorts[index];
      const redis = redisPort === undefined ? [] : ["--redis", `127.0.0.1:${redisPort}`];
      return [...shared, ...dir, ...http, ...grpcArgs(flags, index), ...redis];
    };
    await dev(new LocalCluster(members, argsFor), dataDirOf(flags), { httpPorts, redisPorts });
  });
}

/** Returns the parent of the data directories, or undefined for an in-memory cluster. */
function dataDirOf({ memory, dataDir: dir }: DevFlags): string | undefined {
  return memory === true ? undefined : dir;
}

/** The gateway ports, one per node. A list is empty if its gateway is disabled. */
interface GatewayPorts {
  readonly httpPorts: readonly number[];
  readonly redisPorts: readonly number[];
}

async function dev(
  cluster: LocalCluster,
  dir: string | undefined,
  ports: GatewayPorts,
): Promise<void> {
  let isReady = false;
  const onExit = ({ id, commandLine }: DevNode, status: string): void => {
    if (!isReady) return;
    printStderr(`${colorize("red", id, process.stderr)} exited (${status}). Restart it with:`);
    printStderr(`  ${commandLine}`);
  };
  const stopped = waitForStopSignal().then(() => "stopped" as const);
  cluster.start(onExit);
  try {
    if ((await Promise.race([cluster.ready(), stopped])) === "stopped") return;
    isReady = true;
    printReady(cluster.addresses, dir, ports);
    if ((await Promise.race([cluster.ended(), stopped])) === "stopped") return;
    throw new CommandError(
      EXIT.unavailable,
      "all nodes have exited",
      "see their output above for the cause, then run gramme dev again",
    );
  } finally {
    await cluster.stop();
  }
}

function membersOf(flags: DevFlags): readonly LocalClusterMember[] {
  const { nodes, basePort } = flags;
  if (basePort + nodes - 1 > PORT_MAX) {
    const message = `--base-port ${basePort} is too high for ${formatCount(nodes, "node")}`;
    throw new CommandError(EXIT.usage, message, `use a port of at most ${PORT_MAX - nodes + 1}`);
  }
  return localMembers(Array.from({ length: nodes }, (_, index) => basePort + index));
}

function printReady(
  addresses: readonly string[],
  dir: string | undefined,
  { httpPorts, redisPorts }: GatewayPorts,
): void {
  print(`ready ${formatCount(addresses.length, "node")} at ${addresses.join(" ")}`);
  const [first = ""] = addresses;
  const node = first === NODE_DEFAULT ? "" : ` --node ${first}`;
  const hints = [
    [`gramme put greeting hello${node}`, "store a value"],
    [`gramme get greeting${node}`, "read it"],
    [`gramme locate greeting${node}`, "show its copy on each replica"],
    [`gramme status${node}`, "list the nodes and their pids; try killing one"],
    [`export GRAMME_NODE=${addresses.join(",")}`, "fail over to another node if one is down"],
    ...httpPorts.slice(0, 1).map((port) => {
      const url = `http://127.0.0.1:${port}/v1/kv/default/greeting`;
      return [`curl ${url}`, `read it over HTTP (ports ${httpPorts.join(" ")})`] as const;
    }),
    ...redisPorts.slice(0, 1).map((port) => {
      return [
        `redis-cli -p ${port}`,
        `connect a Redis client (ports ${redisPorts.join(" ")})`,
      ] as const;
    }),
    [
      "Ctrl-C",
      dir === undefined
        ? "stop the cluster and discard its data"
        : `stop the cluster; the data stays in ${dir}`,
    ],
  ] as const;
  const columnWidth = Math.max(...hints.map(([line]) => line.length));
  print("");
  for (const [line, label] of hints) {
    print(`  ${line.padEnd(columnWidth)}   ${colorize("dim", label)}`);
  }
  // The default gateway ports are left to the cluster that uses the default base port.
  const cause =
    first === NODE_DEFAULT
      ? "its default ports are in use"
      : `--base-port is not ${BASE_PORT_DEFAULT} and another cluster may need the default ports`;
  if (httpPorts.length === 0 || redisPorts.length === 0) print("");
  if (httpPorts.length === 0) print(`HTTP is off because ${cause}. Enable it with --http-port.`);
  if (redisPorts.length === 0) print(`Redis is off because ${cause}. Enable it with --redis-port.`);
}
