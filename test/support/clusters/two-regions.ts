/**
 * Two regions of three `gramme start` processes, with a slow link between them that can be cut.
 *
 * Every node advertises a proxy. The proxy reads the name of the dialing node from its handshake,
 * and delays the connections between regions. The others pass through it without a delay.
 */
import { readFileSync } from "node:fs";
import { createConnection, createServer, type Server, type Socket } from "node:net";
import { once } from "node:events";
import { connect } from "#src/client/index.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { RunningProcess, SMALL_RING } from "./cli.ts";
import { at, freePorts } from "../ports.ts";

const REGIONS = ["eu", "us"] as const;
const IDS = REGIONS.flatMap((region) => [0, 1, 2].map((index) => `${region}-node-${index}`));

export interface RegionNode {
  readonly id: string;
  readonly region: string;
  /** The native port, without the proxy. */
  readonly address: string;
  readonly redisPort: number;
}

export class TwoRegions implements Disposable {
  readonly nodes: RegionNode[] = [];
  readonly #oneWayMs: number;
  readonly #processes: Map<string, RunningProcess> = new Map();
  readonly #proxies: Server[] = [];
  /** The sockets of the connections between regions. */
  readonly #sockets: Set<Socket> = new Set();
  #isCut = false;

  private constructor(roundTripMs: number) {
    this.#oneWayMs = roundTripMs / 2;
  }

  static async start(roundTripMs: number): Promise<TwoRegions> {
    const cluster = new TwoRegions(roundTripMs);
    try {
      await cluster.#start();
      return cluster;
    } catch (error) {
      cluster[Symbol.dispose]();
      throw error;
    }
  }

  /** Silently drops all data between the regions. No connection is closed. */
  cut(): void {
    this.#isCut = true;
  }

  /** The connections that have lost data are reset, as after a retransmission timeout. */
  heal(): void {
    this.#isCut = false;
    for (const socket of this.#sockets) socket.destroy();
  }

  async statuses(): Promise<readonly NodeStatus[]> {
    await using store = await connect(this.nodes.map(({ address }) => address));
    return await store.status();
  }

  /** Returns how long the main thread of each node has waited for a core. This needs Linux. */
  coreWaitsMs(): ReadonlyMap<string, number> {
    const waits = new Map<string, number>();
    for (const [id, node] of process.platform === "linux" ? this.#processes : []) {
      const [, waitNs] = readFileSync(`/proc/${node.process.pid}/schedstat`, "utf8").split(" ");
      waits.set(id, Number(waitNs) / 1e6);
    }
    return waits;
  }

  [Symbol.dispose](): void {
    for (const node of this.#processes.values()) node.kill("SIGKILL");
    for (const proxy of this.#proxies) proxy.close();
  }

  async #start(): Promise<void> {
    const ports = await freePorts(3 * IDS.length);
    const peers = IDS.map((id, index) => `${id}=${at(ports[3 * index]!)}@${regionOf(id)}/`).join();
    const starts = IDS.map(async (id, index) => {
      const [proxied, port, redisPort] = ports.slice(3 * index) as [number, number, number];
      this.nodes.push({ id, region: regionOf(id), address: at(port), redisPort });
      const proxy = createServer((near) => this.#accept(near, regionOf(id), port));
      this.#proxies.push(proxy);
      await once(proxy.listen(proxied, "127.0.0.1"), "listening");
      const args = ["start", "--memory", ...SMALL_RING, "--id", id, "--peers", peers];
      args.push("--listen", at(port), "--advertise", at(proxied), "--redis", at(redisPort));
      this.#processes.set(id, await RunningProcess.start(args));
    });
    await Promise.allSettled(starts);
    await Promise.all(starts);
    // Only an available database has local levels.
    await using store = await connect(this.nodes.map(({ address }) => address));
    await store.bucket("db0").configure({ kind: "dynamo" });
  }

  #accept(near: Socket, region: string, port: number): void {
    near.on("error", () => {});
    near.once("data", (handshake: Buffer) => {
      const isRemote = IDS.some((id) => regionOf(id) !== region && handshake.includes(id));
      const far = createConnection(port, "127.0.0.1").on("error", () => {});
      this.#forward(near, far, isRemote);
      this.#forward(far, near, isRemote);
      near.emit("data", handshake);
    });
  }

  #forward(from: Socket, to: Socket, isRemote: boolean): void {
    const pass = (action: () => void): void => {
      if (!isRemote) action();
      else if (!this.#isCut) setTimeout(action, this.#oneWayMs);
    };
    if (isRemote) this.#sockets.add(from);
    from.setNoDelay(true);
    from.on("data", (chunk) => pass(() => to.write(chunk)));
    from.on("close", () => {
      this.#sockets.delete(from);
      pass(() => to.destroy());
    });
  }
}

function regionOf(id: string): string {
  return id.slice(0, 2);
}
