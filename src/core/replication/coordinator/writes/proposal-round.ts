/**
 * Sends one proposal (`proposals.ts`) to the other owners of its key, and derives its fate from
 * their answers.
 *
 * A proposal is in doubt if some replicas have refused it, and the others are lost or silent. It
 * may be chosen already, so its plan must not run again. The coordinator repeats it instead, once
 * the proposals before it are chosen. With a sloppy quorum, no caller resends the write, so the
 * coordinator simply stores it.
 */
import type { Instant } from "../../../base/instant.ts";
import { bucketOf, isKeyspace, type Key, keyOf } from "../../../model/ring/key.ts";
import type { NodeId } from "../../../model/ring/node-id.ts";
import { agedBy } from "../../../protocol/call-id.ts";
import {
  inlineFirst,
  NO_ROWS,
  type ProposalTerms,
  type Refusal,
  write,
  type WriteMessage,
} from "../../../protocol/messages.ts";
import { EMPTY_BYTES } from "../../../base/bytes.ts";
import type { CoordinatorEnv } from "../env.ts";
import { roleOfRequest } from "../handover-wait.ts";
import { type AdmittedRequest, remainingMs, writeTracker } from "../operation.ts";
import type { WriteProposal } from "./proposals.ts";

export class ProposalRound {
  readonly proposal: WriteProposal;
  readonly sentAt: Instant;
  /** A bitmask of the replicas that have the proposal, and have neither refused it nor left. */
  awaited = 0;
  readonly refusals: Refusal[] = [];
  readonly #env: CoordinatorEnv;
  readonly #admitted: AdmittedRequest;
  readonly #terms: ProposalTerms;
  readonly #term: number;
  /** Whether a replica that is no longer awaited may have accepted the proposal. */
  #isInDoubt = false;
  #isRepeated = false;
  #isRepeatedDeposed = false;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    proposal: WriteProposal,
    terms: ProposalTerms,
    sentAt: Instant,
  ) {
    this.#env = env;
    this.#admitted = admitted;
    this.#terms = terms;
    this.proposal = proposal;
    this.sentAt = sentAt;
    this.#term = this.#currentTerm;
  }

  /** Silent replicas and other regions get the write once it is chosen, if others can vote. */
  start(now: Instant): void {
    const { replicas, regions } = this.#admitted;
    const voters = this.#voters;
    let responsive = voters;
    for (let at = 0; at < replicas.length; at++) {
      if (!this.#env.liveness.isResponsive(replicas[at]!)) responsive &= ~(1 << at);
    }
    const near = regions?.remote.reduce((mask, region) => mask & ~region, responsive);
    this.#send(now, near || responsive || voters, this.#terms);
    this.#proceed(now);
  }

  onRefused(now: Instant, replica: number, refusal: Refusal): void {
    const { replicas } = this.#admitted;
    if ((this.awaited & (1 << replica)) === 0) return;
    this.awaited &= ~(1 << replica);
    this.refusals.push(refusal);
    this.#env.liveness.onResponse(replicas[replica]!, now - this.sentAt);
    this.#proceed(now);
  }

  onLost(now: Instant, replica: number): void {
    if ((this.awaited & (1 << replica)) === 0) return;
    this.awaited &= ~(1 << replica);
    this.#isInDoubt = true;
    this.#proceed(now);
  }

  /** Call this at intervals while the proposal is open. */
  onSlow(now: Instant): void {
    this.reportOverdue();
    if (this.#openEarlier.length === 0) this.#repeat(now);
  }

  /** Keeps the next proposals from depending on the awaited replicas, if others can vote. */
  reportOverdue(): void {
    if (this.refusals.length === 0 && (this.#voters & ~this.awaited) === 0) return;
    for (const node of this.#awaitedNodes) this.#env.liveness.onUnresponsive(node);
  }

  abandonPending(now: Instant): void {
    for (const node of this.#awaitedNodes) this.#env.liveness.onAbandoned(node, now - this.sentAt);
    this.awaited = 0;
    if (this.proposal.fate === undefined) this.#env.proposals.end(now, this.proposal, "unknown");
  }

  get #currentTerm(): number {
    return this.#env.roles.termOf(roleOfRequest(this.#admitted));
  }

  get #awaitedNodes(): AdmittedRequest["replicas"] {
    return this.#admitted.replicas.filter((_, replica) => (this.awaited & (1 << replica)) !== 0);
  }

  get #openEarlier(): readonly WriteProposal[] {
    return this.proposal.earlier.filter(({ fate }) => fate === undefined);
  }

  /** A bitmask of the connected owners that count toward the write quorum. */
  get #voters(): number {
    const { self, liveness } = this.#env;
    const { replicas, regions } = this.#admitted;
    let voters = 0;
    for (let at = 0; at < replicas.length; at++) {
      if (replicas[at] !== self && liveness.isConnected(replicas[at]!)) voters |= 1 << at;
    }
    return regions === undefined ? voters : voters & writeTracker(this.#admitted).counted;
  }

  #proceed(now: Instant): void {
    const { proposals } = this.#env;
    const { proposal, refusals } = this;
    if (this.awaited !== 0 || proposal.fate !== undefined) return;
    if (!this.#isInDoubt && refusals.length > 0) return proposals.end(now, proposal, "dropped");
    const earlier = this.#openEarlier;
    if (earlier.length > 0) return proposals.after(earlier, (at) => this.#proceed(at));
    // A call ID that is early stops being so.
    if (refusals.at(-1) === "early") return;
    if (!this.#isRepeated || this.#mayRepeatDeposed) this.#repeat(now);
    if (this.awaited === 0 && proposal.fate === undefined) proposals.end(now, proposal, "unknown");
  }

  #repeat(now: Instant): void {
    const { proposals } = this.#env;
    if (this.#admitted.writePrimaries < 2 && this.#terms.call === undefined) {
      return proposals.end(now, this.proposal, "chosen");
    }
    const targets = this.#voters & ~this.awaited;
    // A replica that has granted the role again would accept an outdated plan.
    const isDeposed = this.refusals.includes("deposed") || this.#term !== this.#currentTerm;
    const needsRole = isDeposed && this.#terms.call !== undefined;
    if (targets === 0 || (needsRole && !this.#mayRepeatDeposed)) return;
    // A refusal does not say which of the two messages it answers.
    this.#isInDoubt ||= this.refusals.length > 0;
    this.#isRepeated = true;
    this.#isRepeatedDeposed = needsRole;
    const terms = { ...this.#terms, number: proposals.nextNumber(), after: [] };
    this.#send(now, targets, needsRole ? { ...terms, isDeposed: true } : terms);
  }

  /** The plan is still valid if the successor waits for this node. The replicas check that too. */
  get #mayRepeatDeposed(): boolean {
    if (this.#isRepeatedDeposed || this.awaited !== 0) return false;
    const role = roleOfRequest(this.#admitted);
    return this.refusals.includes("deposed") && this.#env.roles.hasNoGrantSince(role, this.sentAt);
  }

  #send(now: Instant, targets: number, terms: ProposalTerms): void {
    const { id, epoch, gcEpoch, rowId, replicas, startedAt } = this.#admitted;
    const { rows, stamp } = this.proposal;
    const { key, delta, more } =
      rows.length > 0
        ? inlineFirst(rows)
        : { key: keyBeside(rowId.key), delta: EMPTY_BYTES, more: NO_ROWS };
    const leftMs = remainingMs(this.#admitted, now);
    const sent = { ...terms, call: terms.call && agedBy(terms.call, now - startedAt) };
    if (terms.followers !== undefined) {
      // They have arrived later, but an age that is too high can only cause a refusal.
      sent.followers = terms.followers.map(({ call, outcome }) => {
        return { call: agedBy(call, now - startedAt), outcome };
      });
    }
    const message = write(id, epoch, gcEpoch, leftMs, key, delta, more, sent, stamp);
    this.awaited |= targets;
    for (let at = 0; at < replicas.length; at++) {
      if ((targets & (1 << at)) === 0) continue;
      this.#env.liveness.onRequestSent(replicas[at]!);
      this.#env.effects.send(replicas[at]!, addressedTo(this.#env, replicas[at]!, message));
    }
  }
}

/**
 * A proposal without rows names its partition by a key. A batch that only checks a range may have
 * the keyspace of an unsharded bucket instead, for which any key of the bucket can stand.
 */
function keyBeside(key: Key): Key {
  return isKeyspace(key) ? keyOf(bucketOf(key), "any") : key;
}

/** Ties a proposal to one boot of the replica. For one with a call ID, the floor does that. */
export function addressedTo(
  { liveness }: CoordinatorEnv,
  replica: NodeId,
  message: WriteMessage,
): WriteMessage {
  const { terms } = message;
  if (terms === undefined || terms.call !== undefined) return message;
  return { ...message, terms: { ...terms, generation: liveness.generationOf(replica) } };
}
