/**
 * Who stands in for which owner in one operation.
 *
 *     owners       a      b (out)      c (out)
 *     stands in    -      e            d            one node for each, and each for one
 *
 * Each of them is another node, so what they hold counts like what owners hold: on so many distinct
 * machines. One that refuses, is lost or is silent makes way for the next; nobody is asked twice.
 * Who was only late counts all the same.
 *
 * For each partition all nodes have them in one order, so that who reads looks where others wrote.
 * Who writes passes over nodes with a slow disk while there are others, and before all over those
 * that were silent the last time or are suspected: that is what this node knows, and who reads goes
 * by the order alone.
 */
import { assert } from "../../base/assert.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { CoordinatorEnv } from "./env.ts";
import type { AdmittedRequest } from "./operation.ts";

export class FallbackSelector {
  readonly #env: CoordinatorEnv;
  readonly #admitted: AdmittedRequest;
  /** By owner, who was asked last. */
  readonly #nodes: (NodeId | undefined)[];
  readonly #tried: Set<NodeId> = new Set();
  /** For which owner each of those was asked who have not said anything yet. */
  readonly #awaited: Map<NodeId, number> = new Map();

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    this.#env = env;
    this.#admitted = admitted;
    this.#nodes = new Array<NodeId | undefined>(admitted.writeReplicas.length).fill(undefined);
  }

  /** How many nodes could stand in now. */
  static available(env: CoordinatorEnv, { rowId }: AdmittedRequest): number {
    const command = env.fallbacks.of(env.layout(), rowId.partition);
    let count = 0;
    for (const node of command) if (env.liveness.isConnected(node)) count++;
    return count;
  }

  /** It was asked, and has not said anything yet. */
  isAwaited(node: NodeId): boolean {
    return this.#awaited.has(node);
  }

  /** Somebody who was asked for this owner has not said anything yet. */
  isAnyAwaited(replica: number): boolean {
    for (const each of this.#awaited.values()) if (each === replica) return true;
    return false;
  }

  has(replica: number): boolean {
    return this.#nodes[replica] !== undefined;
  }

  /** There is one that was not asked yet. */
  get hasMore(): boolean {
    return this.#candidates().length > 0;
  }

  /**
   * The next node to keep something for this owner, in place of the one before; undefined when
   * nobody is left.
   */
  next(replica: number): NodeId | undefined {
    return this.#choose(replica, this.#best());
  }

  /** The next node that may keep something for this owner, whatever this one knows of it. */
  nextInOrder(replica: number): NodeId | undefined {
    return this.#choose(replica, this.#candidates()[0]);
  }

  #choose(replica: number, node: NodeId | undefined): NodeId | undefined {
    const { rowId, writeReplicas } = this.#admitted;
    this.#nodes[replica] = node;
    if (node === undefined) return undefined;
    this.#tried.add(node);
    this.#awaited.set(node, replica);
    this.#env.effects.emit({
      kind: "fallback-requested",
      key: rowId.key,
      replica: writeReplicas[replica]!,
      peer: node,
    });
    return node;
  }

  /** It keeps what it was asked for; answers for which owner. */
  onAck(node: NodeId): number {
    this.#env.liveness.onLateResponse(node);
    return this.onLost(node);
  }

  /** It keeps nothing, or will not say; answers for which owner it was asked. */
  onLost(node: NodeId): number {
    const replica = this.#awaited.get(node);
    assert(replica !== undefined, "{} was not asked to stand in, or has answered", node);
    this.#awaited.delete(node);
    return replica;
  }

  /** Who was asked last for this owner has said nothing in all the time that it had. */
  onTimeout(replica: number): void {
    const node = this.#nodes[replica];
    if (node !== undefined) this.#env.liveness.onUnresponsive(node);
  }

  #best(): NodeId | undefined {
    const { liveness } = this.#env;
    const left = this.#candidates();
    return (
      left.find((node) => liveness.isHealthy(node)) ??
      left.find((node) => liveness.isResponsive(node)) ??
      left.toSorted((one, other) => liveness.cost(one) - liveness.cost(other))[0]
    );
  }

  #candidates(): NodeId[] {
    const { fallbacks, liveness } = this.#env;
    const { rowId, writeReplicas } = this.#admitted;
    const command = fallbacks.of(this.#env.layout(), rowId.partition);
    return command.filter((node) => {
      // By a layout that came meanwhile an owner may be none, but it answers here as an owner.
      return !this.#tried.has(node) && !writeReplicas.includes(node) && liveness.isConnected(node);
    });
  }
}
