/**
 * Discovers members by probing seeds and previously known addresses.
 *
 *     seed ─▶ DNS ─▶ 10.0.0.5:7400   found n2
 *                    10.0.0.6:7400   this node itself
 *                    10.0.0.7:7400   already connected: skipped
 *                    10.0.0.8:7400   rejected: WRONG_CLUSTER …
 *
 * All addresses of a name are probed, even after one succeeds, because they may lead to different
 * halves of a split cluster. The membership protocol decides when to probe again. This module only
 * limits the concurrency, and runs at most one probe per target.
 */
import { isIP } from "node:net";
import type { NodeId } from "../../core/model/node-id.ts";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import type { ConnectionRejection } from "../../core/wire/rejection.ts";
import { type Address, formatAddress, parseAddress } from "../../net/tcp/address.ts";
import { type DialDelegate, dialNode } from "../../net/tcp/dialer.ts";
import type { FrameSocket, SocketEnv } from "../../net/tcp/frame-socket.ts";
import { DISCARD_HANDLER, type HandshakeFailure } from "../../net/tcp/handshake.ts";
import { parseSeed } from "../config/seed.ts";
import type { NodeEvent } from "../runtime/events.ts";
import { resolveSeed, type NameResolver } from "./dns-resolver.ts";
import { emitHandshakeFailure, formatHandshakeFailure } from "./peer.ts";

/** The services that a probe needs from the local node. */
interface ProbeDelegate {
  readonly socketEnv: SocketEnv;
  readonly limits: { readonly handshakeTimeoutMs: number };
  localHandshake(): HandshakeMessage;
  /** Applies checks beyond those common to all handshakes. Returns undefined to accept. */
  validatePeer(remote: HandshakeMessage): ConnectionRejection | undefined;
}

/**
 * Identifies the node at an address with a connection that only exchanges handshakes.
 *
 *     local ── handshake (probe) ──▶ remote
 *           ◀────────── handshake ──
 *
 * Both sides learn the other's id and advertised address, and the smaller id then dials as usual.
 * A probe never becomes a peer connection, so it cannot race with one. It is subject to the same
 * checks as any other handshake.
 */
export class HandshakeProbe implements DialDelegate {
  /** The remote node's handshake, or the failure. */
  readonly result: Promise<HandshakeMessage | HandshakeFailure>;
  readonly #delegate: ProbeDelegate;
  readonly #frames: FrameSocket;
  #resolve: (result: HandshakeMessage | HandshakeFailure) => void = () => {};

  constructor(endpoint: Address, delegate: ProbeDelegate) {
    this.#delegate = delegate;
    this.result = new Promise((resolve) => {
      this.#resolve = resolve;
    });
    const { socketEnv, limits } = delegate;
    this.#frames = dialNode(socketEnv, endpoint, this, limits.handshakeTimeoutMs);
  }

  /** Closes the connection, which resolves `result` with a failure. */
  cancel(reason: string): void {
    this.#frames.destroy(reason);
  }

  localHandshake(): HandshakeMessage {
    return { ...this.#delegate.localHandshake(), role: "probe" };
  }

  validatePeer(remote: HandshakeMessage): ConnectionRejection | undefined {
    return this.#delegate.validatePeer(remote);
  }

  onHandshakeComplete(frames: FrameSocket, remote: HandshakeMessage): void {
    frames.handler = DISCARD_HANDLER;
    frames.end("met");
    this.#resolve(remote);
  }

  onFailed(_frames: FrameSocket, failure: HandshakeFailure): void {
    this.#resolve(failure);
  }
}

export interface SeedDiscoveryDelegate extends ProbeDelegate {
  readonly id: NodeId;
  readonly resolver: NameResolver;
  /** Returns whether this exact boot of the node is connected. */
  isConnectedWith(remote: HandshakeMessage): boolean;
  /** Returns the connected peer that has this address, if any. */
  connectedAt(address: string): NodeId | undefined;
  /** Reports the node that a probe has found at an endpoint. */
  onPeerFound(remote: HandshakeMessage, endpoint: Address): void;
  /** Reports why a member was not found at its expected address, or an empty text if it was. */
  onProbed(member: NodeId, problem: string): void;
  emit(event: NodeEvent): void;
}

const CONCURRENCY = 8;
/** Maximum number of queued guesses. */
const GUESSES_MAX = 1_024;
/** Maximum number of endpoints whose last handshake is cached. */
const KNOWN_ENDPOINTS_MAX = 4_096;
/** Maximum number of failed endpoints listed in one report. */
const REPORTED_PROBLEMS_MAX = 3;

export class SeedDiscovery {
  readonly #delegate: SeedDiscoveryDelegate;
  /** Queued addresses, each with the member expected there. Queued seeds take priority. */
  readonly #queuedMembers: Map<string, NodeId> = new Map();
  readonly #queuedSeeds: Set<string> = new Set();
  readonly #queuedGuesses: Set<string> = new Set();
  readonly #inProgress: Set<string> = new Set();
  readonly #probes: Set<HandshakeProbe> = new Set();
  readonly #handshakeByEndpoint: Map<string, HandshakeMessage> = new Map();
  /** The last problem reported for each seed, to avoid repeating it. */
  readonly #lastProblemBySeed: Map<string, string> = new Map();
  #guessLoops = 0;
  #isStopped = false;

  constructor(delegate: SeedDiscoveryDelegate) {
    this.#delegate = delegate;
  }

  /** Queues a probe. `target` is the address of `member`, or a seed if `member` is undefined. */
  discover(target: string, member: NodeId | undefined): void {
    if (this.#isStopped || this.#inProgress.has(target)) return;
    if (member === undefined) this.#queuedSeeds.add(target);
    else this.#queuedMembers.set(target, member);
    this.#next();
  }

  /**
   * Probes an endpoint at which a member may be. A failure is not reported, because the source of a
   * connection can be a proxy. Guesses have their own permits, so that stale names cannot delay
   * them.
   */
  guess(endpoint: string): void {
    if (this.#isStopped || this.#queuedGuesses.size >= GUESSES_MAX) return;
    this.#queuedGuesses.add(endpoint);
    if (this.#guessLoops < CONCURRENCY) void this.#probeGuesses();
  }

  stop(): void {
    this.#isStopped = true;
    this.#queuedGuesses.clear();
    this.#queuedMembers.clear();
    this.#queuedSeeds.clear();
    for (const probe of this.#probes) probe.cancel("the node is shutting down");
  }

  #next(): void {
    for (const seed of this.#queuedSeeds) {
      if (this.#inProgress.size >= CONCURRENCY) return;
      this.#queuedSeeds.delete(seed);
      this.#start(seed, undefined);
    }
    for (const [target, member] of this.#queuedMembers) {
      if (this.#inProgress.size >= CONCURRENCY) return;
      this.#queuedMembers.delete(target);
      this.#start(target, member);
    }
  }

  #start(target: string, member: NodeId | undefined): void {
    this.#inProgress.add(target);
    void this.#probeTarget(target, member).finally(() => {
      this.#inProgress.delete(target);
      this.#next();
    });
  }

  async #probeGuesses(): Promise<void> {
    this.#guessLoops++;
    for (const text of this.#queuedGuesses) {
      this.#queuedGuesses.delete(text);
      const endpoint = parseAddress(text);
      if ("problem" in endpoint || isIP(endpoint.host) === 0 || this.#isKnown(text)) continue;
      const result = await this.#probeEndpoint(endpoint);
      if ("nodeId" in result) this.#recordPeer(endpoint, result);
    }
    this.#guessLoops--;
  }

  async #probeTarget(target: string, member: NodeId | undefined): Promise<void> {
    const found: NodeId[] = [];
    const problems: string[] = [];
    try {
      // The loops share one iterator, so that a stale address does not delay the others.
      const endpoints = (await this.#endpoints(target)).values();
      const loop = async (): Promise<void> => {
        for (const endpoint of endpoints) {
          const text = formatAddress(endpoint);
          if (this.#isStopped) return;
          if (this.#isKnown(text)) continue;
          const result = await this.#probeEndpoint(endpoint);
          if ("nodeId" in result) found.push(this.#recordPeer(endpoint, result));
          else problems.push(...this.#failure(target, member, text, result));
        }
      };
      await Promise.all(Array.from({ length: CONCURRENCY }, loop));
    } catch (error) {
      problems.push(error instanceof Error ? error.message : String(error));
    }
    if (this.#isStopped) return;
    const problem = problems.toSorted().slice(0, REPORTED_PROBLEMS_MAX).join("; ");
    if (member === undefined) this.#reportSeed(target, found, problem);
    else if (problem !== "" || found.includes(member)) this.#delegate.onProbed(member, problem);
  }

  async #endpoints(target: string): Promise<readonly Address[]> {
    const seed = parseSeed(target);
    if ("problem" in seed) throw new Error(seed.problem);
    return resolveSeed(seed, this.#delegate.resolver, Math.random);
  }

  async #probeEndpoint(endpoint: Address): Promise<HandshakeMessage | HandshakeFailure> {
    const probe = new HandshakeProbe(endpoint, this.#delegate);
    this.#probes.add(probe);
    const result = await probe.result;
    this.#probes.delete(probe);
    return result;
  }

  /** Returns true if the node at the endpoint is already connected and needs no probe. */
  #isKnown(endpoint: string): boolean {
    const known = this.#handshakeByEndpoint.get(endpoint);
    if (known !== undefined && this.#delegate.isConnectedWith(known)) return true;
    return this.#delegate.connectedAt(endpoint) !== undefined;
  }

  #recordPeer(endpoint: Address, remote: HandshakeMessage): NodeId {
    if (this.#handshakeByEndpoint.size >= KNOWN_ENDPOINTS_MAX) this.#handshakeByEndpoint.clear();
    this.#handshakeByEndpoint.set(formatAddress(endpoint), remote);
    this.#delegate.onPeerFound(remote, endpoint);
    return remote.nodeId as NodeId;
  }

  /** Returns the problems to report. A seed that resolves to this node itself is normal. */
  #failure(
    target: string,
    member: NodeId | undefined,
    endpoint: string,
    failure: HandshakeFailure,
  ): readonly string[] {
    if (failure.kind === "refused" && failure.rejection.code === "SELF") return [];
    const title = member === undefined ? `seed ${target}` : `${member} at ${target}`;
    if (failure.kind === "refused") emitHandshakeFailure(this.#delegate, title, failure);
    return [`${endpoint}: ${formatHandshakeFailure(failure)}`];
  }

  #reportSeed(seed: string, found: readonly NodeId[], problem: string): void {
    if (this.#lastProblemBySeed.get(seed) === problem) return;
    this.#lastProblemBySeed.set(seed, problem);
    this.#delegate.emit({ kind: "seed-probed", seed, found, problem });
  }
}
