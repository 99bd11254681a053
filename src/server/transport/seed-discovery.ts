/**
 * The search for members at addresses that were written down: seeds, and where members were once.
 *
 *     seed ─▶ names ─▶ 10.0.0.5:7400   met n2
 *                      10.0.0.6:7400   this node itself
 *                      10.0.0.7:7400   connected already: passed over
 *                      10.0.0.8:7400   refused: WRONG_CLUSTER …
 *
 * All addresses of a name are looked at in turn, also when the first has somebody: two islands of
 * one cluster stand behind one name, and each address shows one of them. When to look again is for
 * membership to say; here each place is looked at once at a time, and only a few places at once.
 */
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import type { ConnectionRejection } from "../../core/wire/rejection.ts";
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import { type DialDelegate, dialNode } from "../../net/tcp/dialer.ts";
import type { FrameSocket, SocketEnv } from "../../net/tcp/frame-socket.ts";
import { DISCARD_HANDLER, type HandshakeFailure } from "../../net/tcp/handshake.ts";
import { parseSeed } from "../config/seed.ts";
import type { NodeEvent } from "../runtime/events.ts";
import { resolveSeed, type NameResolver } from "./dns-resolver.ts";
import { emitHandshakeFailure, formatHandshakeFailure } from "./peer.ts";

/**
 * One look at who is at an address: a connection on which both sides greet, and that is all.
 *
 *     we ── greeting (scout) ──▶ they
 *        ◀─────────── greeting ──
 *
 * Afterwards both know the other's id and where it wants to be dialled, and the one with the
 * smaller id dials the other, as always. So there is no second way to a connection between nodes,
 * and no race of two. Whoever must not meet is refused by name, like anybody.
 */

/** What a scout needs of the node that sends it. */
interface ProbeDelegate {
  readonly socketEnv: SocketEnv;
  readonly limits: { readonly handshakeTimeoutMs: number };
  localHandshake(): HandshakeMessage;
  /** What speaks against this node, beyond what every greeting is checked for. */
  validatePeer(remote: HandshakeMessage): ConnectionRejection | undefined;
}

class HandshakeProbe implements DialDelegate {
  /** Who is there, or why nobody is known to be. */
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

  /** The report then says so. */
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
  /** In this boot of it. */
  isConnectedWith(remote: HandshakeMessage): boolean;
  /** Who of those that are connected is dialled there. */
  connectedAt(address: string): NodeId | undefined;
  onPeerAddress(remote: HandshakeMessage): void;
  /** The member that was looked for there was not found. */
  onProbeFailed(member: NodeId, problem: string): void;
  emit(event: NodeEvent): void;
}

const CONCURRENCY = 8;
/** Endpoints whose inhabitant is remembered. */
const KNOWN_ENDPOINTS_MAX = 4_096;
/** Of several endpoints that fail the first few say enough. */
const REPORTED_PROBLEMS_MAX = 3;

export class SeedDiscovery {
  readonly #delegate: SeedDiscoveryDelegate;
  /** Places by who is looked for there, and seeds, which come first. */
  readonly #queuedMembers: Map<string, NodeId> = new Map();
  readonly #queuedSeeds: Set<string> = new Set();
  readonly #inProgress: Set<string> = new Set();
  readonly #probes: Set<HandshakeProbe> = new Set();
  readonly #handshakeByEndpoint: Map<string, HandshakeMessage> = new Map();
  /** What was said last of each seed. */
  readonly #lastProblemBySeed: Map<string, string> = new Map();
  #isStopped = false;

  constructor(delegate: SeedDiscoveryDelegate) {
    this.#delegate = delegate;
  }

  /** Looks there, as soon as it can. With a member named, it is a place and no seed. */
  discover(target: string, member: NodeId | undefined): void {
    if (this.#isStopped || this.#inProgress.has(target)) return;
    if (member === undefined) this.#queuedSeeds.add(target);
    else this.#queuedMembers.set(target, member);
    this.#next();
  }

  stop(): void {
    this.#isStopped = true;
    this.#queuedMembers.clear();
    this.#queuedSeeds.clear();
    for (const probe of this.#probes) probe.cancel("the node is being closed");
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

  async #probeTarget(target: string, member: NodeId | undefined): Promise<void> {
    const found: NodeId[] = [];
    const problems: string[] = [];
    try {
      for (const endpoint of await this.#endpoints(target)) {
        const text = formatAddress(endpoint);
        if (this.#isStopped) return;
        if (this.#isKnown(text)) continue;
        const result = await this.#probeEndpoint(endpoint);
        if (!("nodeId" in result)) problems.push(...this.#failure(target, member, text, result));
        else found.push(this.#recordPeer(text, result));
      }
    } catch (error) {
      problems.push(error instanceof Error ? error.message : String(error));
    }
    if (this.#isStopped) return;
    const problem = problems.toSorted().slice(0, REPORTED_PROBLEMS_MAX).join("; ");
    if (member === undefined) this.#reportSeed(target, found, problem);
    else if (problem !== "") this.#delegate.onProbeFailed(member, problem);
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

  /** Whoever is connected need not be met again. */
  #isKnown(endpoint: string): boolean {
    const known = this.#handshakeByEndpoint.get(endpoint);
    if (known !== undefined && this.#delegate.isConnectedWith(known)) return true;
    return this.#delegate.connectedAt(endpoint) !== undefined;
  }

  #recordPeer(endpoint: string, remote: HandshakeMessage): NodeId {
    if (this.#handshakeByEndpoint.size >= KNOWN_ENDPOINTS_MAX) this.#handshakeByEndpoint.clear();
    this.#handshakeByEndpoint.set(endpoint, remote);
    this.#delegate.onPeerAddress(remote);
    return remote.nodeId as NodeId;
  }

  /** That a name leads to this node as well is how names are, and no problem. */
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
