/**
 * A test cluster: five members, any spare nodes and the clients, each in its own network namespace
 * on one bridge. The nodes are the first hosts, and each has its own small disk. Their processes
 * are those of a `ProcessCluster`.
 *
 * `close()` is synchronous and safe at any time. It also runs when this process exits for any
 * reason other than SIGKILL. The next run removes anything that a killed run left behind.
 */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { nodeName } from "#src/core/model/node-id.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { CLI } from "../clusters/cli.ts";
import { ProcessCluster } from "../clusters/process-cluster.ts";
import { ChaosNode, childEnvironment, type NodeSettings } from "./chaos-node.ts";
import { addressOf } from "./link-condition.ts";
import { LoadProcess, type MayFail } from "./load-process.ts";
import { cutPower, type DiskSettings, removeStaleDisks, SmallDisks } from "./small-disks.ts";
import { removeStaleNetworks, TestNetwork } from "./test-network.ts";

/** The number of members. */
export const NODES = 5;

export interface ClusterSettings extends NodeSettings {
  /** The number of nodes that can replace a member. */
  readonly spares: number;
  readonly clients: number;
  readonly disk: DiskSettings;
}

const PORT = 7_400;
const CLI_WITHIN_MS = 300_000;
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
const INTERRUPTED = 130;

export class ChaosCluster {
  readonly network: TestNetwork;
  readonly nodes: readonly ChaosNode[];
  readonly #clients: { destroy(): void }[] = [];
  readonly #closing: AbortController = new AbortController();
  readonly #disks: SmallDisks;
  readonly #onExit: () => void = () => this.close();
  readonly #onSignal: () => void = () => process.exit(INTERRUPTED);
  #isClosed = false;

  /** Returns the reason why this machine cannot run a chaos cluster, or undefined if it can. */
  static skipReason(disk: DiskSettings): string | undefined {
    const { platform } = process;
    if (platform !== "linux") return `network namespaces require Linux, not ${platform}`;
    if (process.getuid?.() !== 0) {
      return "creating network namespaces and mounting disks requires root";
    }
    const disks = new SmallDisks();
    try {
      TestNetwork.open(2).close();
      const path = disks.mount("probe", disk);
      if (disk.fileSystem === "ext4") cutPower([path]);
      return undefined;
    } catch (error) {
      return `cannot create namespaces, links or disks: ${(error as Error).message}`;
    } finally {
      disks.close();
    }
  }

  /** Removes the namespaces and disks left behind by dead runs, and returns their names. */
  static removeStale(hasEnded: (pid: number) => boolean = isDead): readonly string[] {
    return [...removeStaleNetworks(hasEnded), ...removeStaleDisks(hasEnded)];
  }

  constructor(settings: ClusterSettings) {
    const nodeCount = NODES + settings.spares;
    const network = TestNetwork.open(nodeCount + settings.clients);
    const disks = new SmallDisks();
    this.network = network;
    this.#disks = disks;
    process.once("exit", this.#onExit);
    for (const signal of SIGNALS) process.once(signal, this.#onSignal);
    const processes = new ProcessCluster([], {
      initialMembers: NODES,
      args: ["--allow-insecure"],
      dirOf: (host) => this.nodes[host]!.directory,
      programOf: (host) => this.nodes[host]!.program,
      joinOf: (host) => this.nodes[host]!.joinsThrough?.address,
    });
    processes.addresses = Array.from(
      { length: nodeCount },
      (_, host) => `${addressOf(host)}:${PORT}`,
    );
    try {
      this.nodes = Array.from({ length: nodeCount }, (_, host) => {
        const disk = disks.mount(`n${host}`, settings.disk);
        const namespace = network.namespace(host);
        return new ChaosNode(processes, { host, namespace, disk }, settings);
      });
    } catch (error) {
      this.nodes = [];
      this.close();
      throw error;
    }
  }

  /** Starts the initial members that are not running. */
  startAll(): void {
    for (const node of this.nodes.slice(0, NODES)) if (!node.isRunning) node.start();
  }

  /** Starts a program on the next client host. */
  async addClient<Command extends object, Response extends MayFail>(
    main: URL,
    settings: object,
  ): Promise<LoadProcess<Command, Response>> {
    const namespace = this.network.namespace(this.nodes.length + this.#clients.length);
    const client = new LoadProcess<Command, Response>(namespace, main, settings);
    this.#clients.push(client);
    await client.started();
    return client;
  }

  /** Runs a CLI command on the first client host, and rejects if it fails. */
  async gramme(args: readonly string[]): Promise<void> {
    const namespace = this.network.namespace(this.nodes.length);
    await promisify(execFile)("ip", ["netns", "exec", namespace, process.execPath, CLI, ...args], {
      env: childEnvironment(),
      signal: this.#closing.signal,
      timeout: CLI_WITHIN_MS,
      killSignal: "SIGKILL",
    }).catch((error: Error) => {
      const last = error.message.trimEnd().split("\n").slice(-3).join(" | ");
      throw new Error(`gramme ${args.join(" ")} failed: ${last}`, { cause: error });
    });
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    process.off("exit", this.#onExit);
    for (const signal of SIGNALS) process.off(signal, this.#onSignal);
    for (const node of this.nodes) node.destroy();
    for (const client of this.#clients) client.destroy();
    this.#closing.abort();
    this.network.close();
    this.#disks.close();
  }
}

/** Describes each member that has no status, and each missing connection between members. */
export function missingConnections(
  members: readonly string[],
  statuses: readonly NodeStatus[],
): readonly string[] {
  const down = members.filter((member) => !statuses.some(({ id }) => nodeName(id) === member));
  const disconnected = statuses.flatMap(({ id, peers }) => {
    const others = peers.filter(({ state }) => state !== "connected");
    return others.map((peer) => `${id} is not connected to ${peer.id}`);
  });
  return [...down.map((id) => `${id} does not respond`), ...disconnected];
}

function isDead(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "ESRCH";
  }
}
