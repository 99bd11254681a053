/**
 * Executes a fault plan: starts and ends each fault on schedule and logs both. After the last
 * fault, every process is running, every link is open and every disk has free space.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { ChaosCluster } from "./chaos-cluster.ts";
import type { ChaosNode } from "./chaos-node.ts";
import type { FaultLog } from "./fault-log.ts";
import type { Fault, FaultKind } from "./fault-plan.ts";
import type { Crash } from "./check-history.ts";
import { OPEN, worse } from "./link-condition.ts";
import { conditionUnder } from "./network-faults.ts";
import { cutPower } from "./small-disks.ts";

/** The free space left on a full disk. */
const LEFT_BYTES = 4_096;
const FILL_EVERY_MS = 100;
const EXIT_DETECTION_MS = 100;
const LEAVE_WITHIN_MS = 60_000;

export class Nemesis {
  readonly crashes: Crash[] = [];
  readonly counts: Map<FaultKind, number> = new Map();
  readonly #cluster: ChaosCluster;
  readonly #log: FaultLog;
  readonly #now: () => number;
  /** The active network faults. */
  readonly #open: Set<Fault> = new Set();

  constructor(cluster: ChaosCluster, log: FaultLog, now: () => number) {
    this.#cluster = cluster;
    this.#log = log;
    this.#now = now;
    for (const node of cluster.nodes) node.onEnd = () => this.#recordExit(node.id);
  }

  async execute(plan: readonly Fault[]): Promise<void> {
    const startedAt = this.#now();
    await Promise.all(
      plan.map(async (fault) => {
        await sleep(startedAt + fault.atMs - this.#now());
        await this.inject(fault);
      }),
    );
  }

  /** The injected bug: all nodes lose all acknowledged data. */
  async loseEverything(): Promise<void> {
    const { nodes } = this.#cluster;
    this.#log.record("injected bug: all data directories removed");
    await Promise.all(nodes.map((node) => node.kill()));
    for (const node of nodes) {
      node.removeData();
      start(node);
    }
  }

  async inject(fault: Fault): Promise<void> {
    const { kind, forMs, nodes, amount, number } = fault;
    this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1);
    const targets = nodes.map((node) => `n${node}`);
    this.#log.record("begin", { number, kind, forMs, nodes: targets, amount });
    await this.#applyFault(fault, this.#cluster.nodes[nodes[0]!]!);
    this.#log.record("end", { number, kind });
  }

  async #applyFault(fault: Fault, node: ChaosNode): Promise<void> {
    const { kind, forMs, amount } = fault;
    switch (kind) {
      case "kill":
        return this.#killFor([node], forMs);
      case "kill-all":
        return this.#killFor(this.#cluster.nodes, forMs);
      case "kill-starting":
        await this.#killFor([node], forMs);
        await sleep(amount);
        return this.#killFor([node], forMs);
      case "stop":
        await node.stop();
        await sleep(forMs);
        return start(node);
      case "pause":
        node.pause();
        await sleep(forMs);
        return node.resume();
      case "stutter":
        return this.#stutter(node, amount, forMs);
      case "full-disk":
        await this.#fill(node, forMs);
        return start(node);
      case "slow-disk":
        node.setFaults({ syncMs: amount });
        await sleep(forMs);
        return node.setFaults({ syncMs: 0 });
      case "clock-jump":
        node.setFaults({ clockOffsetMs: amount });
        await sleep(forMs);
        return node.setFaults({ clockOffsetMs: 0 });
      case "wipe":
        return this.#killFor([node], forMs, () => node.removeData());
      case "power-cut":
      case "power-cut-most": {
        const hosts = fault.nodes.slice(0, kind === "power-cut" ? 1 : -1);
        const nodes = hosts.map((host) => this.#cluster.nodes[host]!);
        return this.#killFor(nodes, forMs, () => cutPower(nodes.map((one) => one.location.disk)));
      }
      case "replace":
      case "replace-dead":
      case "replace-in-steps":
        return this.#replace(fault, node);
      default:
        return this.#degradeNetwork(fault);
    }
  }

  async #killFor(nodes: readonly ChaosNode[], forMs: number, damage?: () => void): Promise<void> {
    for (const { id } of nodes) this.#recordCrash(id);
    await Promise.all(nodes.map((node) => node.kill()));
    damage?.();
    await sleep(forMs);
    for (const node of nodes) start(node);
  }

  /** Replaces a member with the spare node. The old member is the next spare node. */
  async #replace({ kind, nodes }: Fault, old: ChaosNode): Promise<void> {
    const spare = this.#cluster.nodes.find((_, host) => !nodes.includes(host))!;
    const staying = this.#cluster.nodes[nodes.at(-1)!]!;
    if (kind === "replace-dead") await old.kill();
    else old.expectEnd();
    spare.joinsThrough = staying;
    spare.start();
    const added = `${spare.id}=${spare.address}`;
    const changes =
      kind === "replace-in-steps"
        ? [`--add=${added}`, `--remove=${old.id}`]
        : [`--replace=${old.id}=${added}`];
    for (const change of changes) {
      await this.#cluster.gramme(["layout", "apply", change, "--node", staying.address]);
    }
    for (const until = this.#now() + LEAVE_WITHIN_MS; old.isRunning; await sleep(100)) {
      if (this.#now() > until) throw new Error(`${old.id} still runs after its removal`);
    }
    old.removeData();
  }

  async #stutter(node: ChaosNode, amountMs: number, forMs: number): Promise<void> {
    const until = this.#now() + forMs;
    while (this.#now() < until) {
      node.pause();
      await sleep(amountMs);
      node.resume();
      await sleep(amountMs);
    }
  }

  /** Refills periodically, to also consume the space that compaction frees. */
  async #fill(node: ChaosNode, forMs: number): Promise<void> {
    const until = this.#now() + forMs;
    while (this.#now() < until) {
      node.fill(LEFT_BYTES);
      await sleep(FILL_EVERY_MS);
    }
    this.#log.record("was full", { node: node.id, isRunning: node.isRunning });
    node.empty();
  }

  async #degradeNetwork(fault: Fault): Promise<void> {
    this.#open.add(fault);
    this.#setLinks();
    await sleep(fault.forMs);
    this.#open.delete(fault);
    this.#setLinks();
  }

  #setLinks(): void {
    const faults = [...this.#open];
    const { network, nodes } = this.#cluster;
    network.setConditions((from, to) => {
      return faults
        .map((fault) => conditionUnder(fault, from, to, nodes.length))
        .reduce(worse, OPEN);
    });
  }

  #recordCrash(id: string, at: number = this.#now()): void {
    this.crashes.push({ node: id as NodeId, at });
  }

  /** An unexpected exit is noticed slightly late, so an earlier crash time is recorded too. */
  #recordExit(id: string): void {
    this.#recordCrash(id, this.#now() - EXIT_DETECTION_MS);
    this.#recordCrash(id);
  }
}

/** Does not wait for readiness, because a node may take long to reach its peers. */
function start(node: ChaosNode): void {
  if (!node.isRunning) node.start();
}
