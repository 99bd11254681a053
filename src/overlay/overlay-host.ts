/**
 * The runtime of one overlay process. It supplies the `core/kademlia` state machine with a clock,
 * connections and a disk, and serves client requests.
 *
 *     submit ──▶ OverlayOperation ──▶ Overlay ──▶ OverlayTransport ──▶ other nodes
 *     settle ◀── end of tick ◀───────────────────────────────────────────┘
 *
 * An exception from the state machine or a disk failure leaves the node in an unknown state. The
 * host then stops and reports the error (fail stop).
 */
import { createHash, randomBytes } from "node:crypto";
import type { RequestBackend } from "../client/request/backend.ts";
import { IdTable } from "../core/base/id-table.ts";
import type { Instant } from "../core/base/instant.ts";
import { Random } from "../core/base/random.ts";
import { parseSipKey } from "../core/base/siphash.ts";
import { utf8Encode } from "../core/base/utf8.ts";
import type { KademliaEvent } from "../core/kademlia/events.ts";
import {
  type Contact,
  type KademliaMessage,
  isReply,
  type RpcType,
} from "../core/kademlia/messages.ts";
import { isStale } from "../core/kademlia/k-bucket.ts";
import type { OverlayConfig } from "../core/kademlia/overlay-config.ts";
import { overlayIdOfKey, overlayIdOfNode } from "../core/kademlia/overlay-id.ts";
import type { OverlayOutcome } from "../core/kademlia/overlay-outcomes.ts";
import { Overlay } from "../core/kademlia/overlay.ts";
import {
  type OwnerAnnouncement,
  overlayIdOfPartition,
} from "../core/kademlia/owner-announcement.ts";
import type { OverlayDestination, OverlayEffects } from "../core/kademlia/env.ts";
import { EpochLease } from "../core/model/causality/epoch-lease.ts";
import type { Key } from "../core/model/ring/key.ts";
import type { NodeId } from "../core/model/ring/node-id.ts";
import type { DiskSpace } from "../core/node/status.ts";
import { forwardResponse } from "../core/protocol/messages.ts";
import { type Outcome, failed } from "../core/protocol/outcomes.ts";
import {
  type ClientRequest,
  isReadOnly,
  type OperationKind,
  withEnvelope,
} from "../core/protocol/requests.ts";
import type { EngineKind, SyncKind } from "../core/storage/engine.ts";
import { encodeStatusResponse } from "../core/wire/admin.ts";
import { FRAME_KIND } from "../core/wire/frame.ts";
import { type HandshakeMessage, clientHandshake } from "../core/wire/handshake.ts";
import { decodeMessage, encodeMessage } from "../core/wire/message-codec.ts";
import { parseAddress } from "../net/tcp/address.ts";
import { DeadlineTimer } from "../net/tcp/deadline-timer.ts";
import { CallbackQueue } from "../net/tcp/callback-queue.ts";
import { Drain } from "../net/tcp/drain.ts";
import type { SocketEnv } from "../net/tcp/frame-socket.ts";
import type { TickTask } from "../net/tcp/tick.ts";
import { measureDiskSpace } from "../server/disk/disk-space.ts";
import type { OverlayStorage } from "../server/disk/overlay-storage.ts";
import { randomActorId } from "../server/disk/random-actor.ts";
import { engineKindOf } from "../server/disk/storage-settings.ts";
import type { TransportEvent } from "../server/runtime/events.ts";
import { DiskFailureError } from "../server/runtime/host.ts";
import type { NodeListener } from "../server/transport/listener.ts";
import { VERSION } from "../server/version.ts";
import type { OverlayConnection } from "./overlay-connection.ts";
import { type OverlayTransportDelegate, OverlayTransport } from "./overlay-transport.ts";
import { type OverlayOperationEnv, OverlayOperation } from "./overlay-operation.ts";
import { clusterIdOf } from "./overlay-settings.ts";

/** The status of an overlay node. Later releases may add fields but do not remove any. */
export interface OverlayStatus {
  /** The overlay's name. */
  readonly name: string;
  /** The node id. */
  readonly id: string;
  /** The advertised address. Empty for a client-only process. */
  readonly address: string;
  /** The Gramme version. */
  readonly version: string;
  /** The process id. */
  readonly pid: number;
  /** The number of nodes in the routing table. */
  readonly contacts: number;
  /** The number of records stored on this node, including tombstones. */
  readonly records: number;
  /** The total size of the records. */
  readonly bytes: number;
  /** The number of requests in progress. */
  readonly openRequests: number;
  /** Time since the node started. */
  readonly uptimeMs: number;
  /** The reasons the node is not ready for clients. Empty when it is ready. */
  readonly notReady: readonly string[];
  /** Requests sent to other nodes since the start, by type. */
  readonly rpcsSent: Readonly<Record<RpcType, number>>;
  /** Requests received from other processes since the start, by type. */
  readonly rpcsReceived: Readonly<Record<RpcType, number>>;
  /** Null if the records are only in memory. */
  readonly storage: {
    readonly dir: string;
    readonly engine: EngineKind;
    readonly sync: SyncKind;
    /** The problems found in the data directory at startup. Empty if none. */
    readonly findings: string;
    readonly disk: DiskSpace | null;
  } | null;
}

/** A client request has ended. */
interface OverlayRequestEvent {
  readonly kind: "request-completed";
  readonly operation: OperationKind;
  /** The kind of a successful outcome, or the code of a failure. */
  readonly outcome: string;
  readonly elapsedMs: number;
}

/** An event from the Kademlia protocol, a request or a connection. */
export type OverlayEvent = KademliaEvent | OverlayRequestEvent | TransportEvent;

export interface OverlayHostDeps {
  /** The overlay's name. */
  readonly name: string;
  readonly node: NodeId;
  /** The advertised address. Empty for a client-only process. */
  readonly address: string;
  readonly seeds: readonly string[];
  readonly config: OverlayConfig;
  readonly socketEnv: SocketEnv;
  readonly listener: NodeListener | undefined;
  readonly onEvent: ((event: OverlayEvent) => void) | undefined;
  /** The host closes it when it stops. */
  readonly storage: OverlayStorage | undefined;
  /** Receives the exception or the DiskFailureError that stopped the host. */
  readonly onFatal: (error: unknown) => void;
}

type OutcomeCallback = (outcome: Outcome) => void;

type OverlayCall = (overlay: Overlay, now: Instant, requestId: number) => void;

/** A request in progress. Either `onOutcome` or `onAbort` ends it, unless it is canceled. */
interface PendingRequest {
  readonly timer?: NodeJS.Timeout | undefined;
  onOutcome(outcome: OverlayOutcome): void;
  onAbort(reason: string): void;
}

/** How long shutdown waits for pending requests, and then again for sending its records. */
const DRAIN_MS = 5_000;
const CLOSED = "this process is leaving the Kademlia overlay";

export class OverlayHost
  implements RequestBackend, OverlayEffects, OverlayTransportDelegate, TickTask
{
  readonly isOverlay = true;
  readonly #deps: OverlayHostDeps;
  readonly #overlay: Overlay;
  readonly #connections: OverlayTransport;
  readonly #env: OverlayOperationEnv;
  readonly #timer: DeadlineTimer = new DeadlineTimer(() =>
    this.#run((now) => this.#overlay.advance(now)),
  );
  readonly #pending: IdTable<PendingRequest> = new IdTable();
  readonly #callbacks: CallbackQueue<Outcome> = new CallbackQueue();
  readonly #drain: Drain = new Drain();
  readonly #startedAt: number = performance.now();
  /** Increases with every boot, as the handshake requires. */
  readonly #generation: number = Date.now();
  /** The connection of each request, by its `sender` object. A reply may wait for the disk. */
  readonly #replyConnections: WeakMap<OverlayDestination, OverlayConnection> = new WeakMap();
  readonly #rpcsSent: Record<RpcType, number> = createRpcCounts();
  readonly #rpcsReceived: Record<RpcType, number> = createRpcCounts();
  /** True until a node with seeds has its first contact. */
  #isJoining: boolean;
  #stopping: Promise<void> | undefined = undefined;
  #closing: Promise<void> | undefined = undefined;
  #isStopped = false;
  #onFirstContact: () => void = () => {};

  /** Throws a DirectoryError if the stored records cannot be loaded. */
  constructor(deps: OverlayHostDeps) {
    const { name, node, address, seeds, config, socketEnv, storage } = deps;
    this.#deps = deps;
    // A node that is its own seed may be the first, and must not wait for the others.
    this.#isJoining = seeds.length > 0 && !seeds.includes(address);
    // The key derives from the overlay name, so it detects mistakes but does not prevent forgery.
    const secret = createHash("sha256").update(`gramme overlay ${name}`).digest();
    const { replicas } = config;
    this.#env = { node, replicas, secret: parseSipKey(new Uint8Array(secret.subarray(0, 16))) };
    this.#overlay = new Overlay({
      ...deps,
      random: new Random(randomBytes(32).toString("hex")),
      identity: randomActorId(),
      epochs: EpochLease.forProcess(),
      effects: this,
      disk: storage,
      storedAddresses: storage?.addresses,
    });
    const records = storage?.start({
      completed: (token, result) => this.#run((at) => this.#overlay.completed(at, token, result)),
      failed: (problem) => this.#fail(new DiskFailureError(problem)),
    });
    const now = performance.now();
    for (const record of records ?? []) this.#overlay.records.restore(now, record);
    this.#connections = new OverlayTransport(this, socketEnv, deps.listener);
    socketEnv.tick.first = this;
  }

  /** Resolves at the first contact or after the timeout, or at once if it has no node to query. */
  start(contactTimeoutMs: number): Promise<void> {
    this.#run((now) => this.#overlay.start(now));
    const { seeds, storage } = this.#deps;
    if (seeds.length === 0 && !storage?.addresses.length) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, contactTimeoutMs);
      this.#onFirstContact = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  get config(): OverlayConfig {
    return this.#deps.config;
  }

  /** This node, as the other nodes know it. */
  get contact(): Pick<Contact, "node" | "address"> {
    const { node, address } = this.#deps;
    return { node, address };
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** The reasons the node is not ready. Losing its contacts later does not make it unready. */
  get reasons(): readonly string[] {
    if (this.#isStopped) return ["the node has stopped"];
    if (this.#closing !== undefined) return ["the node is shutting down"];
    return this.#isJoining ? [`no seed has responded yet: ${this.#deps.seeds.join(" ")}`] : [];
  }

  status(): OverlayStatus {
    const { name, node, address, storage } = this.#deps;
    const { table, records } = this.#overlay;
    return {
      name,
      id: node,
      address,
      version: VERSION,
      pid: process.pid,
      contacts: [...table.entries()].length,
      records: records.size,
      bytes: records.bytes,
      openRequests: this.#pending.size,
      uptimeMs: Math.round(performance.now() - this.#startedAt),
      notReady: this.reasons,
      rpcsSent: { ...this.#rpcsSent },
      rpcsReceived: { ...this.#rpcsReceived },
      storage: storage === undefined ? null : storageStatus(storage),
    };
  }

  /** Returns the routing table. A stale contact has not responded to its last requests. */
  contacts(): readonly (Contact & { readonly isStale: boolean })[] {
    const entries = this.#overlay.table.entries();
    return Array.from(entries, (entry) => ({ ...entry.contact, isStale: isStale(entry) }));
  }

  /** Returns the ids of the closest contacts to a key, using only the local routing table. */
  closestTo(key: Key): readonly string[] {
    return this.contactsNear(key).map(({ node }) => node);
  }

  /** Like `closestTo`, but includes the addresses. */
  contactsNear(key: Key): readonly Contact[] {
    return this.#overlay.table.closest(overlayIdOfKey(key), this.#deps.config.replicas);
  }

  // Client requests

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    const id = this.#pending.nextId();
    const { timeoutMs } = request;
    const envelope = { id, timeoutMs, wallMs: Date.now(), forwarded: false };
    const operation = OverlayOperation.of(this.#env, withEnvelope(request, envelope));
    const startedAt = performance.now();
    const finish = (outcome: Outcome): void => {
      this.emit({
        kind: "request-completed",
        operation: request.operation,
        outcome: outcome.kind === "failed" ? outcome.code : outcome.kind,
        elapsedMs: performance.now() - startedAt,
      });
      this.#callbacks.push(id, settle, outcome);
      this.#deps.socketEnv.tick.schedule();
    };
    if (this.#closing !== undefined || this.#isStopped) {
      finish(failed("QUORUM_NOT_MET", CLOSED, { needed: 1, got: 0 }));
    } else if ("kind" in operation) {
      finish(operation);
    } else {
      const timer = timeoutMs > 0 ? setTimeout(() => this.#expire(id), timeoutMs) : undefined;
      this.#call(id, (overlay, now) => operation.start(now, overlay, id), {
        timer,
        onOutcome: (outcome) => finish(operation.outcomeOf(outcome)),
        onAbort: (reason) => finish(abortedOutcome(request, reason)),
      });
    }
    return id;
  }

  cancel(id: number): void {
    this.#removePending(id);
    this.#callbacks.cancel(id);
  }

  /** Returns the announced owners of a cluster's partition, or undefined if none are found. */
  ownersOf(clusterId: string, partition: number): Promise<OwnerAnnouncement | undefined> {
    const keyId = overlayIdOfPartition(clusterId, partition);
    return this.#execute((overlay, now, requestId) =>
      overlay.ownersOf(now, requestId, keyId, Date.now()),
    ).then((outcome) => (outcome?.kind === "owners" ? outcome.announcement : undefined));
  }

  /** Resolves to true if this announcement was stored or a newer one exists. */
  announce(
    clusterId: string,
    partition: number,
    announcement: OwnerAnnouncement,
  ): Promise<boolean> {
    const keyId = overlayIdOfPartition(clusterId, partition);
    return this.#execute((overlay, now, requestId) =>
      overlay.announce(now, requestId, { keyId, announcement, wallMs: Date.now() }),
    ).then((outcome) => outcome?.kind === "stored" || outcome?.kind === "superseded");
  }

  /** Waits for pending requests, hands the local records to other nodes, and stops. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  // OverlayEffects

  send(to: OverlayDestination, message: KademliaMessage): void {
    const { body } = message;
    if (isReply(body)) return this.#replyConnections.get(to)!.send(undefined, message);
    if (body.kind !== "leave") this.#rpcsSent[body.kind]++;
    this.#connections.send(to, message);
  }

  reply(id: number, outcome: OverlayOutcome): void {
    this.#removePending(id)?.onOutcome(outcome);
  }

  emit(event: OverlayEvent): void {
    if (event.kind === "contact-added") this.#onContactAdded();
    this.#deps.onEvent?.(event);
  }

  // OverlayTransportDelegate

  localHandshake(): HandshakeMessage {
    const { name, node, address } = this.#deps;
    const handshake = clientHandshake(clusterIdOf(name));
    if (address === "") return handshake;
    return { ...handshake, role: "node", nodeId: node, generation: this.#generation, address };
  }

  onMessage(from: NodeId, message: KademliaMessage, connection: OverlayConnection): void {
    const { sender, body } = message;
    if (!isReply(body) && body.kind !== "leave") {
      this.#rpcsReceived[body.kind]++;
      this.#replyConnections.set(sender, connection);
    }
    this.#run((now) => this.#overlay.receive(now, from, message));
  }

  onUnreachable(address: string): void {
    this.#run((now) => this.#overlay.onUnreachable(now, address));
  }

  onClientFrame({ frames, isFull }: OverlayConnection, kind: number, bytes: Uint8Array): boolean {
    if (isFull) return false;
    if (kind === FRAME_KIND.statusRequest) {
      encodeStatusResponse(frames.writer, utf8Encode(JSON.stringify(this.status())));
      return bytes.length === 0;
    }
    const message = decodeMessage(kind, bytes, 0, bytes.length);
    if (message?.kind !== "forward-request") return false;
    const { request } = message;
    this.submit(request, (outcome) => {
      if (frames.isOpen) encodeMessage(frames.writer, forwardResponse(request.id, outcome));
    });
    return true;
  }

  onTickEnd(): void {
    if (!this.#isStopped) this.#deps.storage?.flush();
    if (!this.#isStopped) this.#timer.schedule(this.#overlay.nextDeadline);
    this.#callbacks.run();
    if (!this.#callbacks.isEmpty) this.#deps.socketEnv.tick.schedule();
  }

  #run(input: (now: Instant) => void): void {
    if (this.#isStopped) return;
    try {
      input(performance.now());
    } catch (error) {
      this.#fail(error);
    }
    this.#deps.socketEnv.tick.schedule();
  }

  #fail(error: unknown): void {
    void this.#stop();
    this.#deps.onFatal(error);
  }

  /** Stores the neighbors' addresses, so that a restarted node finds the overlay without seeds. */
  #onContactAdded(): void {
    const { node, config, storage } = this.#deps;
    this.#isJoining = false;
    this.#onFirstContact();
    storage?.storeNeighbors(
      this.#overlay.table
        .closest(overlayIdOfNode(node), config.bucketSize)
        .map(({ address }) => address)
        .filter((address) => !("problem" in parseAddress(address))),
    );
  }

  #call(id: number, call: OverlayCall, pending: PendingRequest): void {
    this.#pending.set(id, pending);
    this.#run((now) => call(this.#overlay, now, id));
  }

  /** Resolves to undefined if the host stops first. */
  #execute(call: OverlayCall): Promise<OverlayOutcome | undefined> {
    if (this.#closing !== undefined || this.#isStopped) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const onAbort = (): void => resolve(undefined);
      this.#call(this.#pending.nextId(), call, { onOutcome: resolve, onAbort });
    });
  }

  #removePending(id: number): PendingRequest | undefined {
    const pending = this.#pending.take(id);
    clearTimeout(pending?.timer);
    if (this.#pending.size === 0) this.#drain.finish();
    return pending;
  }

  #expire(id: number): void {
    this.#removePending(id)?.onAbort("the request timed out");
  }

  async #close(): Promise<void> {
    if (this.#pending.size > 0) await this.#drain.wait(DRAIN_MS);
    this.#run((now) => this.#overlay.leave(now));
    await this.#connections.flush(DRAIN_MS);
    await this.#stop();
  }

  #stop(): Promise<void> {
    this.#isStopped = true;
    this.#stopping ??= this.#release();
    return this.#stopping;
  }

  async #release(): Promise<void> {
    this.#timer.stop();
    for (const id of this.#pending.ids()) this.#removePending(id)?.onAbort(CLOSED);
    await this.#connections.close();
    await this.#deps.storage?.close();
  }
}

function createRpcCounts(): Record<RpcType, number> {
  return { ping: 0, "find-node": 0, "find-value": 0, store: 0 };
}

function storageStatus({ settings, findings }: OverlayStorage): OverlayStatus["storage"] {
  const { dir, engine, sync } = settings;
  return { dir, engine: engineKindOf(engine), sync, findings, disk: measureDiskSpace(dir) ?? null };
}

function abortedOutcome({ operation }: ClientRequest, reason: string): Outcome {
  return isReadOnly(operation)
    ? failed("QUORUM_NOT_MET", reason, { needed: 1, got: 0 })
    : failed("OUTCOME_UNKNOWN", reason);
}
