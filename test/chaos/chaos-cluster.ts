/**
 * A chaos test cluster: five nodes and two clients, each in its own network namespace on one
 * bridge.
 *
 *     host 0 … 4    nodes, each on its own small disk
 *     host 5, 6     clients
 *
 * `close()` is synchronous and safe at any time. It also runs when this process exits for any
 * reason other than SIGKILL. The next run removes anything that a killed run left behind.
 */
import { ChaosNode, DISK_MIB, nodeAddress } from "./chaos-node.ts";
import type { LoadSettings } from "./load-main.ts";
import { LoadProcess } from "./load-process.ts";
import { removeStaleDisks, SmallDisks } from "./small-disks.ts";
import { removeStaleNetworks, TestNetwork } from "./test-network.ts";

export const NODES = 5;
export const CLIENTS = 2;

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
const INTERRUPTED = 130;

export class ChaosCluster {
  readonly network: TestNetwork;
  readonly nodes: readonly ChaosNode[];
  readonly clients: LoadProcess[] = [];
  readonly #disks: SmallDisks;
  readonly #onExit: () => void = () => this.close();
  readonly #onSignal: () => void = () => process.exit(INTERRUPTED);
  #isClosed = false;

  /** Returns the reason why this machine cannot run a chaos cluster, or undefined if it can. */
  static skipReason(): string | undefined {
    const { platform } = process;
    if (platform !== "linux") return `network namespaces require Linux, not ${platform}`;
    if (process.getuid?.() !== 0) {
      return "creating network namespaces and mounting disks requires root";
    }
    try {
      new ChaosCluster().close();
      return undefined;
    } catch (error) {
      return `cannot create namespaces, links or disks: ${(error as Error).message}`;
    }
  }

  /** Removes the namespaces and disks left behind by dead runs, and returns their names. */
  static removeStale(): readonly string[] {
    return [...removeStaleNetworks(isDead), ...removeStaleDisks(isDead)];
  }

  constructor() {
    const network = TestNetwork.open(NODES + CLIENTS);
    const disks = new SmallDisks();
    this.network = network;
    this.#disks = disks;
    process.once("exit", this.#onExit);
    for (const signal of SIGNALS) process.once(signal, this.#onSignal);
    try {
      this.nodes = Array.from({ length: NODES }, (_, host) => {
        const disk = disks.mount(`n${host}`, DISK_MIB);
        return new ChaosNode({
          host,
          hostCount: NODES,
          namespace: network.namespace(host),
          disk,
        });
      });
    } catch (error) {
      this.nodes = [];
      this.close();
      throw error;
    }
  }

  startAll(): void {
    for (const node of this.nodes) if (!node.isRunning) node.start();
  }

  async addClient(settings: Omit<LoadSettings, "client" | "addresses">): Promise<LoadProcess> {
    const number = this.clients.length;
    const addresses = this.nodes.map(({ location }) => nodeAddress(location.host));
    const client = await LoadProcess.start(this.network.namespace(NODES + number), {
      ...settings,
      client: `c${number}`,
      addresses,
    });
    this.clients.push(client);
    return client;
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    process.off("exit", this.#onExit);
    for (const signal of SIGNALS) process.off(signal, this.#onSignal);
    for (const node of this.nodes) node.destroy();
    for (const client of this.clients) client.destroy();
    this.network.close();
    this.#disks.close();
  }
}

function isDead(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "ESRCH";
  }
}
