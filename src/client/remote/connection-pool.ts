/**
 * Holds a client's connections and selects one for each key.
 *
 * Nodes are identified by ID and dialed by address. The layout has the addresses that nodes
 * advertise, while seeds come from the user and may be other names for the same nodes. A connection
 * is therefore indexed by the node that completed its handshake, so a node that was reached through
 * a seed is not dialed again.
 *
 * An advertised address may be unreachable from here, or lead to another process. Any node forwards
 * a request for a key. A call for one particular node uses `reach`, which falls back to a relay.
 */
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { type ClientRequest, needsCoordinator } from "../../core/protocol/requests.ts";
import { suitsFollower } from "../../core/protocol/run.ts";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import { UNREACHABLE } from "../../core/wire/routing-codec.ts";
import type { Address } from "../../net/tcp/address.ts";
import { formatAddress, parseAddress } from "../../net/tcp/address.ts";
import { isLoopback } from "../../net/tcp/loopback.ts";
import { formatAttempt } from "./connect-error.ts";
import type { ConnectionDelegate } from "./connection.ts";
import { Connection } from "./connection.ts";
import type { LayoutCache } from "./layout-cache.ts";
import { LocalConnection, type OpenSocket } from "./local-connection.ts";
import { RelayedConnection } from "./relayed-connection.ts";
import type { RemoteOptions } from "./remote-options.ts";

export interface PoolDelegate extends ConnectionDelegate {
  readonly limits: RemoteOptions;
  /** Set if the client uses a local socket instead of TCP. */
  readonly openSocket?: OpenSocket | undefined;
  /** Called when the layout has no usable address for a node. */
  onAddressUnknown(): void;
}

/** A call that waits for a connection to a node, or to any node if `node` is undefined. */
interface Waiter {
  readonly node: NodeId | undefined;
  readonly settle: (connection: Connection | undefined) => void;
  /** The progress of the direct dial. */
  stage: "new" | "slow" | "overdue";
  relayed: Connection | undefined;
}

/** The head start of a direct dial over a relay. */
const RELAY_AFTER_MS = 200;
/** A client outside the cluster waits this long for a node that its relay cannot reach either. */
const OVERDUE_AFTER_MS = 1_000;

export class ConnectionPool {
  readonly #delegate: PoolDelegate;
  readonly #cache: LayoutCache;
  readonly #seeds: ReadonlyMap<string, Address>;
  readonly #byAddress: Map<string, Connection> = new Map();
  /** Connections to the addresses in the layout, by the node expected there. Null if not dialed. */
  readonly #byExpectedNode: Map<NodeId, Connection | null> = new Map();
  /** Ready connections, by the node that completed the handshake. */
  readonly #byNode: Map<NodeId, Connection> = new Map();
  /** These carry no requests for keys, because forwarding also costs one hop. */
  readonly #relayed: Map<NodeId, Connection> = new Map();
  readonly #waiters: Set<Waiter> = new Set();
  /** Whether the client has found some node at the address that the node advertises. */
  #isInside = false;
  #isClosed = false;
  /** The region that receives the requests, or "" if there is no preference. */
  #region = "";
  #groupGets = 0;

  constructor(seeds: readonly Address[], cache: LayoutCache, delegate: PoolDelegate) {
    this.#delegate = delegate;
    this.#cache = cache;
    this.#seeds = new Map(seeds.map((seed) => [formatAddress(seed), seed]));
    for (const seed of seeds) this.#connectionAt(seed);
  }

  /**
   * Returns a ready connection to the key's first connected replica, or else to any node, and
   * starts dialing the more preferred replicas.
   *
   * Slow replicas, and those that recently missed a quorum, are used only if no other replica is
   * usable. Silent nodes follow the other nodes of the region, and `justFailed` is the last resort.
   *
   * Another region is used only if the own one has no usable node, because the node that receives a
   * request decides which replicas are local.
   */
  pick(
    request: ClientRequest,
    justFailed: Connection | undefined,
    now: number,
  ): Connection | undefined {
    const owners = this.#ownersFor(request);
    let slow: Connection | undefined = undefined;
    let isolated: Connection | undefined = undefined;
    for (const node of owners) {
      const connection = this.#byNode.get(node);
      if (connection?.isServing !== true || connection === justFailed) {
        this.#directTo(node)?.connect();
      } else if (connection.avoidedSince !== undefined) continue;
      else if (connection.isIsolated) isolated ??= connection;
      else if (this.#isAvoided(request, connection, owners, now)) slow ??= connection;
      else return connection;
    }
    const second = slow ?? isolated;
    if (second !== undefined) return second;
    let last: Connection | undefined = undefined;
    let silent: Connection | undefined = undefined;
    let remote: Connection | undefined = undefined;
    for (const [node, connection] of this.#byNode) {
      if (!connection.isServing) continue;
      if (connection === justFailed) last = connection;
      else if (!this.#isLocal(node)) remote ??= connection;
      else if (connection.avoidedSince === undefined) return connection;
      // The nodes that fell silent later may only be waiting for the first.
      else if (connection.avoidedSince > (silent?.avoidedSince ?? 0)) silent = connection;
    }
    if (silent !== undefined) return silent;
    if (remote === undefined) return last;
    for (const node of this.#localNodes) this.#directTo(node)?.connect();
    return remote;
  }

  #ownersFor(request: ClientRequest): readonly NodeId[] {
    const owners = this.#cache.ownersOf(request.key, this.#region);
    if (owners.length < 2 || !isSpread(this.#cache.layout!, request)) return owners;
    const first = this.#groupGets++ % owners.length;
    return [...owners.slice(first), ...owners.slice(0, first)];
  }

  /** Returns another node of the region that could take a request over from a silent one. */
  pickInsteadOf(silent: Connection, request: ClientRequest, now: number): Connection | undefined {
    const other = this.pick(request, silent, now);
    return other !== undefined && other !== silent && this.#isLocal(other.node!)
      ? other
      : undefined;
  }

  get region(): string {
    return this.#region;
  }

  /** Resolves when a node of the own region is connected, or when none of them can be reached. */
  reachRegion(): Promise<void> {
    if ([...this.#byNode.keys()].some((node) => this.#isLocal(node))) return Promise.resolve();
    const nodes = this.#localNodes;
    let left = nodes.length;
    return new Promise((resolve) => {
      for (const node of nodes) {
        this.reach(node, (connection) => {
          if (connection !== undefined || --left === 0) resolve();
        });
      }
    });
  }

  #isLocal(node: NodeId): boolean {
    return this.#region === "" || this.#cache.layout?.regionOf(node) === this.#region;
  }

  get #localNodes(): readonly NodeId[] {
    return (this.#cache.layout?.nodes ?? []).map(({ id }) => id).filter((id) => this.#isLocal(id));
  }

  /**
   * Calls `onReached` with a ready connection to the node, or to any node if `node` is undefined.
   * It passes undefined once every route has failed. Returns a function that cancels the wait.
   */
  reach(
    node: NodeId | undefined,
    onReached: (connection: Connection | undefined) => void,
  ): () => void {
    // Dial even if a relay is ready, so that a direct connection can take over.
    if (node !== undefined && !this.#isClosed) this.#directTo(node)?.connect();
    const ready = this.#readyTo(node);
    if (node === undefined && ready?.isSilent !== false && !this.#isClosed) this.dialAll();
    if (ready !== undefined || this.#isClosed) {
      onReached(ready);
      return () => {};
    }
    const advance = (stage: Waiter["stage"]): void => {
      waiter.stage = stage;
      this.#check(waiter);
    };
    const timers = [
      setTimeout(advance, RELAY_AFTER_MS, "slow"),
      setTimeout(advance, OVERDUE_AFTER_MS, "overdue"),
    ];
    const cancel = (): void => {
      timers.forEach(clearTimeout);
      this.#waiters.delete(waiter);
    };
    const settle = (connection: Connection | undefined): void => {
      cancel();
      onReached(connection);
    };
    const waiter: Waiter = { node, settle, stage: "new", relayed: undefined };
    this.#waiters.add(waiter);
    this.#check(waiter);
    return cancel;
  }

  /** Explains why `reach` found no connection. `pending` describes a dial that is in progress. */
  describeFailure(node: NodeId | undefined, pending: string): string {
    const describe = ({
      address,
      isDialing,
      isReady,
      lossReason,
      node: found,
    }: Connection): string => {
      const reason = isReady ? `${found} is at this address` : isDialing ? pending : lossReason;
      return formatAttempt(formatAddress(address), reason);
    };
    const [direct, relayed] = node ? [this.#directTo(node), this.#relayed.get(node)] : [];
    if (direct !== undefined && (this.#isInside || relayed === undefined)) return describe(direct);
    const problem =
      direct === undefined
        ? `no known address or connection for ${node ?? "any node"}`
        : describe(direct);
    return relayed === undefined
      ? `${problem}; check with gramme status that the node is a running member`
      : `${problem}; relayed through ${describe(relayed)}`;
  }

  /** Whether `reach` is waiting only for dials that are silent. */
  isSilent(node: NodeId | undefined): boolean {
    const routes = node ? [this.#directTo(node), this.#relayed.get(node)] : [...this.values()];
    return routes.every((each) => each?.isDialing !== true || each.isSilent);
  }

  anyReady(): Connection | undefined {
    return mostResponsive([...this.values()]);
  }

  /** Dials every known address. It is used when a request has no usable connection. */
  dialAll(): void {
    for (const { id } of this.#cache.layout?.nodes ?? []) this.#directTo(id)?.connect();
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

  onReady(connection: Connection, peerHello: HandshakeMessage): void {
    if (!(connection instanceof RelayedConnection)) {
      this.#index(connection);
      if (!this.#isInside && isAtAdvertisedAddress(connection, peerHello.address)) {
        this.#isInside = true;
        this.#byExpectedNode.clear();
      }
    }
    for (const waiter of this.#waiters) this.#check(waiter);
  }

  onLost(connection: Connection): void {
    const { node } = connection;
    if (node !== undefined && this.#byNode.get(node) === connection) {
      this.#byNode.delete(node);
      // A load balancer may have connected another address to the same node.
      for (const other of this.#byAddress.values()) if (other.isReady) this.#index(other);
    }
    for (const waiter of this.#waiters) this.#check(waiter);
  }

  /** Drops idle connections whose address is neither a seed nor in the layout. Open ones remain. */
  onLayout(): void {
    const layout = this.#cache.layout!;
    const connected = [...this.#byNode.keys()].map((node) => layout.regionOf(node));
    const choices = [this.#delegate.limits.region ?? "", this.#region, ...connected];
    this.#region = choices.find((region) => layout.regions.includes(region)) ?? "";
    this.#byExpectedNode.clear();
    const advertised = new Set(this.#cache.layout?.nodes.map(({ address }) => address));
    for (const [address, connection] of this.#byAddress) {
      const isKnown = advertised.has(address) || this.#seeds.has(address);
      if (!isKnown && connection.retryAt !== undefined) this.#byAddress.delete(address);
    }
    for (const [node, { retryAt }] of this.#relayed) {
      const isMember = this.#cache.addressOf(node) !== undefined;
      if (!isMember && retryAt !== undefined) this.#relayed.delete(node);
    }
  }

  *values(): IterableIterator<Connection> {
    yield* this.#byAddress.values();
    yield* this.#relayed.values();
  }

  close(reason: string): void {
    this.#isClosed = true;
    for (const waiter of this.#waiters) waiter.settle(undefined);
    for (const connection of this.values()) connection.end(reason);
  }

  #index(connection: Connection): void {
    const node = connection.node!;
    if (this.#byNode.get(node)?.isReady !== true) this.#byNode.set(node, connection);
  }

  #readyTo(node: NodeId | undefined): Connection | undefined {
    if (node === undefined) return this.anyReady();
    return mostResponsive([this.#byNode.get(node), this.#relayed.get(node)]);
  }

  /**
   * Returns the connection to a node's advertised address, ready or not, at which another node may
   * respond. Outside the cluster, a loopback address is never dialed: it belongs to this machine,
   * where an unrelated cluster with the same default name may be running.
   */
  #directTo(node: NodeId): Connection | undefined {
    const connection = this.#byNode.get(node) ?? this.#byExpectedNode.get(node);
    if (connection !== undefined) return connection ?? undefined;
    const address = parseAddress(this.#cache.addressOf(node) ?? "");
    if ("problem" in address) {
      this.#delegate.onAddressUnknown();
      return undefined;
    }
    const isForeign = !this.#isInside && isLoopback(address.host);
    const isSkipped = isForeign && !this.#seeds.has(formatAddress(address));
    const expected = isSkipped ? undefined : this.#connectionAt(address);
    this.#byExpectedNode.set(node, expected ?? null);
    return expected;
  }

  /** Settles a waiter if it can, and starts its relay if the direct dial is slow or has failed. */
  #check(waiter: Waiter): void {
    const { node, stage, settle } = waiter;
    const ready = this.#readyTo(node);
    if (ready !== undefined) return settle(ready);
    if (node === undefined || this.#delegate.openSocket !== undefined) {
      if (![...this.values()].some(({ isDialing }) => isDialing)) settle(undefined);
      return;
    }
    if (this.#cache.addressOf(node) === undefined) return settle(undefined);
    const { isDialing = false, isSilent = false } = this.#directTo(node) ?? {};
    if (isDialing && !isSilent && stage === "new") return;
    const relayed = (waiter.relayed ??= this.#dialRelayed(node));
    if (relayed.isDialing) return;
    const isDown = !this.#isInside && stage === "overdue" && relayed.rejectionCode === UNREACHABLE;
    if (!isDialing || isDown) settle(undefined);
  }

  #dialRelayed(node: NodeId): Connection {
    const connection =
      this.#relayed.get(node) ?? new RelayedConnection(node, () => this.#relays(), this.#delegate);
    this.#relayed.set(node, connection);
    connection.connect();
    return connection;
  }

  /** Uses the IP addresses of open connections, because other slow lookups can delay a name. */
  #relays(): readonly Address[] {
    const serving = [...this.#byNode.values()].filter((each) => each.isServing && !each.isSilent);
    const reached = serving.map(({ address: { host, port }, remoteHost }) => {
      return { host: remoteHost ?? host, port };
    });
    return [...reached, ...this.#seeds.values()];
  }

  #isAvoided(
    request: ClientRequest,
    connection: Connection,
    owners: readonly NodeId[],
    now: number,
  ): boolean {
    const { latencyTracker } = connection;
    // Another replica would only forward a request that needs the coordinator to the slow one.
    if (!latencyTracker.isSuspect(now) || runsOnCoordinator(this.#cache.layout!, request)) {
      return false;
    }
    let otherMs = Infinity;
    for (const node of owners) {
      const other = this.#byNode.get(node);
      if (other === connection || other?.isServing !== true) continue;
      if (other.avoidedSince !== undefined) continue;
      if (other.isIsolated || other.latencyTracker.isSlow) continue;
      otherMs = Math.min(otherMs, other.latencyTracker.expectedMs(now));
    }
    return latencyTracker.isAvoided(now, otherMs);
  }

  #connectionAt(address: Address): Connection {
    const name = formatAddress(address);
    let connection = this.#byAddress.get(name);
    if (connection === undefined) {
      const { openSocket } = this.#delegate;
      connection = openSocket
        ? new LocalConnection(openSocket, this.#delegate)
        : new Connection(address, this.#delegate);
      this.#byAddress.set(name, connection);
    }
    return connection;
  }
}

function mostResponsive(connections: readonly (Connection | undefined)[]): Connection | undefined {
  const ready = connections.filter((each) => each?.isReady);
  return ready.find((each) => !each!.isSilent) ?? ready[0];
}

/**
 * The gets of a group take turns among its replicas, because one leader would bound their rate. A
 * get that returns a version goes to the leader, which also has the writes that are in flight.
 */
function isSpread(layout: Layout, request: ClientRequest): boolean {
  const { key, ignoresContext } = request;
  if (!ignoresContext || !suitsFollower(layout, request)) return false;
  const { catalogue, partitioner } = layout;
  return catalogue.rulesOf(key).isLinearizable && partitioner.groupPartitionOf(key) !== undefined;
}

/** A client does not know the default R of the nodes, and assumes that it is above one. */
function runsOnCoordinator(layout: Layout, request: ClientRequest): boolean {
  if (isSpread(layout, request)) return false;
  const { catalogue } = layout;
  const r = request.r === "default" ? catalogue.of(request.key)?.r : request.r;
  const readNeeded = r === 1 || r === "one" || r === "local-one" ? 1 : 2;
  return needsCoordinator(layout, request, catalogue.rulesOf(request.key), readNeeded);
}

function isAtAdvertisedAddress({ address, remoteHost = "" }: Connection, text: string): boolean {
  const advertised = parseAddress(text);
  if ("problem" in advertised || advertised.port !== address.port) return false;
  if (advertised.host === address.host || advertised.host === remoteHost) return true;
  return isLoopback(advertised.host) && isLoopback(remoteHost);
}
