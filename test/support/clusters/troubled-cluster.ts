/** Three real nodes with small disks and all admin surfaces, and the faults that they can have. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { GrammeError, text } from "gramme/client";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import { DurableCluster } from "./durable-cluster.ts";
import { output } from "./growing-cluster.ts";
import { at, freePorts } from "../ports.ts";
import { DISK_BYTES, SmallDisks } from "../faults/small-disks.ts";

export const FRAGILE_KEY = "fragile";
const FRAGILE_VALUE = "a value that the disk will damage";
const PROBE_KEYS = 12;

export class TroubledCluster {
  readonly nodes: DurableCluster;
  /** The address of each node's HTTP gateway, and of its gRPC gateway. */
  readonly http: readonly string[];
  readonly grpc: readonly string[];
  readonly #disks: SmallDisks;

  /** The buckets `plain` and `locks` have some keys. The first is a Dynamo bucket. */
  static async start(args: readonly string[] = []): Promise<TroubledCluster> {
    const disks = new SmallDisks();
    const addresses = (await freePorts(6)).map(at);
    const [http, grpc] = [addresses.slice(0, 3), addresses.slice(3)];
    let nodes: DurableCluster | undefined;
    try {
      const mounts = [0, 1, 2].map((index) => disks.mount(`n${index}`));
      nodes = await DurableCluster.start({
        args: [
          "--set",
          "storage.reserveBytes=1MiB",
          "--set",
          "storage.segmentBytes=512KiB",
          ...args,
        ],
        ownArgs: (index) => ["--http", http[index]!, "--grpc", grpc[index]!],
        dirOf: (index) => join(mounts[index]!, "data"),
      });
      const cluster = new TroubledCluster(nodes, http, grpc, disks);
      await using store = await nodes.connect();
      await store.bucket("locks", text).configure({ kind: "linearizable" });
      await store
        .bucket("plain", text, { conflicts: "newest" })
        .put(FRAGILE_KEY, FRAGILE_VALUE, { w: "all" });
      await cluster.probe();
      return cluster;
    } catch (error) {
      await nodes?.end();
      disks.release();
      throw error;
    }
  }

  private constructor(
    nodes: DurableCluster,
    http: readonly string[],
    grpc: readonly string[],
    disks: SmallDisks,
  ) {
    this.nodes = nodes;
    this.http = http;
    this.grpc = grpc;
    this.#disks = disks;
  }

  async view(index = 0): Promise<ClusterView> {
    return (await (await fetch(`http://${this.http[index]}/v1/cluster`)).json()) as ClusterView;
  }

  /** Writes and reads keys of both buckets. Returns the failures, such as "locks put DISK_FULL". */
  async probe(): Promise<readonly string[]> {
    await using store = await this.nodes.connect();
    const failures = new Set<string>();
    const options = { timeoutMs: 3_000 };
    const buckets = [
      store.bucket("plain", text, { conflicts: "newest" }),
      store.bucket("locks", text),
    ];
    const attempts = buckets.flatMap((bucket) =>
      Array.from({ length: PROBE_KEYS }, async (_, index) => {
        const key = `key ${index}`;
        for (const operation of ["put", "get"]) {
          try {
            await (operation === "put" ? bucket.put(key, "v", options) : bucket.get(key, options));
          } catch (error) {
            assert.ok(GrammeError.is(error), String(error));
            failures.add(`${bucket.name} ${operation} ${error.code}`);
          }
        }
      }),
    );
    await Promise.all(attempts);
    return [...failures].sort();
  }

  /** Another file takes all the free space of the node's disk. */
  fillDisk(index: number): void {
    const fill = (): void => writeFileSync(this.#ballast(index), Buffer.alloc(DISK_BYTES));
    assert.throws(fill, { code: "ENOSPC" });
  }

  freeDisk(index: number): void {
    rmSync(this.#ballast(index));
  }

  /** Kills the nodes together, and starts them with empty disks. */
  async loseDisks(...indices: readonly number[]): Promise<void> {
    await this.nodes.kill(...indices);
    for (const index of indices) rmSync(this.nodes.directory(index), { recursive: true });
    // Such a node may never become ready. It must meet a node with data before it meets another
    // empty one, because those two would take themselves for a new cluster.
    for (const index of indices) await output(this.nodes.launch(index), /are connected/);
  }

  /** Changes a byte of `FRAGILE_KEY` on every disk, while the nodes are stopped. */
  async damageKey(): Promise<void> {
    const { nodes } = this;
    await Promise.all(nodes.indices.map((index) => nodes.stop(index)));
    for (const index of nodes.indices) {
      const files = readdirSync(nodes.directory(index), { recursive: true, withFileTypes: true });
      for (const file of files.filter((each) => each.isFile())) {
        const path = join(file.parentPath, file.name);
        const bytes = readFileSync(path);
        const offset = bytes.lastIndexOf(FRAGILE_VALUE);
        if (offset >= 0) writeFileSync(path, bytes.fill("!", offset, offset + 1));
      }
    }
    await nodes.startAll();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.nodes.end();
    this.#disks.release();
  }

  #ballast(index: number): string {
    return join(this.nodes.directory(index), "..", "ballast");
  }
}
