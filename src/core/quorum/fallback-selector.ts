/**
 * Assigns fallback nodes to unavailable replicas for one operation (the sloppy quorum).
 *
 *     replicas     a      b (down)     c (down)
 *     fallback     -      e            d            one node per replica, one replica per node
 *
 * Each fallback is a distinct node, so a quorum that includes fallbacks still spans that many
 * machines. If a fallback rejects the request, disconnects or does not respond, the next one is
 * tried. No node is tried twice, and a late acknowledgment still counts.
 *
 * A fallback is in the region of its replica, so that a quorum of a region stays within it.
 *
 * All nodes use the same fallback order for a partition, so reads look where writes went. A write
 * prefers healthy nodes, then nodes with a degraded disk, and finally unresponsive or suspected
 * nodes. That knowledge is local to this node, so a read follows the plain order.
 */
import { assert } from "../base/assert.ts";
import type { NodeId } from "../model/node-id.ts";
import type { CoordinatorEnv } from "./env.ts";
import type { AdmittedRequest } from "./operation.ts";
import { bitCount } from "../base/bit-count.ts";

export class FallbackSelector {
  readonly #env: CoordinatorEnv;
  readonly #admitted: AdmittedRequest;
  /** The most recent fallback of each replica. */
  readonly #nodes: (NodeId | undefined)[];
  readonly #tried: Set<NodeId> = new Set();
  /** The fallbacks that have not responded yet, each with the index of its replica. */
  readonly #awaited: Map<NodeId, number> = new Map();

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    this.#env = env;
    this.#admitted = admitted;
    this.#nodes = new Array<NodeId | undefined>(admitted.writeReplicas.length).fill(undefined);
  }

  /** Returns how many of the replicas in the bitmask `missing` could get a connected fallback. */
  static available(env: CoordinatorEnv, admitted: AdmittedRequest, missing: number): number {
    const layout = env.layout();
    const regions = admitted.writeReplicas
      .filter((_, replica) => (missing & (1 << replica)) !== 0)
      .map((node) => layout.regionOf(node));
    for (const node of env.fallbacks.of(layout, admitted.rowId.partition)) {
      const at = env.liveness.isConnected(node) ? regions.indexOf(layout.regionOf(node)) : -1;
      if (at >= 0) regions.splice(at, 1);
    }
    return bitCount(missing) - regions.length;
  }

  /** Whether a request to this fallback is pending. */
  isAwaited(node: NodeId): boolean {
    return this.#awaited.has(node);
  }

  /** Whether a request to any fallback of this replica is pending. */
  isAnyAwaited(replica: number): boolean {
    for (const each of this.#awaited.values()) if (each === replica) return true;
    return false;
  }

  has(replica: number): boolean {
    return this.#nodes[replica] !== undefined;
  }

  /** Whether an untried fallback remains for this replica. */
  hasMore(replica: number): boolean {
    return this.#candidates(replica).length > 0;
  }

  /** Selects the next fallback for a write to this replica. Returns undefined if none is left. */
  next(replica: number): NodeId | undefined {
    return this.#choose(replica, this.#best(replica));
  }

  /** Selects the next fallback for a read, in the shared order and regardless of its health. */
  nextInOrder(replica: number): NodeId | undefined {
    return this.#choose(replica, this.#candidates(replica)[0]);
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

  /** Records a fallback's successful response and returns the index of its replica. */
  onAck(node: NodeId): number {
    this.#env.liveness.onLateResponse(node);
    return this.onLost(node);
  }

  /**
   * Stops waiting for a fallback, for example after a rejection. Returns the index of its replica.
   */
  onLost(node: NodeId): number {
    const replica = this.#awaited.get(node);
    assert(replica !== undefined, "no fallback request to {} is pending", node);
    this.#awaited.delete(node);
    return replica;
  }

  /** Marks the most recent fallback of this replica as unresponsive. */
  onTimeout(replica: number): void {
    const node = this.#nodes[replica];
    if (node !== undefined) this.#env.liveness.onUnresponsive(node);
  }

  #best(replica: number): NodeId | undefined {
    const { liveness } = this.#env;
    const left = this.#candidates(replica);
    return (
      left.find((node) => liveness.isHealthy(node)) ??
      left.find((node) => liveness.isResponsive(node)) ??
      left.toSorted((one, other) => liveness.cost(one) - liveness.cost(other))[0]
    );
  }

  #candidates(replica: number): NodeId[] {
    const { fallbacks, liveness } = this.#env;
    const { rowId, writeReplicas } = this.#admitted;
    const layout = this.#env.layout();
    const region = layout.regionOf(writeReplicas[replica]!);
    return fallbacks.of(layout, rowId.partition).filter((node) => {
      if (layout.regionOf(node) !== region) return false;
      // Rule D15: One disk must not count twice. A newer layout may list a former replica as a
      // fallback, but it is still a replica here.
      return !this.#tried.has(node) && !writeReplicas.includes(node) && liveness.isConnected(node);
    });
  }
}

/**
 * Returns how many nodes could store the write now, so that the caller can reject it before
 * anything is stored. Of several replica sets, the one with the largest shortfall counts.
 */
export function reachableNodes(
  env: CoordinatorEnv,
  admitted: AdmittedRequest,
  connected: number = connectedReplicas(env, admitted),
): number {
  const { writeReplicas, quorumSets, writeNeeded, writePrimaries } = admitted;
  const all = (1 << writeReplicas.length) - 1;
  if (connected === all) return writeReplicas.length;
  const whole = { mask: all, needed: writeNeeded, primaries: writePrimaries };
  let least = Number.POSITIVE_INFINITY;
  for (const { mask, needed, primaries } of quorumSets ?? [whole]) {
    let count = bitCount(connected & mask);
    if (count < needed && count >= primaries && mayUseFallbacks(env, admitted)) {
      count += FallbackSelector.available(env, admitted, mask & ~connected);
    }
    least = Math.min(least, writeNeeded + count - needed);
  }
  return least;
}

/** Returns a bitmask of the write replicas that this node reaches, including itself. */
export function connectedReplicas(env: CoordinatorEnv, { writeReplicas }: AdmittedRequest): number {
  let connected = 0;
  for (let replica = 0; replica < writeReplicas.length; replica++) {
    const node = writeReplicas[replica]!;
    if (node === env.self || env.liveness.isConnected(node)) connected |= 1 << replica;
  }
  return connected;
}

export function mayUseFallbacks({ config }: CoordinatorEnv, admitted: AdmittedRequest): boolean {
  if (!config.hintedHandoff) return false;
  if (config.hintExpiryMs === 0) return true;
  const { quorumSets, writeNeeded, writeReplicas } = admitted;
  // Rule D17: An expired hint leaves its write on all replicas but one.
  if (quorumSets === undefined) return writeNeeded < writeReplicas.length;
  return quorumSets.every(({ mask, needed }) => needed < bitCount(mask));
}

/** Without hinted handoff, no write counts a fallback, so a read must not either. */
export function readsCountFallbacks(
  { config }: CoordinatorEnv,
  admitted: AdmittedRequest,
): boolean {
  return config.hintedHandoff && admitted.readPrimaries < admitted.readNeeded;
}
