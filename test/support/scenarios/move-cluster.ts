/** A simulated cluster in which a scenario holds the steps of one bucket move. */
import assert from "node:assert/strict";
import type { BucketPlacement, BucketSettingsChange } from "#src/core/model/buckets/catalogue.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { partitionFor } from "#src/core/model/ring/groups.ts";
import type { Message } from "#src/core/node/messages.ts";
import type { Checker } from "#src/sim/cluster/checker.ts";
import { keyIn, type OperationOptions } from "#src/sim/cluster/clients.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { movedRows } from "../simulator/checks/storage/moved-rows.ts";
import { recordOf, valueOf } from "../simulator/checks/storage/stored-records.ts";
import { answered, done } from "./answered.ts";
import { dropMessages } from "./drop-messages.ts";

type Filter = (kind: string, to: string, from: string, message: Message) => boolean;

/** The numbers of nodes, and of those that own both the old and the future partition. */
export const SHAPES = {
  same: { nodes: 3, shared: 3 },
  overlapping: { nodes: 5, shared: 1 },
  disjoint: { nodes: 7, shared: 0 },
} as const;

/** The bucket is sharded, and moves into a group. Anti-entropy is held, so that replicas differ. */
export class MoveCluster {
  readonly sim: Simulation;
  readonly bucket: "strict" | "linearizable";
  readonly name: string;
  readonly target: number;
  /** The owners of the key. The two at the same index are a pair. */
  readonly old: readonly NodeId[];
  readonly future: readonly NodeId[];
  readonly allowRepair: () => void;
  readonly #filters: Set<Filter> = new Set();
  readonly #checker: Checker;

  constructor(bucket: "strict" | "linearizable", shape: keyof typeof SHAPES) {
    const { nodes, shared } = SHAPES[shape];
    const options = { seed: 1, nodes, partitions: 16, wire: true, network: RELIABLE_NETWORK };
    const config = { hintedHandoff: false, readRepair: false, antiEntropyIntervalMs: 20_000 };
    const sim = (this.sim = new Simulation({ ...options, config }));
    this.bucket = bucket;
    this.#checker = movedRows(sim);
    sim.observe(this.#checker.observer!);
    dropMessages(sim, (message, to, from) => {
      const kind = message.kind === "rebalance" ? message.payload.kind : message.kind;
      return [...this.#filters].some((isLost) => isLost(kind, to, from, message));
    });
    sim.runFor(1_000);
    this.allowRepair = this.drop((kind) => kind === "anti-entropy");
    this.target = partitionFor(sim.layout, bucket, bucket)!;
    const future = sim.layout.owners(this.target).toSorted();
    this.name = Array.from({ length: 200 }, (_, at) => `k${at}`).find((name) => {
      const key = keyIn(bucket, name);
      if (sim.layout.partitioner.of(key) === this.target) return false;
      return sim.replicas(key).filter((id) => future.includes(id)).length === shared;
    })!;
    const old = sim.replicas(keyIn(bucket, this.name)).toSorted();
    const both = old.filter((id) => future.includes(id));
    this.old = [...old.filter((id) => !both.includes(id)), ...both];
    this.future = [...future.filter((id) => !both.includes(id)), ...both];
  }

  get key(): Key {
    return keyIn(this.bucket, this.name);
  }

  /** The old owners without the coordinator of the key. */
  get followers(): readonly NodeId[] {
    return this.old.filter((id) => id !== this.sim.replicas(this.key)[0]);
  }

  get placement(): BucketPlacement {
    return this.sim.layout.catalogue.placementOf(this.bucket);
  }

  /** The value of the durable copy on each future owner. */
  get copies(): readonly (string | undefined)[] {
    return this.future.map((node) => this.valueAt(node, this.target));
  }

  valueAt(
    node: NodeId,
    partition: number = this.sim.layout.partitioner.of(this.key),
  ): string | undefined {
    const dot = recordOf(this.sim.durableStoredRow(node, partition, this.key))?.dots[0];
    return dot && valueOf(dot);
  }

  /** Loses messages until the returned function is called. */
  drop(filter: Filter): () => void {
    this.#filters.add(filter);
    return () => void this.#filters.delete(filter);
  }

  /** Keeps the leader from learning that the members are ready, in this stage and later ones. */
  holdAt(stage: string): () => void {
    return this.drop((kind) => kind === "move-report" && this.placement.move?.stage === stage);
  }

  /** Lets the leader propose the step after this stage, and keeps the voters from accepting it. */
  holdStepAfter(stage: string): () => void {
    let isProposed = false;
    const release = this.drop((kind) => {
      const isStep = this.placement.move?.stage === stage && /^(prepare|accept)$/.test(kind);
      isProposed ||= isStep;
      return isStep || (isProposed && kind === "move-report");
    });
    if (this.placement.move === undefined) this.start();
    this.until(() => isProposed);
    return release;
  }

  /** The owners in `without` miss the write, and do not get it from a commit log later. */
  put(value: string, without: readonly NodeId[] = [], options: OperationOptions = {}): void {
    const node = this.old.find((id) => !without.includes(id))!;
    const heal = this.drop((kind, to) => {
      return /^(write|commit-log|forward)/.test(kind) && without.includes(to as NodeId);
    });
    const client = this.sim.client("c", { bucket: this.bucket, node, ...options });
    done(this.sim, client.put(this.name, value));
    this.sim.runFor(without.length > 0 ? 1_500 : 100);
    heal();
  }

  /** Returns undefined if the get fails. */
  get(node: NodeId, options: OperationOptions = {}): readonly string[] | undefined {
    const get = this.sim.client("c").get(this.name, { bucket: this.bucket, node, ...options });
    const { status, returned } = answered(this.sim, get).entry;
    return status === "ok" ? returned : undefined;
  }

  start(change: BucketSettingsChange = { group: this.bucket }): void {
    const node = this.sim.members.find((id) => this.sim.isUp(id))!;
    this.sim.changeBucket(this.bucket, change, node);
    this.until(() => this.placement.move !== undefined);
  }

  /** Waits for the end of the move, and returns `switched` or the reason for its cancellation. */
  end(): string | undefined {
    const { startedAt } = this.placement.move ?? { startedAt: 0 };
    this.until(() => this.placement.move === undefined);
    const { movedAt, failure } = this.placement;
    this.check();
    return movedAt > startedAt ? "switched" : failure?.reason;
  }

  loseDisk(node: NodeId): void {
    this.sim.node(node).crash({ silent: true });
    this.sim.node(node).restart("lost");
  }

  /** Waits until the node has refilled its partitions, and votes in their logs. */
  awaitRecovery(id: NodeId): void {
    const node = this.sim.node(id);
    this.until(() => {
      if (node.layoutEpoch !== this.sim.layout.epoch) return false;
      return node.refillReport?.remaining === 0 && node.logRecovery("list")?.partitions === 0;
    });
  }

  until(condition: () => boolean): void {
    assert.ok(this.sim.runUntil(condition, { within: 70_000 }), String(condition));
  }

  check(): void {
    assert.deepEqual(this.sim.exceptions, []);
    assert.deepEqual(this.#checker.finish(this.sim), []);
  }
}
