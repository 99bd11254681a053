/**
 * A `SmallCluster` for the scenarios of Dynamo's safety rules. It has the default limits for hints,
 * and its layout can move partitions and have regions.
 */
import { layoutResponse } from "#src/core/cluster/rebalance/messages.ts";
import { callOf } from "#src/core/commands/command.ts";
import { commandNamed } from "#src/core/commands/table.ts";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { MoveStage } from "#src/core/model/ring/changes/layout-change.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import { DEFAULT_CONFIG } from "#src/core/protocol/config.ts";
import { writeAck } from "#src/core/protocol/messages.ts";
import { type ClientRequestInit, operationOf } from "#src/core/protocol/requests.ts";
import {
  bytesOf,
  type ClusterOptions,
  type Envelope,
  KEY,
  kindOrCode,
  type MessageFilter,
  SmallCluster,
} from "./small-cluster.ts";

type RequestOptions = Partial<ClientRequestInit>;

export const STRICT = { bucket: { quorums: "strict" } } as const;

export class DynamoCluster extends SmallCluster {
  constructor(options: ClusterOptions = {}) {
    const { hintBytesMax, hintBytesPerTargetMax } = DEFAULT_CONFIG;
    super({ ...options, config: { hintBytesMax, hintBytesPerTargetMax, ...options.config } });
  }

  /** The replicas a, b and c and the fallback x are in one region, and d, e, f and y in another. */
  static withRegions(options: ClusterOptions = {}): DynamoCluster {
    const cluster = new DynamoCluster({ owners: 6, others: 2, ...options });
    const { data } = cluster.layout(2, cluster.names, 6);
    const nodes = data.nodes.map((node) => {
      return { ...node, region: "abcx".includes(node.id) ? "eu" : "us" };
    });
    cluster.adopt(new Layout({ ...data, nodes, replicas: 3, voters: undefined }));
    cluster.run();
    return cluster;
  }

  /** Returns a layout with these owners, such as "abx". */
  ownedBy(epoch: number, owners: string): Layout {
    return this.layout(epoch, [...new Set([...owners.split(""), ...this.names])], owners.length);
  }

  /** Returns a layout in which every partition moves from a, b and c to these owners. */
  movingTo(epoch: number, owners: string, stage: MoveStage): Layout {
    const { data } = this.ownedBy(epoch, "abc");
    const { strategy, replicas, ownerIndexes, partitionCount } = this.ownedBy(epoch, owners);
    const stages = new Uint8Array(partitionCount).fill(stage);
    const members = { leaving: [], joining: [], lost: [] };
    const progress = { id: 1, stages, amendedMoves: new Map(), isPaused: true };
    const change = { strategy, replicas, ownerIndexes, ...members, ...progress };
    return new Layout({ ...data, change });
  }

  /** Gives these nodes the layout. That also completes their pending disk writes. */
  adopt(layout: Layout, names: Iterable<string> = this.names): void {
    for (const name of names) {
      this.receive(name === "a" ? "b" : "a", name, layoutResponse(layout));
      this.at(name).complete();
    }
  }

  /** Disconnects each of these nodes from all others. */
  isolate(names: string): void {
    for (const name of names) {
      for (const other of this.names) if (other !== name) this.disconnect(name, other);
    }
  }

  /** Sets whether the node treats all its partitions as incomplete. No transfer takes place. */
  setRefilling(name: string, isRefilling = true): void {
    this.at(name).node.subsystems.layouts.isRefilling = () => isRefilling;
  }

  startPut(at: string, text: string, options: RequestOptions = {}): number {
    return this.submit(at, { operation: "put", value: bytesOf(text), ...options });
  }

  startGet(at: string, options: RequestOptions = {}): number {
    return this.submit(at, { operation: "get", ...options });
  }

  /** Submits a Redis command, whose line leaves out the key. */
  startCommand(at: string, line: string, options: RequestOptions = {}): number {
    const [name, ...operands] = line.split(" ");
    const body = callOf(commandNamed(name!)!, operands.map(bytesOf));
    return this.submit(at, { operation: operationOf(body), body, ...options });
  }

  /** Runs a Redis command until the cluster is idle, and returns its reply or its state. */
  command(at: string, line: string, options: RequestOptions = {}): unknown {
    const id = this.startCommand(at, line, options);
    this.run();
    const outcome = this.replies.get(id);
    return outcome?.kind === "reply" ? outcome.reply : this.stateOf(id);
  }

  /** Submits an atomic batch. It deletes the keys whose value is a context. */
  startBatch(at: string, values: readonly [Key, string | Uint8Array][]): number {
    const items = values.map(([key, value]) => {
      return typeof value === "string"
        ? { operation: "put" as const, key, value: bytesOf(value), context: EMPTY_BYTES, ttlMs: 0 }
        : { operation: "delete" as const, key, value: EMPTY_BYTES, context: value, ttlMs: 0 };
    });
    return this.submit(at, { operation: "batch", key: items[0]!.key, body: { checks: [], items } });
  }

  /** Runs a put that reaches only these replicas. The first one coordinates it. */
  putOn(replicas: string, text: string, options: RequestOptions = {}): void {
    const at = replicas[0]!;
    this.startPut(at, text, { w: 1, ...options });
    const missed = this.runWithout(...this.#othersThan(replicas).map((to) => ({ to })));
    // These false acknowledgments end the put, which would otherwise leave hints later.
    for (const { to, message } of missed) {
      const [write, targets] =
        message.kind === "write-relay" ? [message.writes[0]!, message.targets] : [message, []];
      if (write.kind !== "write") continue;
      for (const from of [to, ...targets]) this.receive(from, at, writeAck(write.id));
    }
  }

  #othersThan(names: string): readonly string[] {
    return this.names.filter((name) => !names.includes(name));
  }

  /** Like `run`, but it removes and returns the matching messages instead of delivering them. */
  runWithout(...filters: readonly MessageFilter[]): Envelope[] {
    const held: Envelope[] = [];
    do for (const filter of filters) held.push(...this.drop(filter));
    while (this.deliver() > 0 || this.complete());
    return held;
  }

  /** Delivers messages that were held back, and runs until idle. */
  release(held: readonly Envelope[]): void {
    this.transit.push(...held);
    this.run();
  }

  /** Returns the kind or the error code of the request's outcome, or "open". */
  stateOf(id: number): string {
    return this.replies.has(id) ? kindOrCode(this.reply(id)) : "open";
  }

  /** Returns the names of the receivers of the matching messages in transit, such as "bc". */
  receivers(filter: MessageFilter): string {
    const names = this.waiting(filter).map(({ to }) => to);
    return names.toSorted().join("");
  }

  /** Returns the names of the nodes whose row has the value. */
  holdersOf(text: string, key: Key = KEY): string {
    const holders = this.names.filter((name) => {
      return !this.at(name).isDamaged(key) && this.at(name).values(key).includes(text);
    });
    return holders.join("");
  }

  /** Returns the hints that the nodes have stored for a key, such as "x for b". */
  hints(key: Key = KEY): string[] {
    return this.names.flatMap((name) => {
      const stored = this.at(name).eventsOf("hint-stored");
      const targets = stored.filter((hint) => hint.key === key).map(({ target }) => target);
      return targets.map((target) => `${name} for ${target}`);
    });
  }

  /** Returns the fallbacks of `KEY`, in the order in which all nodes try them. */
  get fallbacks(): readonly string[] {
    const { layout, coordinator } = this.at("a").node.subsystems;
    return coordinator.fallbacks.of(layout, layout.partitioner.of(KEY));
  }
}
