/**
 * Gives a member a state for the layout register after it has started with a new or restored disk.
 * It cannot tell whether it has voted before, so it asks the voters for copies of their states.
 *
 *     copies ─┬─ they show no ballot: the cluster is new ────────────────────▶ votes
 *             ├─ they confirm that it is no voter: an empty state ───────────▶ can be elected
 *             └─ it waits for an election, and joins the copies from after it ▶ votes
 *
 * A member is elected only once it has a state, so that it can vote at once, whichever voters fail.
 *
 * If most voters have lost their state, no majority is left to hold an election. They then wait
 * until every member has been up for a while and none has a later layout. Any layout that was
 * agreed and then lost never took effect, so they can vote again.
 *
 * The rules that comments name are in docs/internals/safety-rules.md.
 */
import { assert } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import { NO_VOTE } from "../register/acceptor.ts";
import type { AcceptorState } from "../register/acceptor-state.ts";
import { decodeContent } from "../register/content.ts";
import { allVoters } from "../register/joint-quorum.ts";
import { copiesNeeded, joinCopies } from "../register/rejoin.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { CopyRequest, CopyResponse } from "./messages.ts";
import { decodeLayoutRow } from "./persisted-layout.ts";

export interface VoteRecoveryDeps {
  readonly self: NodeId;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly send: (to: NodeId, request: CopyRequest) => void;
  /** Returns an ID that no other request of this node has had, even in an earlier boot. */
  readonly nextId: () => number;
  /** The votes that this member has cast in forced elections during this boot. */
  readonly ownVote: () => AcceptorState;
  /** Called each time the copies show that this member needs an election. */
  readonly onElectionNeeded: (now: Instant) => void;
  /** Called with the state from which this member may vote. The recovery must not be used again. */
  readonly onRecovered: (state: AcceptorState) => void;
}

/** Longer than any election or earlier proposal can take. */
const NO_ELECTION_MS = 10_000;
const NEVER = Number.POSITIVE_INFINITY;

export class VoteRecovery {
  readonly #deps: VoteRecoveryDeps;
  readonly #copies: Map<NodeId, AcceptorState> = new Map();
  /** The request for the copies. Its epoch is the latest election that this member knows. */
  #request: CopyRequest;
  /** Whether no copy has shown a ballot for which this member could have voted. */
  #isNewCluster = true;
  /** The latest epoch in which this member may have cast votes that it has lost. */
  #lostUntil: number | undefined = undefined;
  /** Since when all members have been up without a new layout arriving. */
  #allUpSince: Instant = NEVER;

  constructor(deps: VoteRecoveryDeps) {
    this.#deps = deps;
    this.#request = this.#newRequest();
  }

  /** Whether this member may have lost votes that it has cast since the latest election. */
  get needsElection(): boolean {
    return this.#deps.layout().votersSince <= (this.#lostUntil ?? 0);
  }

  /** The caller repeats this until the state is recovered. */
  requestCopies(now: Instant): void {
    const { layout, self, send } = this.#deps;
    for (const voter of allVoters(layout().voters)) if (voter !== self) send(voter, this.#request);
    this.#tryToFinish(now);
  }

  /**
   * Only a member without state requests copies, so the request is also its own copy. The
   * others can therefore vote even if it fails as soon as it has their responses.
   */
  onRequest(now: Instant, from: NodeId, { epoch }: CopyRequest): void {
    if (epoch !== this.#request.epoch || this.#copies.has(from)) return;
    this.#copies.set(from, NO_VOTE);
    this.#tryToFinish(now);
  }

  onCopy(now: Instant, from: NodeId, { id, promise, accepted, value }: CopyResponse): void {
    // Rule P13: a response to a request from before the election or the restart is outdated.
    if (id !== this.#request.id) return;
    // Rule P12: this node may have accepted a promised ballot that the others have yet to accept.
    // A promise that a voter's first copy lacks was made after this node had started.
    const shown = this.#copies.has(from) ? accepted : promise;
    if (shown.counter > 0) this.#isNewCluster = false;
    this.#copies.set(from, { promise, accepted, value });
    this.#tryToFinish(now);
  }

  onLayout(): void {
    this.#allUpSince = NEVER;
    // Rule P13: the copies from before an election lack the votes that were cast since.
    if (this.#deps.layout().votersSince === this.#request.epoch) return;
    this.#copies.clear();
    this.#request = this.#newRequest();
  }

  /** Every member has confirmed that it has no layout after `epoch`, and so no later election. */
  onForcedVote(epoch: number): void {
    this.#lostUntil ??= epoch;
  }

  #newRequest(): CopyRequest {
    const { nextId, layout } = this.#deps;
    return { kind: "copy-request", id: nextId(), epoch: layout().votersSince };
  }

  #tryToFinish(now: Instant): void {
    const { self, layout, ownVote, onElectionNeeded, onRecovered } = this.#deps;
    const { votersSince, voters } = layout();
    const { epoch } = this.#request;
    assert(votersSince === epoch, "the copies are from epoch {}", epoch);
    // Rule P22: a member's layout may be outdated, so only the voters can tell that it is not one.
    if (!voters.every((set) => this.#hasEnoughCopies(set))) return;
    if (!allVoters(voters).includes(self)) return onRecovered(ownVote());
    const joined = joinCopies(ownVote(), this.#copies.values());
    // Rule P12: a request that this node acknowledged can reach a majority until the next
    // election. The one in the accepted layout may have been held before the loss.
    if (!this.#isNewCluster) this.#lostUntil ??= Math.max(votersSince, electionOf(joined));
    if (this.needsElection && !this.#isElectionOverdue(now)) onElectionNeeded(now);
    else onRecovered(joined);
  }

  #hasEnoughCopies(set: readonly NodeId[]): boolean {
    const others = set.filter((voter) => voter !== this.#deps.self && !this.#isLost(voter));
    const copies = others.flatMap((voter) => this.#copies.get(voter) ?? []);
    // Rule P14: the copies must intersect every majority that included this node. An empty copy may
    // be from a voter that has lost its state too, so it counts only if all have responded.
    const counted = copies.filter(({ accepted }) => accepted.counter > 0);
    return copies.length === others.length || counted.length >= copiesNeeded(set.length);
  }

  /** Whether an operator has declared the member lost. */
  #isLost(id: NodeId): boolean {
    return this.#deps.layout().change?.lost.includes(id) === true;
  }

  /** Whether all members have been up for so long that no election can be expected any more. */
  #isElectionOverdue(now: Instant): boolean {
    const { layout, self, isUp } = this.#deps;
    const { nodes, voters } = layout();
    const hasAnswered = (id: NodeId): boolean =>
      id === self || this.#copies.has(id) || !allVoters(voters).includes(id);
    // Rule P15: a member that is down may be the only one that has the latest layout.
    const allPresent = nodes.every(({ id }) => this.#isLost(id) || (isUp(id) && hasAnswered(id)));
    this.#allUpSince = allPresent ? Math.min(this.#allUpSince, now) : NEVER;
    return now - this.#allUpSince >= NO_ELECTION_MS;
  }
}

/** Returns the encoded layout that the acceptor has accepted. */
export function acceptedRow(vote: AcceptorState | undefined): Uint8Array | undefined {
  return vote && decodeContent(vote.value)?.value;
}

/** Returns the epoch of the latest election in the accepted layout, or 0 if there is no layout. */
function electionOf(vote: AcceptorState): number {
  const row = acceptedRow(vote);
  return (row && decodeLayoutRow(row)?.votersSince) ?? 0;
}
