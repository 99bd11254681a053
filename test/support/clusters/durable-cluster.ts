/** A cluster with few partitions, for tests that kill nodes or remove their files. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, GrammeError, type NodeStatus, type Store } from "gramme/client";
import { freePorts } from "../ports.ts";
import { grammeJson, SMALL_RING } from "./cli.ts";
import { type ClusterOptions, ProcessCluster } from "./process-cluster.ts";

/** A new log first writes its reserve, and the default of 64 MiB per node is slow. */
export const SMALL_RESERVE: readonly string[] = ["--set", "storage.reserveBytes=65536"];

const CONNECTED_WITHIN_MS = 30_000;

export class DurableCluster extends ProcessCluster {
  static async start(options: ClusterOptions = {}): Promise<DurableCluster> {
    const ports = await freePorts(options.count ?? 3);
    const cluster = new DurableCluster(ports, { memberArgs: SMALL_RING, ...options });
    try {
      await cluster.startAll();
      await cluster.connected();
      return cluster;
    } catch (error) {
      await cluster.end();
      throw error;
    }
  }

  /**
   * Waits for a full mesh. A ready node has a quorum, but may not be connected to all peers yet.
   */
  async connected(): Promise<void> {
    for (const index of this.indices) {
      const end = performance.now() + CONNECTED_WITHIN_MS;
      while (!(await this.#reachesAll(index))) {
        assert.ok(performance.now() < end, `n${index} did not connect to all peers in time`);
      }
    }
  }

  /** A client's first request goes through the only node that it knows. */
  async #reachesAll(index: number): Promise<boolean> {
    const store = await this.connect([index]);
    try {
      await store.get("connected", { r: "all", pr: "all", retries: 0 });
      return true;
    } catch (error) {
      if (GrammeError.is(error)) return false;
      throw error;
    } finally {
      await store.close();
    }
  }

  /** Starts a node and kills it after `afterMs`, however far startup has progressed. */
  async startAndKill(index: number, afterMs: number): Promise<void> {
    this.launch(index);
    await sleep(afterMs);
    await this.kill(index);
  }

  connect(indices: readonly number[] = this.indices): Promise<Store> {
    // Reconnect quickly, so that a restarted node is used right away.
    return connect(
      indices.map((index) => this.addresses[index]!),
      { reconnectDelayMsMax: 100 },
    );
  }

  async status(index: number): Promise<NodeStatus> {
    const { nodes } = (await grammeJson(["status", "--node", this.addresses[index]!])) as {
      readonly nodes: readonly NodeStatus[];
    };
    return nodes.find(({ id }) => id === `n${index}`)!;
  }
}
