/**
 * Tracks the connection state, responsiveness and latency of each peer from this node's own
 * traffic.
 *
 * This affects only the order in which replicas are tried, never the ownership of a key (liveness
 * is not ownership). A peer without a connection gets no requests. Among the others, the peer with
 * the lowest expected wait comes first: its mean latency times the requests waiting for it. A
 * stalled peer accumulates pending requests and drops in the order within milliseconds, long before
 * it could be declared dead. Writes go to every replica, so their acks restore its rank when it
 * recovers.
 *
 * The 95th percentile of read latency is estimated by a single number that moves with every
 * response: up by 21% after a slower response, and down by 1% otherwise.
 *
 *     p95 2.00 ms, response after 5 ms    2.42        with 19 faster responses for each slower
 *     p95 2.00 ms, response after 1 ms    1.98        one, the rises and falls cancel out
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";

/** A new sample has a weight of one eighth, so about the last dozen responses dominate. */
const SAMPLE_WEIGHT = 0.125;
/** Differences below this are noise and do not justify preferring a peer. */
const LATENCY_MS_MIN = 0.25;

/**
 * A peer that let a request time out ranks behind all peers that did not, however slow those once
 * were. A moving average decays slowly, and theirs may date from a time when they were unreachable.
 * Among unresponsive peers, the one whose failure is oldest comes first, so that each gets retried.
 */
const UNRESPONSIVE_COST = 1e9;

/** 1.21 × 0.99 ^ 19 is almost 1, so the estimate is stable when 19 of 20 samples are below it. */
const P95_RISE = 1.21;
const P95_FALL = 0.99;
/** The first sample gives only a rough estimate. It is doubled, and later samples lower it. */
const FIRST_SAMPLE_FACTOR = 2;
const P95_MS_MAX = 60_000;

interface PeerStats {
  connected: boolean;
  generation: number;
  waiting: number;
  latencyMs: number;
  /**
   * The sequence numbers of the peer's last timeout and last suspicion. Both are reset to 0 when it
   * responds.
   */
  timeoutSeq: number;
  suspicionSeq: number;
  lastLatencyMs: number;
  /** The sequence number of the verdict that the peer is silent. A response does not reset it. */
  silenceSeq: number;
  /** The send time of the latest liveness-confirming request that the peer responded to. */
  confirmedAt: Instant;
  /** Infinity until the first read response. */
  p95Ms: number;
}

export class Peers {
  readonly #peers: Map<NodeId, PeerStats> = new Map();
  #failureCount = 0;

  /**
   * Records a new connection. Returns false if the peer's generation is older than one already
   * seen, which indicates a clone or a restored copy.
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
    peer.silenceSeq = 0;
    peer.waiting = 0;
    peer.latencyMs = LATENCY_MS_MIN;
    clearFailures(peer);
    peer.confirmedAt = Number.NEGATIVE_INFINITY;
    peer.p95Ms = Infinity;
  }

  /** Resets the pending count. All requests that waited for the peer have been notified. */
  onDeclaredDown(id: NodeId): void {
    this.#peer(id).waiting = 0;
  }

  /** Whether a connection exists, regardless of the failure detector's verdict. */
  hasConnection(id: NodeId): boolean {
    return this.#peers.get(id)?.connected ?? false;
  }

  connectedIds(): NodeId[] {
    return [...this.#peers.keys()].filter((id) => this.hasConnection(id));
  }

  /** The generation of the last connection, or 0 if there has been none. */
  generationOf(id: NodeId): number {
    return this.#peers.get(id)?.generation ?? 0;
  }

  isConnected(id: NodeId): boolean {
    return this.hasConnection(id);
  }

  isResponsive(id: NodeId): boolean {
    const peer = this.#peers.get(id);
    return peer === undefined || lastFailureSeq(peer) === 0;
  }

  isSilent(id: NodeId): boolean {
    return (this.#peers.get(id)?.silenceSeq ?? 0) > 0;
  }

  setSilent(id: NodeId, isSilent: boolean): void {
    this.#peer(id).silenceSeq = isSilent ? ++this.#failureCount : 0;
  }

  onRequestSent(id: NodeId): void {
    this.#peer(id).waiting++;
  }

  onResponse(id: NodeId, elapsedMs: number): void {
    const peer = this.#peer(id);
    clearFailures(peer);
    peer.lastLatencyMs = elapsedMs;
    recordSample(peer, Math.max(elapsedMs, LATENCY_MS_MIN));
  }

  /** Records that the peer responded to a request sent at `at`, so it was up then or later. */
  onConfirmed(id: NodeId, at: Instant): void {
    const peer = this.#peer(id);
    peer.confirmedAt = Math.max(peer.confirmedAt, at);
  }

  /** Whether the peer is known to have been up at `at` or later. */
  isConfirmedSince(id: NodeId, at: Instant): boolean {
    return (this.#peers.get(id)?.confirmedAt ?? Number.NEGATIVE_INFINITY) >= at;
  }

  /** Records an abandoned request. The elapsed time is a lower bound on its latency. */
  onAbandoned(id: NodeId, elapsedMs: number): void {
    const peer = this.#peer(id);
    const sampleMs = Math.max(elapsedMs, LATENCY_MS_MIN);
    recordSample(peer, sampleMs);
    if (sampleMs > peer.p95Ms) updateP95(peer, sampleMs);
  }

  /** Records a response that arrived after its request was finished. */
  onLateResponse(id: NodeId): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined) clearFailures(peer);
  }

  /** Like `onAbandoned`, but the request reached its deadline, so the peer is unresponsive. */
  onTimeout(id: NodeId, elapsedMs: number): void {
    this.onUnresponsive(id);
    this.onAbandoned(id, elapsedMs);
  }

  /** Records that the peer did not respond to a fallback request or a ping. */
  onUnresponsive(id: NodeId): void {
    this.#peer(id).timeoutSeq = ++this.#failureCount;
  }

  /** Records that the failure detector started or stopped suspecting the peer. */
  onSuspected(id: NodeId, isSuspect: boolean): void {
    this.#peer(id).suspicionSeq = isSuspect ? ++this.#failureCount : 0;
  }

  /**
   * Records a read response. Only reads feed the p95, because write responses wait for a disk and
   * coordinator responses wait for other nodes.
   */
  onRead(id: NodeId, elapsedMs: number): void {
    const peer = this.#peer(id);
    const sampleMs = Math.max(elapsedMs, LATENCY_MS_MIN);
    this.onResponse(id, sampleMs);
    updateP95(peer, sampleMs);
  }

  /** The estimated 95th percentile of read latency, or Infinity if there are no samples. */
  p95Ms(id: NodeId): number {
    return this.#peers.get(id)?.p95Ms ?? Infinity;
  }

  /** The recent mean response time. */
  latencyMs(id: NodeId): number {
    return this.#peers.get(id)?.latencyMs ?? LATENCY_MS_MIN;
  }

  lastLatencyMs(id: NodeId): number {
    return this.#peers.get(id)?.lastLatencyMs ?? Infinity;
  }

  /** The expected wait. It is meaningful only for comparing peers. */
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
        lastLatencyMs: Infinity,
        silenceSeq: 0,
        confirmedAt: Number.NEGATIVE_INFINITY,
        p95Ms: Infinity,
      };
      this.#peers.set(id, peer);
    }
    return peer;
  }
}

function lastFailureSeq({ timeoutSeq, suspicionSeq, silenceSeq }: PeerStats): number {
  return Math.max(timeoutSeq, suspicionSeq, silenceSeq);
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
