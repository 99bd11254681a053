/**
 * Probes a member on behalf of another node whose direct probe timed out.
 *
 *     requester ── indirect-probe 7 (target) ──▶ this node ── probe 31 ──────▶ target
 *     requester ◀───────────────── probe-ack 7 ─ this node ◀─ probe-ack 31 ─── target
 *     requester ◀──────────────── probe-nack 7 ─ this node    (the target is unresponsive)
 *
 * The nack is sent after 80% of the probe timeout, so that it arrives before the requester reaches
 * its verdict. An ack that arrives after the nack is still forwarded.
 */
import { type DeadlineTarget, Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Gossiper } from "./gossiper.ts";
import { probe, probeAck, probeNack } from "./messages.ts";
import type { MembershipEnv } from "./membership-env.ts";

const NACK_TIMEOUT_RATIO = 0.8;

export class IndirectProbes {
  readonly #env: MembershipEnv;
  readonly #gossiper: Gossiper;
  /** Keyed by the sequence number of this node's own probe. */
  readonly #open: Map<number, IndirectProbe> = new Map();

  constructor(env: MembershipEnv, gossiper: Gossiper) {
    this.#env = env;
    this.#gossiper = gossiper;
  }

  get open(): number {
    return this.#open.size;
  }

  onRequest(now: Instant, requester: NodeId, requesterSequence: number, target: NodeId): void {
    const { config, random, effects, self, members } = this.#env;
    if (members.get(target) === undefined) return;
    // At the limit, send neither a probe nor a nack. The requester sees an unresponsive helper.
    if (this.#open.size >= config.relaysMax) return;
    const sequence = random.next();
    if (this.#open.has(sequence)) return;
    const close = (): void => void this.#open.delete(sequence);
    this.#open.set(
      sequence,
      new IndirectProbe(now, this.#env, { requester, requesterSequence, target, close }),
    );
    effects.send(target, probe(self.sender, sequence, this.#gossiper.piggyback(undefined)));
  }

  onAck(from: NodeId, sequence: number): void {
    const indirectProbe = this.#open.get(sequence);
    if (indirectProbe === undefined || indirectProbe.origin.target !== from) return;
    indirectProbe.end();
    const { effects, self, clocks } = this.#env;
    const { requester, requesterSequence } = indirectProbe.origin;
    const updates = this.#gossiper.piggyback(undefined);
    effects.send(requester, probeAck(self.sender, requesterSequence, clocks.reading(), updates));
  }

  discard(): void {
    for (const indirectProbe of this.#open.values()) indirectProbe.end();
  }
}

interface ProbeOrigin {
  readonly requester: NodeId;
  readonly requesterSequence: number;
  readonly target: NodeId;
  close(): void;
}

class IndirectProbe implements DeadlineTarget {
  readonly origin: ProbeOrigin;
  readonly #env: MembershipEnv;
  readonly #deadline: Deadline = new Deadline(this);
  #hasNacked = false;

  constructor(now: Instant, env: MembershipEnv, origin: ProbeOrigin) {
    this.#env = env;
    this.origin = origin;
    env.deadlines.set(this.#deadline, now + NACK_TIMEOUT_RATIO * env.config.probeTimeoutMs);
  }

  end(): void {
    this.#env.deadlines.cancel(this.#deadline);
    this.origin.close();
  }

  onDeadline(now: Instant): void {
    if (this.#hasNacked) return this.origin.close();
    this.#hasNacked = true;
    const { config, deadlines, effects, self } = this.#env;
    effects.send(this.origin.requester, probeNack(self.sender, this.origin.requesterSequence));
    deadlines.set(this.#deadline, now + config.probeIntervalMs);
  }
}
