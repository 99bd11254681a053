/**
 * `gramme dev`: runs a local cluster for development and experiments.
 *
 * Each node gets all of its settings on its command line, so you can kill it and restart it by
 * hand. A node that exits is reported but not restarted, so that you can observe the cluster
 * without it. The nodes stop when this process ends, even if it is killed.
 */
import { Option, type Command } from "commander";
import { CLUSTER_DEFINED_FIELDS } from "../../server/config/node-settings.ts";
import { SETTINGS, SHARED_SETTINGS } from "../../server/config/process-settings.ts";
import { DevControl, devLogPath, stopDevCluster } from "../shared/dev-control.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { BASE_PORT_DEFAULT, addExamples, integerIn, NODE_DEFAULT } from "../shared/flags.ts";
import { rejectFlags } from "../shared/ignored-input.ts";
import { colorize, formatCount, print, printStderr } from "../shared/output.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import { DevCluster, NODES_MAX } from "./dev-cluster.ts";
import type { DevServer } from "./dev-server.ts";
import { Foreground, isBackgroundProcess, runInBackground } from "./detach.ts";
import {
  httpPortFlag,
  type HttpPortFlags,
  httpPortsOf,
  grpcPortFlag,
  type GrpcPortFlags,
  redisPortFlag,
  type RedisPortFlags,
  redisPortsOf,
} from "../node/gateways.ts";
import type { DevNode } from "../node/dev-node.ts";
import { localMembers, type LocalClusterMember } from "../node/local-cluster.ts";
import { addSettingFlags, checkSettings, readSettings, toArgs } from "../node/resolved-config.ts";
import { grammeCommand } from "../node/shell-command.ts";
import { defaultMaxMemory } from "../../server/config/max-memory.ts";

interface DevFlags extends HttpPortFlags, GrpcPortFlags, RedisPortFlags {
  readonly dataDir: string;
  readonly regions?: string;
  readonly consolePort?: number;
  readonly memory?: true;
  readonly detach?: true;
  readonly stop?: true;
}

const DEV_SETTINGS = [
  ...SHARED_SETTINGS,
  ...SETTINGS.filter(({ name, section }) => name === "kademlia" || section === "overlay"),
];
const DIR_DEFAULT = ".gramme/dev";
const CONSOLE_PORT_DEFAULT = 7479;
const PORT_MAX = 65_535;
const STOP_TIMEOUT_MS = 30_000;

export function defineDev(command: Command): void {
  command
    .addOption(
      new Option("--nodes <count>", "number of nodes, named n0, n1, n2 and so on")
        .env("GRAMME_NODES")
        .default(3)
        .argParser(integerIn(1, NODES_MAX)),
    )
    .option("--regions <name,...>", "divide the nodes evenly among these regions")
    .addOption(
      new Option(
        "--base-port <port>",
        "port of n0; each further node uses the next port. With another port than the default, " +
          "the console, HTTP and Redis are off unless you set their ports",
      )
        .env("GRAMME_BASE_PORT")
        .default(BASE_PORT_DEFAULT)
        .argParser(integerIn(1, PORT_MAX)),
    )
    .addOption(
      new Option("--console-port <port>", "port of the console, with controls to break the cluster")
        .env("GRAMME_CONSOLE_PORT")
        .argParser(integerIn(1, PORT_MAX)),
    )
    .addOption(
      new Option("--data-dir <path>", "parent of the data directories of the nodes")
        .env("GRAMME_DATA_DIR")
        .default(DIR_DEFAULT),
    )
    .option("--memory", "store all data in memory")
    .option("--detach", "return when the cluster is ready, and keep it running in the background")
    .option("--stop", "stop the running cluster that has this --base-port");
  httpPortFlag(command);
  grpcPortFlag(command);
  redisPortFlag(command);
  addSettingFlags(command, DEV_SETTINGS);
  addExamples(command, [
    ["gramme dev", "three nodes at 127.0.0.1:7400, 7401 and 7402"],
    ["gramme dev --nodes 5 --base-port 9000 --data-dir five", "a second cluster"],
    ["gramme dev --nodes 6 --regions eu,us", "n0, n1 and n2 in eu, and the others in us"],
    ["gramme dev --detach", "run in the background"],
    ["gramme dev --stop", "stop it again"],
    ["gramme dev --memory", "no data is written to disk"],
    ["gramme dev --placement ring --virtual-nodes 8", "use another placement strategy"],
  ]);
  command.action((flags: DevFlags) => run(command, flags));
}

async function run(command: Command, flags: DevFlags): Promise<void> {
  if (flags.stop) return stop(command, flags.basePort);
  if (flags.detach && !isBackgroundProcess()) return runInBackground(flags.basePort);
  if (flags.memory) {
    rejectFlags(command, ["--data-dir", "--engine"], "has no effect with --memory");
  }
  const consolePort = consolePortOf(flags);
  const dataDir = flags.memory === true ? undefined : flags.dataDir;
  const members = membersOf(flags);
  const configured = await readSettings(command, DEV_SETTINGS);
  const isKademlia = configured.get("kademlia")?.value === true;
  if (isKademlia) rejectFlags(command, ["--regions"], "cannot be combined with --kademlia");
  // Report an invalid setting once, before any node starts.
  const { id, address: listen } = members[0]!;
  // The nodes get the addresses of their gateways later, and then check this setting.
  const early = new Map([...configured].filter(([name]) => name !== "http.corsOrigins"));
  checkSettings(early, {
    id,
    listen,
    ...(!isKademlia && { peers: members }),
    ...(dataDir && { dataDir }),
  });
  const httpPorts = httpPortsOf(flags);
  const redisPorts = await redisPortsOf(flags);
  // The nodes share this machine's memory.
  const share = ["--max-memory", `${defaultMaxMemory(members.length)}B`];
  const argsOf = (settings: typeof configured): readonly string[] => [
    ...toArgs(settings),
    ...(configured.has("maxMemory") ? [] : share),
  ];
  const forJoining = new Map(configured);
  for (const name of CLUSTER_DEFINED_FIELDS) forJoining.delete(name);
  const cluster = new DevCluster({
    members,
    dataDir,
    initialArgs: argsOf(configured),
    addedArgs: argsOf(forJoining),
    basePort: flags.basePort,
    gateways: { http: httpPorts[0], grpc: flags.grpcPort, redis: redisPorts[0] },
    isKademlia,
    canCutLinks: consolePort !== undefined,
  });
  await dev(cluster, flags, { consolePort, httpPorts, redisPorts });
}

/** Like the gateways, the console leaves its default port to the default cluster. */
function consolePortOf(flags: DevFlags): number | undefined {
  const { basePort, consolePort } = flags;
  if (consolePort !== undefined && httpPortsOf(flags).length === 0) {
    const problem = "--console-port requires the HTTP gateways of the nodes";
    throw new CommandError(EXIT.usage, problem, "enable them with --http-port");
  }
  return consolePort ?? (basePort === BASE_PORT_DEFAULT ? CONSOLE_PORT_DEFAULT : undefined);
}

async function stop(command: Command, basePort: number): Promise<void> {
  const others = command.options.map(({ long }) => long!);
  const unused = others.filter((flag) => flag !== "--stop" && flag !== "--base-port");
  rejectFlags(command, unused, "has no effect with --stop");
  const cluster = `development cluster with base port ${basePort}`;
  if (await stopDevCluster(basePort, STOP_TIMEOUT_MS)) print(`stopped the ${cluster}`);
  else printStderr(`no ${cluster} is running`);
}

/** The gateways have one port per node. A list is empty if its gateway is disabled. */
interface GatewayPorts {
  readonly consolePort: number | undefined;
  readonly httpPorts: readonly number[];
  readonly redisPorts: readonly number[];
}

async function dev(cluster: DevCluster, flags: DevFlags, ports: GatewayPorts): Promise<void> {
  const { local } = cluster;
  const control = await DevControl.listen(flags.basePort, () => local.addresses);
  const foreground = flags.detach ? new Foreground() : undefined;
  const reasons = [waitForStopSignal(), control.stopRequested];
  if (foreground !== undefined) reasons.push(foreground.interrupted);
  const stopped = Promise.race(reasons).then(() => "stopped" as const);
  let server: DevServer | undefined;
  let isReady = false;
  let onEnded = (): void => {};
  const ended = new Promise<void>((resolve) => (onEnded = resolve));
  const onExit = ({ id, commandLine }: DevNode, status: string): void => {
    if (!isReady) return;
    printStderr(`${colorize("red", id, process.stderr)} exited (${status}). Restart it with:`);
    printStderr(`  ${commandLine}`);
    // The console can restart the nodes, and shows why one failed.
    if (server === undefined && local.nodes.every(({ state }) => state === "stopped")) onEnded();
  };
  try {
    if (ports.consolePort !== undefined) {
      const { DevServer: Server } = await import("./dev-server.ts");
      server = await Server.listen(ports.consolePort, cluster);
      print(`Open the console: ${colorize("bold", server.url, process.stdout)}\n`);
    }
    if ((await Promise.race([cluster.start(onExit), stopped])) === "stopped") return;
    isReady = true;
    printReady(local.addresses, flags, ports);
    foreground?.release();
    if ((await Promise.race([ended, stopped])) === "stopped") return;
    throw new CommandError(
      EXIT.unavailable,
      "all nodes have exited",
      "see their output above for the cause, then run gramme dev again",
    );
  } finally {
    server?.close();
    await cluster.stop();
    control.close();
  }
}

function membersOf(flags: DevFlags): readonly LocalClusterMember[] {
  const { nodes, basePort } = flags;
  if (basePort + nodes - 1 > PORT_MAX) {
    const message = `--base-port ${basePort} is too high for ${formatCount(nodes, "node")}`;
    throw new CommandError(EXIT.usage, message, `use a port of at most ${PORT_MAX - nodes + 1}`);
  }
  const members = localMembers(Array.from({ length: nodes }, (_, index) => basePort + index));
  const regions = flags.regions?.split(",");
  if (regions === undefined) return members;
  if (regions.length > nodes) {
    throw new CommandError(EXIT.usage, "--regions lists more regions than nodes", "raise --nodes");
  }
  return members.map((member, index) => {
    return { ...member, region: regions[Math.floor((index * regions.length) / nodes)]! };
  });
}

function printReady(
  addresses: readonly string[],
  flags: DevFlags,
  { consolePort, httpPorts, redisPorts }: GatewayPorts,
): void {
  print(`ready ${formatCount(addresses.length, "node")} at ${addresses.join(" ")}`);
  const [first = ""] = addresses;
  const isDefault = first === NODE_DEFAULT;
  const command = (...args: string[]): string =>
    `  ${grammeCommand(isDefault ? args : [...args, "--node", first])}`;
  // Descriptions have lines of their own, so that each command can be copied as a whole line.
  print("\nStore a value, read it, show its replicas, and list the nodes:");
  print(command("put", "greeting", "hello"));
  print(command("get", "greeting"));
  print(command("locate", "greeting"));
  print(command("status"));
  if (httpPorts.length > 0) {
    print(`Read it over HTTP (ports ${httpPorts.join(" ")}):`);
    print(`  curl http://127.0.0.1:${httpPorts[0]!}/v1/kv/default/greeting`);
  }
  if (redisPorts.length > 0) {
    print(
      `Read it with a Redis client (ports ${redisPorts.join(" ")}), which starts in bucket db0:`,
    );
    print(`  printf 'GRAMME.BUCKET default\\nGET greeting\\n' | redis-cli -p ${redisPorts[0]!}`);
  }
  const data = flags.memory ? "its data is discarded" : `its data stays in ${flags.dataDir}`;
  print(`Stop the cluster with ${flags.detach ? "" : "Ctrl-C or "}this command; ${data}:`);
  const basePort = isDefault ? [] : ["--base-port", `${flags.basePort}`];
  print(`  ${grammeCommand(["dev", "--stop", ...basePort])}`);
  if (flags.detach) print(`Its log is ${devLogPath(flags.basePort)}`);
  // The default gateway ports are left to the cluster that uses the default base port.
  const cause = isDefault
    ? "its default ports are in use"
    : `--base-port is not ${BASE_PORT_DEFAULT} and another cluster may need the default ports`;
  if (consolePort === undefined || redisPorts.length === 0) print("");
  if (consolePort === undefined) {
    print(`The console is off because ${cause}. Enable it with --console-port.`);
  }
  if (httpPorts.length === 0) print(`HTTP is off because ${cause}. Enable it with --http-port.`);
  if (redisPorts.length === 0) print(`Redis is off because ${cause}. Enable it with --redis-port.`);
}
