/**
 * Runs a cluster on this machine, with one child process per node.
 *
 * The cluster is ready once every node is ready and connected to all others. The check reads only
 * their status, so a new cluster has served no request.
 */
import { type AddressInfo, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { RemoteClient } from "../../client/remote/remote-client.ts";
import { formatNames, type NodeId, nodeName, nodeOf } from "../../core/model/node-id.ts";
import { formatMember } from "../../server/config/member-settings.ts";
import { errorMessage } from "../../server/disk/directory/directory-error.ts";
import { DEV_HOST } from "../shared/dev-control.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { formatDuration, printStderr } from "../shared/output.ts";
import { DevNode } from "./dev-node.ts";

export interface LocalClusterMember {
  readonly id: string;
  readonly address: string;
  readonly region?: string;
}

type ExitListener = (node: DevNode, status: string) => void;

/** This exceeds the 30 s for which a node may wait for its peers before it is ready. */
const STALL_MS_MAX = 60_000;
const REPORT_INTERVAL_MS = 10_000;
const STATUS_TIMEOUT_MS = 1_000;
const RETRY_DELAY_MS = 50;

export class LocalCluster {
  readonly #nodes: DevNode[];
  readonly #isKademlia: boolean;
  #isStopping = false;
  #onExit: ExitListener = () => {};

  /** `argsFor` returns the arguments of a node in addition to its id, address and membership. */
  constructor(
    members: readonly LocalClusterMember[],
    argsFor: (member: LocalClusterMember, isJoining: boolean) => readonly string[],
    isKademlia = false,
  ) {
    const peers = ["--peers", members.map(formatMember).join(",")];
    this.#isKademlia = isKademlia;
    this.#nodes = members.map((member, index) => {
      return new DevNode(member.id, member.address, () => {
        if (!isKademlia) return [...peers, ...argsFor(member, false)];
        // The first node creates the cluster. If it starts again later, it joins the others.
        const isJoining = index > 0 || this.#nodes.some(({ state }) => state !== "stopped");
        return [...(isJoining ? this.#joinArgs(member) : []), ...argsFor(member, isJoining)];
      });
    });
  }

  get nodes(): readonly DevNode[] {
    return this.#nodes;
  }

  get addresses(): readonly string[] {
    return this.#nodes.map(({ address }) => address);
  }

  /** Adds a node that joins the cluster once it is started. */
  add(member: LocalClusterMember, args: readonly string[]): DevNode {
    const node = new DevNode(member.id, member.address, () => [...this.#joinArgs(member), ...args]);
    this.#nodes.push(node);
    return node;
  }

  /** `onExit` is called when a node exits without being stopped or killed by this process. */
  start(onExit: ExitListener): void {
    this.#onExit = onExit;
    for (const node of this.#nodes) this.startNode(node);
  }

  startNode(node: DevNode): void {
    if (!this.#isStopping) node.start((status) => this.#onExit(node, status));
  }

  /**
   * Waits until the cluster is ready. Rejects with a CommandError if a node fails, or if no node
   * has made progress for `stallMsMax`.
   */
  async ready(stallMsMax: number = STALL_MS_MAX): Promise<void> {
    let progress = { marks: "", at: performance.now() };
    let reportedAt = progress.at;
    while (!this.#isStopping) {
      const failed = this.#nodes.find(({ hasFailed }) => hasFailed);
      if (failed !== undefined) throw failed.failure();
      const problem = await this.#findProblem();
      if (problem === "" || this.#isStopping) return;
      const now = performance.now();
      const marks = this.#nodes.map((node) => node.progress?.mark ?? node.state).join();
      if (marks !== progress.marks) progress = { marks, at: now };
      if (now >= progress.at + stallMsMax) {
        const stalled = `the local cluster has made no progress for ${formatDuration(stallMsMax)}`;
        throw new CommandError(EXIT.unavailable, `${stalled}. ${problem}`);
      }
      if (now >= reportedAt + REPORT_INTERVAL_MS) {
        printStderr(`The cluster is still starting. ${problem}`);
        reportedAt = now;
      }
      await sleep(RETRY_DELAY_MS);
    }
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#nodes.map((node) => node.stop()));
  }

  #joinArgs({ address }: LocalClusterMember): readonly string[] {
    const others = this.addresses.filter((each) => each !== address).join(",");
    return this.#isKademlia ? ["--seeds", others] : ["--join", others, "--auto-join"];
  }

  /**
   * Returns the reason that the cluster is not ready, or "". A node that was removed in an earlier
   * run never becomes ready, so the layout decides which nodes count.
   */
  async #findProblem(): Promise<string> {
    const first = this.#nodes.find(({ state }) => state === "running");
    if (first === undefined) return describeLate(this.#nodes);
    let client: RemoteClient | undefined;
    try {
      client = await RemoteClient.connect([first.address], { connectTimeoutMs: STATUS_TIMEOUT_MS });
      const layout = client.layout();
      const members = this.#nodes.filter(({ id }) => {
        const isNew = this.#isKademlia && layout.idForName(id) === id;
        return isNew || layout.nodeNamed(id) !== undefined;
      });
      const late = members.filter(({ state }) => state !== "running");
      if (late.length > 0) return describeLate(late);
      const isGrowing = this.#isKademlia && layout.change?.isPaused === false;
      if (isGrowing || layout.nodes.length < members.length) return "The nodes are joining.";
      // A node that was started by hand may be a member too, and need not be running.
      const names = members.map(({ id }) => layout.nodeNamed(id)?.id);
      const ids = layout.nodes.flatMap(({ id }) => (names.includes(nodeOf(id)) ? id : []));
      const problems = await Promise.all(ids.map((id) => problemOf(client!, id, ids)));
      return problems.find((problem) => problem !== "") ?? "";
    } catch (error) {
      return `${first.id} does not respond: ${errorMessage(error)}`;
    } finally {
      await client?.close();
    }
  }
}

function describeLate(nodes: readonly DevNode[]): string {
  return nodes.map(({ id, state, progress }) => progress?.state ?? `${id} is ${state}.`).join(" ");
}

export function localMembers(ports: readonly number[]): readonly LocalClusterMember[] {
  return ports.map((port, index) => ({ id: `n${index}`, address: `${DEV_HOST}:${port}` }));
}

/** Returns ports that are currently free. They are bound at the same time, so they are distinct. */
export async function freePorts(count: number): Promise<readonly number[]> {
  return boundPorts(new Array<number>(count).fill(0));
}

/** Returns whether all of these ports are currently free. */
export async function areFree(ports: readonly number[]): Promise<boolean> {
  try {
    await boundPorts(ports);
    return true;
  } catch {
    return false;
  }
}

async function boundPorts(ports: readonly number[]): Promise<readonly number[]> {
  const servers = ports.map(() => createServer());
  const bound: number[] = [];
  try {
    for (const [index, server] of servers.entries()) {
      await new Promise<void>((resolve, reject) => {
        server.once("error", reject);
        server.listen(ports[index], DEV_HOST, resolve);
      });
      bound.push((server.address() as AddressInfo).port);
    }
    return bound;
  } finally {
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }
}

/** A node reports that it is ready once it has a quorum, but a request may need all replicas. */
async function problemOf(
  client: RemoteClient,
  id: NodeId,
  peers: readonly NodeId[],
): Promise<string> {
  const status = await client.status(id);
  if (!("condition" in status)) return `${nodeName(id)} does not respond.`;
  const { disconnected, waitsFor } = status.condition;
  if (waitsFor.length > 0) return `${nodeName(id)} is not ready: ${waitsFor.join("; ")}.`;
  const missing = peers.filter((peer) => disconnected.includes(peer));
  if (missing.length === 0) return "";
  return `${nodeName(id)} is not connected to ${formatNames(missing)}.`;
}
