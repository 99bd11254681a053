/**
 * The connections of a client, and which of them a key should take.
 *
 * Nodes are known by id and dialled by address. The addresses of the layout are the nodes' own
 * words; the seeds are what the user wrote, and may lead to the same nodes by other names. So a
 * connection belongs to whoever answered on it, and a node that is reached by a seed is not dialled
 * a second time.
 */
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Address } from "../../net/tcp/address.ts";
import { formatAddress, parseAddress } from "../../net/tcp/address.ts";
import type { ConnectionDelegate } from "./connection.ts";
import { Connection } from "./connection.ts";
import type { LayoutCache } from "./layout-cache.ts";

export interface PoolDelegate extends ConnectionDelegate {
  /** Nobody has told where a node is. */
  onAddressUnknown(): void;
  /** It takes much longer than others: from now on it is left alone. */
  onSlow(connection: Connection): void;
}

export class ConnectionPool {
  readonly #delegate: PoolDelegate;
  readonly #cache: LayoutCache;
  readonly #seeds: ReadonlySet<string>;
  readonly #byAddress: Map<string, Connection> = new Map();
  /** To whom the layout's addresses lead, by its own words. */
  readonly #named: Map<NodeId, Connection> = new Map();
  /** Who really answered, from when it is ready to when it is lost. */
  readonly #byNode: Map<NodeId, Connection> = new Map();

  constructor(seeds: readonly Address[], cache: LayoutCache, delegate: PoolDelegate) {
    this.#delegate = delegate;
    this.#cache = cache;
    this.#seeds = new Set(seeds.map(formatAddress));
    for (const seed of seeds) this.#connectionAt(seed);
  }

  /**
   * A connection that takes requests: to the first owner of the key that has one, else to any node.
   * Owners that would have been better are dialled meanwhile. The avoided one has just failed, and
   * is taken only when there is no other; so is an owner that is much slower than another, and one
   * that reaches too few of its peers, when another owner does not.
   */
  pick(key: Key, avoided: Connection | undefined, now: number): Connection | undefined {
    const owners = this.#cache.ownersOf(key);
    let slow: Connection | undefined = undefined;
    let isolated: Connection | undefined = undefined;
    for (const node of owners) {
      const connection = this.#byNode.get(node);
      if (connection?.isServing !== true || connection === avoided) {
        this.connectionTo(node)?.connect();
      } else if (connection.isIsolated) isolated ??= connection;
      else if (this.#isAvoided(connection, owners, now)) slow ??= connection;
      else return connection;
    }
    const second = slow ?? isolated;
    if (second !== undefined) return second;
    let last: Connection | undefined = undefined;
    for (const connection of this.#byNode.values()) {
      if (!connection.isServing) continue;
      if (connection !== avoided) return connection;
      last = connection;
    }
    return last;
  }

  /** The connection to a node, ready or not; undefined when nobody has told where it is. */
  connectionTo(node: NodeId): Connection | undefined {
    const connection = this.#byNode.get(node) ?? this.#named.get(node);
    if (connection !== undefined) return connection;
    const address = parseAddress(this.#cache.addressOf(node) ?? "");
    if ("problem" in address) {
      this.#delegate.onAddressUnknown();
      return undefined;
    }
    const named = this.#connectionAt(address);
    this.#named.set(node, named);
    return named;
  }

  anyReady(): Connection | undefined {
    for (const connection of this.#byNode.values()) if (connection.isReady) return connection;
    return undefined;
  }

  /** Tries every address there is: some request has nowhere to go. */
  dialAll(): void {
    for (const { id } of this.#cache.layout?.nodes ?? []) this.connectionTo(id)?.connect();
    for (const connection of this.#byAddress.values()) connection.connect();
  }

  /** When the next `dialAll` may do something; undefined while every address is being dialled. */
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

  /** Forgets the addresses that nobody names any more. What is connected stays, until it is not. */
  onLayout(): void {
    this.#named.clear();
    const named = new Set(this.#cache.layout?.nodes.map(({ address }) => address));
    for (const [address, connection] of this.#byAddress) {
      const isNamed = named.has(address) || this.#seeds.has(address);
      if (!isNamed && connection.retryAt !== undefined) this.#byAddress.delete(address);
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
