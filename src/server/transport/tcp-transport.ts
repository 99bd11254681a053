/**
 * Manages all connections of a node: one to each other member, and those from native clients.
 *
 *     n1 ──dials──▶ n2          the smaller id dials the larger
 *      └───dials──▶ n3 ◀──dials── n2
 *     clients ─────▶ any
 *
 * The transport only carries messages. The layout determines the members; their addresses come from
 * the membership protocol and from seed discovery. A member is redialed for as long as it is in the
 * layout, and its name is resolved again each time because addresses change.
 *
 * Cached DNS records can be stale, so the transport also probes the IP address from which a member
 * has called, and those at which its peers are connected to the member.
 */
import type { FairLimit } from "../../net/auth/fair-limit.ts";
import type { LookupFunction } from "node:net";
import { layoutResponse } from "../../core/cluster/rebalance/messages.ts";
import { joinsAgain } from "../../core/cluster/startup/join.ts";
import type { Catalogue } from "../../core/model/buckets/catalogue.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { isOtherNode, type NodeId, nodeName, processIndexOf } from "../../core/model/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import type { PeerStatus } from "../../core/node/reports/status.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { BulkRequest } from "../../core/wire/bulk-codec.ts";
import { FORMAT_MAX } from "../../core/wire/format-version.ts";
import { type HandshakeMessage, PROTOCOL_MAX, PROTOCOL_MIN } from "../../core/wire/handshake.ts";
import {
  type ConnectionRejection,
  REJECTION_MESSAGE_BYTES_MAX,
} from "../../core/wire/rejection.ts";
import { type MemberEndpoint, UNREACHABLE } from "../../core/wire/routing-codec.ts";
import {
  type Address,
  formatAddress,
  parseAddress,
  type StoredEndpoint,
} from "../../net/tcp/address.ts";
import type { SocketEnv, FrameSocket } from "../../net/tcp/frame-socket.ts";
import { DISCARD_HANDLER } from "../../net/tcp/handshake.ts";
import type { DialTarget } from "../../net/tcp/security.ts";
import { createAdminHandlers } from "../admin/admin-handlers.ts";
import { BULK_SENDER_ID, type BulkRequester, BulkDataService } from "../admin/bulk-data-service.ts";
import type { PubSubBuffer } from "../admin/pubsub-buffer.ts";
import type { ServerLimits } from "../config/server-limits.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { Host } from "../runtime/host.ts";
import type { Transport } from "../runtime/host-deps.ts";
import type { Requester } from "../runtime/host-requests.ts";
import { TrafficStats } from "../runtime/traffic-stats.ts";
import {
  ClientConnection,
  createClientLimit,
  createRelayLimit,
  type ClientConnectionDelegate,
} from "./client-connection.ts";
import type { NodeListener, ListenerDelegate } from "./listener.ts";
import { createLookup, type NameResolver } from "./dns-resolver.ts";
import { LAYOUT_QUERY } from "./one-shot-request.ts";
import { endpointOf, Peer, type PeerDelegate } from "./peer.ts";
import { findNode, pollMembers, type PollOptions, queryNode } from "./poll-members.ts";
import { SeedDiscovery, type SeedDiscoveryDelegate } from "./seed-discovery.ts";
import type { BufferBudget } from "../runtime/buffer-budget.ts";
import type { AdminHandlers } from "../../net/admin-methods.ts";

export interface TcpTransportDeps {
  readonly host: Host;
  readonly socketEnv: SocketEnv;
  readonly limits: ServerLimits;
  /** Must already be listening, so that the port is known. */
  readonly listener: NodeListener;
  /** Maximum size of a frame from a client. */
  readonly requestBytesMax: number;
  /** The timeout for requests that do not set their own. */
  /** The address at which other nodes and clients reach this node. */
  readonly advertise: Address;
  readonly resolver: NameResolver;
  /** Whether a seed is still in use. The stored address of a removed member is not. */
  readonly isSeed: (address: string) => boolean;
  /** Further places to fetch the layout from, because the addresses of peers may be outdated. */
  readonly seeds: readonly string[];
  /** Returns the node's status as JSON. */
  readonly status: (peers: readonly PeerStatus[], isAdmin: boolean) => string;
}

const CHECKS_PER_TIMEOUT = 3;
const LAYOUT_POLL_INTERVAL_MS = 1_000;
const NOT_MEMBER = "NOT_MEMBER";

export class TcpTransport
  implements
    Transport,
    PeerDelegate,
    ListenerDelegate,
    SeedDiscoveryDelegate,
    ClientConnectionDelegate
{
  readonly id: NodeId;
  readonly limits: ServerLimits;
  readonly socketEnv: SocketEnv;
  readonly resolver: NameResolver;
  readonly lookup: LookupFunction;
  /** Resolves the names of members for additional connections, even while DNS is stale. */
  readonly memberResolver: NameResolver = {
    addresses: (name) => this.#resolveMember(name),
    targets: (service) => this.resolver.targets(service),
  };
  readonly memberLookup: LookupFunction = createLookup(this.memberResolver);
  readonly traffic: TrafficStats = new TrafficStats();
  readonly admin: AdminHandlers;
  readonly #deps: TcpTransportDeps;
  readonly #host: Host;
  readonly #bulkData: BulkDataService;
  readonly #peers: Map<NodeId, Peer> = new Map();
  readonly #clients: FairLimit<ClientConnection>;
  readonly #relays: FairLimit<ClientConnection>;
  readonly #discovery: SeedDiscovery = new SeedDiscovery(this);
  /** Caches the layout sent to clients. It is cleared when the layout or an address changes. */
  #layoutWithAddresses: Layout | undefined = undefined;
  /** The bucket settings that connected clients have received. */
  #catalogue: Catalogue;
  #livenessTimer: NodeJS.Timeout | undefined = undefined;
  #checkedAt = 0;
  /** Set while a layout poll is running. */
  #layoutPoll: AbortController | undefined = undefined;
  #nextLayoutPollAt = 0;
  readonly #closing: AbortController = new AbortController();
  #stopped: Promise<void> | undefined = undefined;

  constructor(deps: TcpTransportDeps) {
    this.#deps = deps;
    this.id = deps.host.id;
    this.limits = deps.limits;
    this.#clients = createClientLimit(this.limits);
    this.#relays = createRelayLimit(this.limits);
    this.socketEnv = deps.socketEnv;
    this.resolver = deps.resolver;
    this.lookup = createLookup(deps.resolver);
    this.#host = deps.host;
    this.#bulkData = new BulkDataService(deps.host);
    this.admin = createAdminHandlers(deps.host);
    this.#catalogue = deps.host.layout().catalogue;
  }

  /** Starts accepting connections and dials the members. Startup has found nodes at `endpoints`. */
  start(endpoints: readonly string[], stored: readonly StoredEndpoint[]): void {
    this.#deps.listener.serve(this);
    this.#host.onEvent(({ kind }) => {
      if (kind !== "layout-known") return;
      this.#layoutWithAddresses = undefined;
      for (const client of this.#clients) client.sendLayout();
    });
    this.updateLayout(this.#host.layout());
    for (const endpoint of endpoints) this.#discovery.guess(endpoint);
    void pollMembers(stored, this.#pollOptions(this.#closing.signal), (endpoint) => {
      this.#discovery.guess(formatAddress(endpoint));
      return Promise.resolve(undefined);
    });
    const intervalMs = this.limits.peerTimeoutMs / CHECKS_PER_TIMEOUT;
    this.#checkedAt = performance.now();
    this.#livenessTimer = setInterval(() => this.#checkLiveness(intervalMs), intervalMs);
  }

  get requestTimeoutMs(): number {
    return this.#host.requestTimeoutMs;
  }

  get buffers(): BufferBudget {
    return this.#host.memory.buffers;
  }

  get clientCount(): number {
    return this.#clients.size;
  }

  get pubSubBuffer(): PubSubBuffer {
    return this.#bulkData.pubSubBuffer;
  }

  // Transport

  get clusterTime(): number {
    return this.#host.subsystems.journals.clusterTime;
  }

  send(to: NodeId, message: Message, isLowPriority?: boolean): void {
    if (to === BULK_SENDER_ID) this.#bulkData.onReply(message);
    else this.#peers.get(to)?.send(message, isLowPriority);
  }

  /** The smaller id dials. The larger one only probes, which gives the other node its address. */
  contact(address: string, member: NodeId | undefined): void {
    if (member !== undefined) {
      const peer = this.#peer(member);
      if (peer.address !== address) this.#layoutWithAddresses = undefined;
      peer.updateAddress(address);
      if (this.id < member || peer.state === "connected") return;
    } else if (!this.#deps.isSeed(address)) return;
    this.#discovery.discover(address, member);
  }

  updateLayout(layout: Layout): void {
    this.#layoutWithAddresses = undefined;
    this.emit({ kind: "members-updated", layout });
    if (layout.node(this.id) === undefined) {
      const { clusterId, epoch } = layout;
      // Push the layout, because an idle client may not know any of the remaining members.
      for (const client of this.#clients) client.sendLayout();
      return this.emit({
        kind: "removed",
        clusterId,
        epoch,
        joinsAgain: joinsAgain(layout, this.id),
      });
    }
    // Bucket settings change no partition's epoch, so receipts do not reveal them to a client.
    if (!layout.catalogue.equals(this.#catalogue)) {
      for (const client of this.#clients) client.sendLayout();
    }
    this.#catalogue = layout.catalogue;
    for (const { id, address } of layout.nodes) {
      if (id !== this.id) this.#peer(id).addAsMember(address);
    }
    for (const peer of this.#peers.values()) {
      if (layout.node(peer.id) !== undefined) continue;
      // This is the last chance to inform the peer of its removal.
      peer.send(layoutResponse(layout));
      peer.removeAsMember();
    }
  }

  announceFormat(version: number): void {
    for (const peer of this.#peers.values()) peer.sendFormatVersion(version);
  }

  formatMaxOf(peer: NodeId): number | undefined {
    return this.#peers.get(peer)?.formatMax;
  }

  stopAccepting(): void {
    this.#stopped ??= this.#deps.listener.stop();
  }

  async close(): Promise<void> {
    this.stopAccepting();
    this.#discovery.stop();
    this.#closing.abort();
    this.#layoutPoll?.abort();
    this.resolver.cancel?.();
    clearInterval(this.#livenessTimer);
    for (const peer of this.#peers.values()) peer.disconnect("the node is shutting down");
    for (const client of this.#clients) client.close("the node is shutting down");
    await this.#stopped;
  }

  abort(): void {
    this.stopAccepting();
    this.#discovery.stop();
    this.#closing.abort();
    this.#layoutPoll?.abort();
    this.resolver.cancel?.();
    clearInterval(this.#livenessTimer);
    for (const peer of this.#peers.values()) peer.abort("the node has stopped");
    for (const client of this.#clients) client.frames.destroy("the node has stopped");
  }

  // Delegate methods for peers, clients and the listener

  localHandshake(): HandshakeMessage {
    return nodeHandshake(this.#host, formatAddress(this.#deps.advertise));
  }

  validatePeer(remote: HandshakeMessage, tokenName?: string): ConnectionRejection | undefined {
    if (remote.nodeId === "") return this.#checkClientLimit(tokenName);
    const layout = this.#host.layout();
    // Accept an unknown node that has a newer layout, because that layout may include it. The only
    // node of a cluster decides every layout itself, in its first process, so none can be newer.
    const isAlone = layout.nodes.every(({ id }) => !isOtherNode(id, this.id));
    const isNewer = remote.layoutEpoch > layout.epoch;
    if (layout.node(remote.nodeId) === undefined && (!isNewer || isAlone)) {
      if (isAlone && processIndexOf(this.id) === 0) {
        void this.#stopIfMemberOf(remote.nodeId, remote.address);
      }
      const nodes = `the nodes of layout epoch ${layout.epoch} of ${this.id}`;
      const message = `${remote.nodeId} is not among ${nodes}`;
      return { code: NOT_MEMBER, message };
    }
    return this.#peers.get(remote.nodeId)?.validatePeer(remote);
  }

  onNode(frames: FrameSocket, remote: HandshakeMessage): void {
    const peer = this.#peer(remote.nodeId as NodeId);
    if (!peer.isMember) peer.address = remote.address;
    peer.onHandshakeComplete(frames, remote);
  }

  onProbe(frames: FrameSocket, remote: HandshakeMessage): void {
    const endpoint = endpointOf(remote.address, frames.remoteHost);
    frames.handler = DISCARD_HANDLER;
    frames.end("met");
    const peer = this.#peers.get(remote.nodeId as NodeId);
    const isMissing = peer?.isMember === true && !this.isConnectedWith(remote);
    this.#onPeerSeen(remote, endpoint);
    // A dial that reached the wrong member would replace its connection, so a probe goes first.
    if (isMissing && this.id < peer.id && endpoint !== undefined) {
      this.#discovery.guess(formatAddress(endpoint));
    }
  }

  onPeerFound(remote: HandshakeMessage, foundAt: Address): void {
    const endpoint = endpointOf(remote.address, foundAt.host);
    this.#onPeerSeen(remote, endpoint);
    if (endpoint !== undefined) this.#peers.get(remote.nodeId as NodeId)?.onFoundAt(foundAt);
    // A probe ends before any rejection arrives, and the node with the largest id only probes.
    if (remote.layoutEpoch > this.#host.layout().epoch) {
      void this.#pollLayout(({ removed }) => removed.includes(this.id));
    }
  }

  onPeerConnected(peer: Peer, remote: HandshakeMessage): void {
    this.#onPeerSeen(remote, endpointOf(remote.address, peer.endpoint?.host));
    const endpoints = [...this.#peers.values()].flatMap(({ id: member, endpoint, isMember }) => {
      const isListed = isMember && member !== peer.id && endpoint !== undefined;
      return isListed ? { member, endpoint: formatAddress(endpoint) } : [];
    });
    peer.sendEndpoints(endpoints);
  }

  onEndpoints(endpoints: readonly MemberEndpoint[]): void {
    for (const { member, endpoint } of endpoints) {
      const peer = this.#peers.get(member);
      if (peer?.isMember === true && peer.state !== "connected") this.#discovery.guess(endpoint);
    }
  }

  onFormatVersion(version: number): void {
    this.#host.raiseFormat(version);
  }

  /** Relays only to connected peers, because another process may be at an unverified address. */
  reserveRelay(client: ClientConnection, member: NodeId): DialTarget | ConnectionRejection {
    const peer = this.#peers.get(member);
    const address = parseAddress(peer?.state === "connected" ? peer.address : "");
    if ("problem" in address) {
      const problem = (peer?.problem ?? "it is not a member").replace(/[^ -~]/g, "?");
      const message = `${this.id} is not connected to ${member}: ${problem}`;
      return { code: UNREACHABLE, message: message.slice(0, REJECTION_MESSAGE_BYTES_MAX) };
    }
    if (!this.#relays.tryReserve(client.tokenName)) {
      const remedy = "close some, or raise limits.clientConnectionsMax";
      const limit = `its limit of ${this.#relays.size} relayed connections`;
      return { code: "BUSY", message: `${this.id} has reached ${limit}; ${remedy}` };
    }
    this.#relays.add(client.tokenName, client);
    return { ...address, lookup: this.memberLookup };
  }

  isConnectedWith({ nodeId, generation }: HandshakeMessage): boolean {
    const peer = nodeId === "" ? undefined : this.#peers.get(nodeId);
    return peer?.state === "connected" && peer.generation === generation;
  }

  gossipedBoot(id: NodeId): ReturnType<PeerDelegate["gossipedBoot"]> {
    return this.#host.subsystems.membership.view(id);
  }

  connectedAt(address: string): NodeId | undefined {
    for (const peer of this.#peers.values()) {
      if (peer.state === "connected" && peer.address === address) return peer.id;
    }
    return undefined;
  }

  onProbed(member: NodeId, problem: string): void {
    this.#peers.get(member)?.onProbed(problem);
  }

  onClient(frames: FrameSocket): void {
    frames.reader.limit = this.#deps.requestBytesMax;
    this.#clients.add(frames.access?.tokenName, new ClientConnection(frames, this));
  }

  onClientClosed(connection: ClientConnection, reason: string): void {
    this.#clients.delete(connection);
    this.#relays.delete(connection);
    this.#host.abandonRequests(connection);
    this.emit({ kind: "client-closed", remote: connection.frames.remote, reason });
  }

  receive(from: NodeId, message: Message): void {
    this.#host.receive(from, message);
  }

  emit(event: NodeEvent): void {
    this.#host.emit(event);
    const isRejected = event.kind === "connection-rejected" && event.by === "them";
    if (isRejected && event.code === NOT_MEMBER) void this.#pollLayout();
  }

  handleRequest(request: ClientRequest, requester: Requester, requestId: number): void {
    this.#host.handleRequest(request, requester, requestId);
  }

  handleBulkRequest(request: BulkRequest, requester: BulkRequester): void {
    this.#bulkData.handle(request, requester);
  }

  /** Returns the layout with the current addresses of the members, for clients to dial. */
  layout(): Layout {
    const addressOf = (id: NodeId): string =>
      id === this.id ? formatAddress(this.#deps.advertise) : (this.#peers.get(id)?.address ?? "");
    this.#layoutWithAddresses ??= this.#host.layout().withAddresses(addressOf);
    return this.#layoutWithAddresses;
  }

  get isLayoutProvisional(): boolean {
    return this.#host.node.layoutWaitReason !== undefined;
  }

  status(isAdmin: boolean): string {
    return this.#deps.status(this.peerStatuses(), isAdmin);
  }

  peerStatuses(): readonly PeerStatus[] {
    const statuses: PeerStatus[] = [];
    const removed = new Set(this.#host.layout().removed);
    for (const peer of this.#peers.values()) {
      // A removed node keeps its entry until the next liveness check. The restore check of another
      // node takes this list for the members of the layout.
      if (removed.has(peer.id)) continue;
      const { id, address, state, problem, protocol, lastSeenMs } = peer;
      const { droppedCount, expiredCount, outboundBytes, queuedBytes } = peer;
      const counts = { droppedCount, expiredCount, outboundBytes, queuedBytes };
      statuses.push({ id, address, state, problem, protocol, lastSeenMs, ...counts });
    }
    return statuses.sort((one, other) => (one.id < other.id ? -1 : 1));
  }

  #onPeerSeen(remote: HandshakeMessage, endpoint: Address | undefined): void {
    const { nodeId, generation, address } = remote;
    if (nodeId === "") return;
    this.#peers.get(nodeId)?.onBootSeen(remote);
    this.#host.onPeerAddress(nodeId, generation, address, endpoint && formatAddress(endpoint));
  }

  /**
   * An IP address that this node has dialed is certain. The source of an inbound connection may be
   * a proxy, and a DNS record may be stale, so both are verified, once per connection.
   */
  async #resolveMember(name: string): Promise<readonly string[]> {
    const peer = [...this.#peers.values()].find(({ address, state }) => {
      return state === "connected" && address.startsWith(`${name}:`);
    });
    const endpoint = peer?.endpoint;
    if (peer === undefined || endpoint === undefined) return this.resolver.addresses(name);
    if (this.id < peer.id) return [endpoint.host];
    const targets = [formatAddress(endpoint), peer.address];
    const options = this.#pollOptions(this.#closing.signal);
    const found = await (peer.verifiedEndpoint ??= findNode(targets, peer.address, options));
    if (found !== undefined) return [found.host];
    peer.verifiedEndpoint = undefined;
    return [];
  }

  #pollOptions(signal: AbortSignal): PollOptions {
    const { socketEnv, resolver, limits } = this;
    const { clusterId } = this.#host.layout();
    return { socketEnv, resolver, clusterId, timeoutMs: limits.handshakeTimeoutMs, signal };
  }

  #peer(id: NodeId): Peer {
    let peer = this.#peers.get(id);
    if (peer === undefined) {
      peer = new Peer(id, this);
      this.#peers.set(id, peer);
    }
    return peer;
  }

  #checkClientLimit(tokenName: string | undefined): ConnectionRejection | undefined {
    const { clientConnectionsMax } = this.limits;
    if (this.#clients.tryReserve(tokenName)) return undefined;
    return {
      code: "BUSY",
      message:
        `${this.id} has reached its limit of ${clientConnectionsMax} client connections; ` +
        "close some, or raise limits.clientConnectionsMax",
    };
  }

  /**
   * Fetches a newer layout as a client. The node may have been removed while it was away, and
   * members do not send layouts to non-members.
   */
  async #pollLayout(isWanted: (layout: Layout) => boolean = () => true): Promise<void> {
    if (this.#closing.signal.aborted || this.#layoutPoll !== undefined) return;
    if (performance.now() < this.#nextLayoutPollAt) return;
    const poll = new AbortController();
    this.#layoutPoll = poll;
    const { epoch } = this.#host.layout();
    const options = this.#pollOptions(poll.signal);
    const known = [...this.#peers.values()].map(({ address }) => address);
    const addresses = [...known, ...this.#deps.seeds];
    let newer: Layout | undefined;
    await pollMembers(addresses, options, async (endpoint) => {
      const result = await queryNode(LAYOUT_QUERY, endpoint, options);
      if ("problem" in result) return result.problem;
      if (result.response.epoch > epoch && isWanted(result.response)) {
        newer ??= result.response;
        poll.abort();
      }
      return undefined;
    });
    this.#layoutPoll = undefined;
    this.#nextLayoutPollAt = performance.now() + LAYOUT_POLL_INTERVAL_MS;
    if (newer !== undefined) this.#host.receive(this.id, layoutResponse(newer));
  }

  /**
   * The first node of a cluster that has grown starts a second cluster if it loses its data. The
   * clients of the first cluster would then write to it, and those writes would be lost. The
   * epochs of two clusters are unrelated, so the evidence is a member that this node has never had.
   */
  async #stopIfMemberOf(peer: NodeId, address: string): Promise<void> {
    const isKnown = (): boolean => {
      const layout = this.#host.layout();
      return layout.node(peer) !== undefined || layout.removed.includes(peer);
    };
    const endpoint = parseAddress(address);
    if ("problem" in endpoint || isKnown()) return;
    const result = await queryNode(LAYOUT_QUERY, endpoint, this.#pollOptions(this.#closing.signal));
    if ("problem" in result || this.#host.state !== "running") return;
    // The peer may have joined this node's cluster while the query was running.
    if (isKnown()) return;
    const { clusterId, nodes, change } = result.response;
    const own = formatAddress(this.#deps.advertise);
    if (!nodes.some((node) => node.id === this.id && node.address === own)) return;
    if (!nodes.some((node) => node.id === peer)) return;
    // A joining node can get the next layout from another process before this one has stored it.
    const isNext = change !== undefined && result.response.epoch === this.#host.layout().epoch + 1;
    if (isNext && this.#host.layout().nodes.length > 1) return;
    this.#host.failed(
      `${nodeName(this.id)} has started a cluster by itself, but it is a member of cluster ` +
        `${clusterId} at ${address} and has lost its data; move its data directory away, and ` +
        `start it with --join ${address}, or with --seeds ${address} if it has --kademlia`,
    );
  }

  #checkLiveness(intervalMs: number): void {
    const now = performance.now();
    const isStalled = now - this.#checkedAt > 2 * intervalMs;
    this.#checkedAt = now;
    for (const peer of this.#peers.values()) {
      peer.checkLiveness(now, isStalled);
      // A disconnected non-member is never redialed, so its entry can be deleted.
      if (!peer.isMember && peer.state === "down") this.#peers.delete(peer.id);
    }
  }
}

/**
 * Returns the handshake that a node sends to peers and clients. `address` is its advertised
 * address.
 */
export function nodeHandshake(host: Host, address: string): HandshakeMessage {
  const layout = host.layout();
  return {
    protocolMin: PROTOCOL_MIN,
    protocolMax: PROTOCOL_MAX,
    role: "node",
    clusterId: layout.clusterId,
    nodeId: host.id,
    generation: host.generation,
    layoutEpoch: layout.epoch,
    layoutFingerprint: layout.fingerprint(),
    address,
    gcEpoch: host.subsystems.tombstoneGc.gcEpoch,
    formatVersion: host.formatVersion,
    formatMax: FORMAT_MAX,
    clock: host.clockReading(),
  };
}
