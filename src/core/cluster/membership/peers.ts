/**
 * What this node knows of its peers from its own traffic: who has a connection, who answers, and
 * how fast.
 *
 * Liveness is not ownership (law 5): nothing here changes who owns a key, only whom to ask first
 * and whom to leave out. A peer without a connection is not asked at all. Among the others the one
 * with the least expected wait is asked first: its usual latency times the requests that already
 * wait for it. A stalled peer collects waiting requests and so falls behind within milliseconds,
 * long before anybody could call it dead; acknowledgements of writes, which go to every owner,
 * bring it back when it recovers.
 *
 * Of the answers to reads it also knows how long 95 of 100 take at most, in one number that moves
 * with every answer: up by a fifth when it was slower, down by a hundredth when it was not.
 *
 *     usual maximum 2.00 ms, answer after 5 ms    2.42        19 answers below it for each above:
 *     usual maximum 2.00 ms, answer after 1 ms    1.98        ups and downs are in balance
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";

/** A new sample counts one eighth: about the last dozen answers decide. */
const SAMPLE_WEIGHT = 0.125;
/** Differences below this are noise, not a reason to prefer a peer. */
const LATENCY_MS_MIN = 0.25;

/**
 * Whoever has left a request unanswered to its end is asked after all who have not, however slow
 * they were once: a mean forgets slowly, and what it says of the others may be from when they could
 * not be reached. Of several that were silent the one comes first for which that is longest ago, so
 * that all have their turn.
 */
const UNRESPONSIVE_COST = 1e9;

/** 1.21 × 0.99 ^ 19 is 1, nearly: 19 of 20 answers are below. */
const P95_RISE = 1.21;
const P95_FALL = 0.99;
/** From the first answer nobody knows more than this; the next ones bring it down. */
const FIRST_SAMPLE_FACTOR = 2;
const P95_MS_MAX = 60_000;

interface PeerStats {
  connected: boolean;
  generation: number;
  waiting: number;
  latencyMs: number;
  /**
   * The numbers of its last silence towards this node, and of the last that it was suspected of, if
   * it has not answered since; 0 if it has.
   */
  timeoutSeq: number;
  suspicionSeq: number;
  /** When it was sent what it has answered, of the things that tell whether it is there. */
  confirmedAt: Instant;
  /** Infinity until the first answer to a read. */
  p95Ms: number;
}

export class Peers {
  readonly #peers: Map<NodeId, PeerStats> = new Map();
  #failureCount = 0;

  /**
   * A connection is up. False when that peer's boot is older than one already seen: a clone, or a
   * restored copy.
   */
  onConnected(id: NodeId, generation: number): boolean {
    const peer = this.#peer(id);
    if (generation < peer.generation) return false;
    if (generation > peer.generation) peer.waiting = 0;
    peer.connected = true;
    peer.generation = generation;
    return true;
  }

  onLost(id: NodeId): void {
    const peer = this.#peer(id);
    peer.connected = false;
    peer.waiting = 0;
    peer.latencyMs = LATENCY_MS_MIN;
    clearFailures(peer);
    peer.confirmedAt = Number.NEGATIVE_INFINITY;
    peer.p95Ms = Infinity;
  }

  /** Whoever waited for it has been told that it will not answer. */
  onDeclaredDown(id: NodeId): void {
    this.#peer(id).waiting = 0;
  }

  /** Whatever others say of it. */
  hasConnection(id: NodeId): boolean {
    return this.#peers.get(id)?.connected ?? false;
  }

  /** The boot that it was linked with last; 0 before the first. */
  protected generationOf(id: NodeId): number {
    return this.#peers.get(id)?.generation ?? 0;
  }

  isConnected(id: NodeId): boolean {
    return this.hasConnection(id);
  }

  isResponsive(id: NodeId): boolean {
    const peer = this.#peers.get(id);
    return peer === undefined || lastFailureSeq(peer) === 0;
  }

  onRequestSent(id: NodeId): void {
    this.#peer(id).waiting++;
  }

  onResponse(id: NodeId, elapsedMs: number): void {
    const peer = this.#peer(id);
    clearFailures(peer);
    recordSample(peer, Math.max(elapsedMs, LATENCY_MS_MIN));
  }

  /** It was there at this time, or later: it has answered what it was sent then. */
  onConfirmed(id: NodeId, at: Instant): void {
    const peer = this.#peer(id);
    peer.confirmedAt = Math.max(peer.confirmedAt, at);
  }

  /** Whether it is known to have been there at this time, or later. */
  isConfirmedSince(id: NodeId, at: Instant): boolean {
    return (this.#peers.get(id)?.confirmedAt ?? Number.NEGATIVE_INFINITY) >= at;
  }

  /** Nobody waits for it any longer: its answer would have taken so long at least. */
  onAbandoned(id: NodeId, elapsedMs: number): void {
    const peer = this.#peer(id);
    const sampleMs = Math.max(elapsedMs, LATENCY_MS_MIN);
    recordSample(peer, sampleMs);
    if (sampleMs > peer.p95Ms) updateP95(peer, sampleMs);
  }

  /** It has answered after all, too late for anybody. */
  onLateResponse(id: NodeId): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined) clearFailures(peer);
  }

  /** As `onGivenUp`, and it had all the time that there was. */
  onTimeout(id: NodeId, elapsedMs: number): void {
    this.onUnresponsive(id);
    this.onAbandoned(id, elapsedMs);
  }

  /** It was asked to stand in, or whether it is there, and nothing was heard of it. */
  onUnresponsive(id: NodeId): void {
    this.#peer(id).timeoutSeq = ++this.#failureCount;
  }

  /** Members say that it is silent, or do so no longer. */
  onSuspected(id: NodeId, isSuspect: boolean): void {
    this.#peer(id).suspicionSeq = isSuspect ? ++this.#failureCount : 0;
  }

  /** An answer to a read. Those to writes wait for a disk, those of a coordinator for others. */
  onRead(id: NodeId, elapsedMs: number): void {
    const peer = this.#peer(id);
    const sampleMs = Math.max(elapsedMs, LATENCY_MS_MIN);
    this.onResponse(id, sampleMs);
    updateP95(peer, sampleMs);
  }

  /** Within this time 95 of 100 reads are answered; Infinity when nobody knows. */
  p95Ms(id: NodeId): number {
    return this.#peers.get(id)?.p95Ms ?? Infinity;
  }

  /** Expected wait; only its order means something. */
  cost(id: NodeId): number {
    const peer = this.#peers.get(id);
    if (peer === undefined) return LATENCY_MS_MIN;
    const failureSeq = lastFailureSeq(peer);
    if (failureSeq > 0) return UNRESPONSIVE_COST + failureSeq;
    return peer.latencyMs * (peer.waiting + 1);
  }

  #peer(id: NodeId): PeerStats {
    let peer = this.#peers.get(id);
    if (peer === undefined) {
      peer = {
        connected: false,
        generation: 0,
        waiting: 0,
        latencyMs: LATENCY_MS_MIN,
        timeoutSeq: 0,
        suspicionSeq: 0,
        confirmedAt: Number.NEGATIVE_INFINITY,
        p95Ms: Infinity,
      };
      this.#peers.set(id, peer);
    }
    return peer;
  }
}

function lastFailureSeq({ timeoutSeq: failureSeq, suspicionSeq }: PeerStats): number {
  return Math.max(failureSeq, suspicionSeq);
}

function clearFailures(peer: PeerStats): void {
  peer.timeoutSeq = 0;
  peer.suspicionSeq = 0;
}

function updateP95(peer: PeerStats, sampleMs: number): void {
  if (peer.p95Ms === Infinity) peer.p95Ms = sampleMs * FIRST_SAMPLE_FACTOR;
  else peer.p95Ms *= sampleMs > peer.p95Ms ? P95_RISE : P95_FALL;
  peer.p95Ms = Math.min(Math.max(peer.p95Ms, LATENCY_MS_MIN), P95_MS_MAX);
}

function recordSample(peer: PeerStats, sampleMs: number): void {
  if (peer.waiting > 0) peer.waiting--;
  peer.latencyMs += (sampleMs - peer.latencyMs) * SAMPLE_WEIGHT;
}
