/**
 * Holds a client's connections and selects one for each key.
 *
 * Nodes are identified by ID and dialed by address. The layout has the addresses that nodes
 * advertise, while seeds come from the user and may be other names for the same nodes. A connection
 * is therefore indexed by the node that completed its handshake, so a node that was reached through
 * a seed is not dialed again.
 */
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { type ClientRequest, needsSingleCoordinator } from "../../core/protocol/requests.ts";
import type { Address } from "../../net/tcp/address.ts";
import { formatAddress, parseAddress } from "../../net/tcp/address.ts";
import type { ConnectionDelegate } from "./connection.ts";
import { Connection } from "./connection.ts";
import type { LayoutCache } from "./layout-cache.ts";

export interface PoolDelegate extends ConnectionDelegate {
  /** Called when the layout has no usable address for a node. */
  onAddressUnknown(): void;
  /** Called when the pool starts avoiding a node that is much slower than others. */
  onSlow(connection: Connection): void;
}

export class ConnectionPool {
  readonly #delegate: PoolDelegate;
  readonly #cache: LayoutCache;
  readonly #seeds: ReadonlySet<string>;
  readonly #byAddress: Map<string, Connection> = new Map();
  /** Connections to the addresses in the layout, by the node expected there. */
  readonly #byExpectedNode: Map<NodeId, Connection> = new Map();
  /** Ready connections, by the node that completed the handshake. */
  readonly #byNode: Map<NodeId, Connection> = new Map();

  constructor(seeds: readonly Address[], cache: LayoutCache, delegate: PoolDelegate) {
    this.#delegate = delegate;
    this.#cache = cache;
    this.#seeds = new Set(seeds.map(formatAddress));
    for (const seed of seeds) this.#connectionAt(seed);
  }

  /**
   * Returns a ready connection to the key's first connected replica, or else to any node, and
   * starts dialing the more preferred replicas.
   *
   * Slow replicas, and those that recently missed a quorum, are used only if no other replica is
   * usable. The connection `justFailed` is the last resort. A request that needs a single
   * coordinator does not avoid a slow one, because any other node would forward it there.
   */
  pick(
    request: ClientRequest,
    justFailed: Connection | undefined,
    now: number,
  ): Connection | undefined {
    const owners = this.#cache.ownersOf(request.key);
    const avoidsSlow = !needsSingleCoordinator(request);
    let slow: Connection | undefined = undefined;
    let isolated: Connection | undefined = undefined;
    for (const node of owners) {
      const connection = this.#byNode.get(node);
      if (connection?.isServing !== true || connection === justFailed) {
        this.connectionTo(node)?.connect();
      } else if (connection.isIsolated) isolated ??= connection;
      else if (avoidsSlow && this.#isAvoided(connection, owners, now)) slow ??= connection;
      else return connection;
    }
    const second = slow ?? isolated;
    if (second !== undefined) return second;
    let last: Connection | undefined = undefined;
    for (const connection of this.#byNode.values()) {
      if (!connection.isServing) continue;
      if (connection !== justFailed) return connection;
      last = connection;
    }
    return last;
  }

  /** Returns the connection to a node, ready or not, or undefined if its address is unknown. */
  connectionTo(node: NodeId): Connection | undefined {
    const connection = this.#byNode.get(node) ?? this.#byExpectedNode.get(node);
    if (connection !== undefined) return connection;
    const address = parseAddress(this.#cache.addressOf(node) ?? "");
    if ("problem" in address) {
      this.#delegate.onAddressUnknown();
      return undefined;
    }
    const expected = this.#connectionAt(address);
    this.#byExpectedNode.set(node, expected);
    return expected;
  }

  anyReady(): Connection | undefined {
    for (const connection of this.#byNode.values()) if (connection.isReady) return connection;
    return undefined;
  }

  /** Dials every known address. It is used when a request has no usable connection. */
  dialAll(): void {
    for (const { id } of this.#cache.layout?.nodes ?? []) this.connectionTo(id)?.connect();
    for (const connection of this.#byAddress.values()) connection.connect();
  }

  /** The earliest time at which `dialAll` can dial, or undefined if no connection is idle. */
  get retryAt(): number | undefined {
    let earliest: number | undefined = undefined;
    for (const { retryAt } of this.#byAddress.values()) {
      if (retryAt !== undefined) earliest = Math.min(earliest ?? retryAt, retryAt);
    }
    return earliest;
  }

  onReady(connection: Connection): void {
    const { node } = connection;
    if (node === undefined) return;
    if (this.#byNode.get(node)?.isReady !== true) this.#byNode.set(node, connection);
  }

  onLost(connection: Connection): void {
    const { node } = connection;
    if (node !== undefined && this.#byNode.get(node) === connection) this.#byNode.delete(node);
  }

  /** Drops idle connections whose address is neither a seed nor in the layout. Open ones remain. */
  onLayout(): void {
    this.#byExpectedNode.clear();
    const advertised = new Set(this.#cache.layout?.nodes.map(({ address }) => address));
    for (const [address, connection] of this.#byAddress) {
      const isKnown = advertised.has(address) || this.#seeds.has(address);
      if (!isKnown && connection.retryAt !== undefined) this.#byAddress.delete(address);
    }
  }

  values(): IterableIterator<Connection> {
    return this.#byAddress.values();
  }

  #isAvoided(connection: Connection, owners: readonly NodeId[], now: number): boolean {
    const { latencyTracker } = connection;
    if (!latencyTracker.isSuspect(now)) return false;
    let otherMs = Infinity;
    for (const node of owners) {
      const other = this.#byNode.get(node);
      if (other === connection || other?.isServing !== true) continue;
      if (other.isIsolated || other.latencyTracker.isSlow) continue;
      otherMs = Math.min(otherMs, other.latencyTracker.expectedMs(now));
    }
    const wasSlow = latencyTracker.isSlow;
    const isAvoided = latencyTracker.isAvoided(now, otherMs);
    if (isAvoided && !wasSlow) this.#delegate.onSlow(connection);
    return isAvoided;
  }

  #connectionAt(address: Address): Connection {
    const name = formatAddress(address);
    let connection = this.#byAddress.get(name);
    if (connection === undefined) {
      connection = new Connection(address, this.#delegate);
      this.#byAddress.set(name, connection);
    }
    return connection;
  }
}
