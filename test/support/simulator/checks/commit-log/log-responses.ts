/**
 * Checker `log-responses`: a leader has evidence for each response to a linearizable request. It
 * has either the chosen reply of the request's call, or the votes of a quorum on something that it
 * sent after the request had arrived. No call is committed twice. A response without that evidence
 * counts as a violation even if its value happens to be right.
 *
 * A follower needs the same votes, including the leader's, on a barrier. Its rows must have each
 * chosen commit up to the fencing token of its response.
 *
 * A direct commit has no chosen reply. It needs a local call on the only member, and a token that
 * a durable entry has reserved. An unconfirmed get needs no votes if it returns only versions.
 */
import { groupsOf, type LogMessage } from "#src/core/commit-log/messages.ts";
import { decodeRecord } from "#src/core/model/causality/record-codec.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { boundToKeys, type CallId } from "#src/core/protocol/call-id.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { laterOutcomesOf } from "#src/core/protocol/run.ts";
import { DIRECT_TOKENS } from "#src/core/commit-log/direct-commits.ts";
import type { CheckerFactory, RunView } from "#src/sim/cluster/checker.ts";
import { recordOf } from "../storage/stored-records.ts";
import { LogChecker } from "./log-checker.ts";
import {
  type BallotRecord,
  type ChosenReply,
  compareBallots,
  isQuorum,
  type LogListener,
  type ProposalRecord,
  repliesOf,
} from "./log-tracker.ts";

export const logResponses: CheckerFactory = (run) => new LogResponsesChecker(run);

const DELTAS_KEPT = 8;

interface Arrival {
  readonly request: ClientRequest;
  readonly partition: number;
  readonly step: number;
  /** The highest fencing token that the partition had returned by then. */
  readonly token: number;
}

/** The requests of one term. An entry has its sequence as its number, and a round its negative. */
class Exchanges {
  /** The step at which each request was first sent. */
  readonly sent: Map<number, number> = new Map();
  /** For each voter, that step of the latest request on which it has voted. */
  readonly answered: Map<NodeId, number> = new Map();
}

class LogResponsesChecker extends LogChecker implements LogListener {
  readonly id = "log-responses";
  readonly rule = "a response rests on a chosen reply, or on a quorum that has voted since";
  /** Orders the arrivals and the messages, which can have the same virtual time. */
  #step = 0;
  /** By the node, the sender and the ID of the request. */
  readonly #arrivals: Map<string, Arrival> = new Map();
  readonly #exchanges: Map<BallotRecord, Exchanges> = new Map();
  /** The barriers of followers, by the node, the partition and the round. */
  readonly #barriers: Map<string, { readonly step: number; readonly voters: Set<NodeId> }> =
    new Map();
  /** The chosen deltas of each row with their fencing tokens, oldest first. */
  readonly #deltas: Map<string, { readonly token: number; readonly delta: Uint8Array }[]> =
    new Map();
  /** By node and partition, the step from which on a quorum has confirmed the node's term. */
  readonly #confirmed: Map<string, number> = new Map();
  readonly #tokens: Map<number, number> = new Map();
  /** The last chosen reply of each call, and the name of its entry. */
  readonly #replies: Map<string, ChosenReply & { readonly entry: string }> = new Map();
  /** The calls that have been answered without a chosen reply. */
  readonly #localCalls: Set<string> = new Set();
  readonly #chosenNames: Set<string> = new Set();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onRequest: (node, request) => this.#onRequest(node, "client", request),
      onResponse: (node, id, outcome) => this.#onResponse(node, "client", id, outcome),
      onReceive: (from, to, message) => {
        if (message.kind === "forward-request") this.#onRequest(to, from, message.request);
      },
      onSend: (from, to, message) => {
        if (message.kind !== "forward-response") return;
        this.#onResponse(from, to, message.id, message.outcome);
      },
    });
  }

  onSend(from: NodeId, _to: NodeId, message: LogMessage): void {
    if (message.kind !== "log-accept" && message.kind !== "log-confirm") return;
    const term = this.logs.ballotOf(message.partition, message.ballot);
    if (term === undefined) return;
    if (message.kind === "log-confirm" && from !== term.leader) {
      const { promised } = this.logs.log(from, message.partition);
      const voters = new Set(compareBallots(promised, term.ballot) > 0 ? [] : [from]);
      const name = `${from} ${message.partition} ${message.round}`;
      if (!this.#barriers.has(name)) this.#barriers.set(name, { step: ++this.#step, voters });
      return;
    }
    const exchanges = this.#exchanges.get(term) ?? new Exchanges();
    const number = message.kind === "log-accept" ? message.sequence : -message.round;
    if (!exchanges.sent.has(number)) exchanges.sent.set(number, ++this.#step);
    this.#exchanges.set(term, exchanges);
  }

  onReceive(from: NodeId, to: NodeId, message: LogMessage): void {
    if (message.kind !== "log-accepted" && message.kind !== "log-confirmed") return;
    const { partition } = message;
    const term = this.logs.ballotOf(partition, message.ballot);
    if (message.kind === "log-confirmed" && term && to !== term.leader) {
      const barrier = this.#barriers.get(`${to} ${partition} ${message.round}`);
      if (barrier?.voters.add(from).has(term.leader) !== true) return;
      if (!isQuorum(term.layout, partition, (node) => barrier.voters.has(node))) return;
      const name = `${to} ${partition}`;
      this.#confirmed.set(name, Math.max(barrier.step, this.#confirmed.get(name) ?? 0));
      return;
    }
    const exchanges = term && this.#exchanges.get(term);
    if (exchanges === undefined || !this.logs.isCurrent(term!)) return;
    const { sent, answered } = exchanges;
    const step = sent.get(message.kind === "log-accepted" ? message.sequence : -message.round) ?? 0;
    answered.set(from, Math.max(step, answered.get(from) ?? 0));
    const name = `${term!.leader} ${partition}`;
    for (const since of answered.values()) {
      const hasVoted = (node: NodeId): boolean =>
        node === term!.leader || (answered.get(node) ?? 0) >= since;
      if (since > (this.#confirmed.get(name) ?? 0) && isQuorum(term!.layout, partition, hasVoted)) {
        this.#confirmed.set(name, since);
      }
    }
  }

  onChosen({ term: { partition }, name, entry }: ProposalRecord): void {
    if (this.#chosenNames.has(`${partition} ${name}`)) return;
    this.#chosenNames.add(`${partition} ${name}`);
    for (const [group, rows] of groupsOf(entry, entry.rows).entries()) {
      for (const { key, delta } of rows) {
        const earlier = this.#deltas.get(`${partition} ${key}`) ?? [];
        const latest = { token: entry.token + group, delta };
        this.#deltas.set(`${partition} ${key}`, [...earlier.slice(-DELTAS_KEPT), latest]);
      }
    }
    for (const reply of repliesOf(entry)) {
      const earlier = this.#replies.get(nameOfCall(reply.call));
      this.#replies.set(nameOfCall(reply.call), { ...reply, entry: name });
      this.expect(!this.#localCalls.has(nameOfCall(reply.call)), "L40", partition, () => {
        return `a call of ${name} has been answered without an entry already`;
      });
      if (!this.counts(!this.logs.resets.has(partition))) continue;
      this.expect(earlier === undefined, "L22", partition, () => {
        return `a call of ${name} has been committed in ${earlier?.entry} already`;
      });
    }
  }

  #onRequest(node: NodeId, sender: string, request: ClientRequest): void {
    if (!this.run.layoutOf(node).catalogue.rulesOf(request.key).isLinearizable) return;
    const partition = this.run.layoutOf(node).partitioner.of(request.key);
    const token = this.#tokens.get(partition) ?? 0;
    const arrival = { request, partition, step: ++this.#step, token };
    this.#arrivals.set(`${node} ${sender} ${request.id}`, arrival);
  }

  #onResponse(node: NodeId, sender: string, id: number, outcome: Outcome): void {
    const arrival = this.#arrivals.get(`${node} ${sender} ${id}`);
    this.#arrivals.delete(`${node} ${sender} ${id}`);
    if (arrival === undefined || outcome.kind === "failed") return;
    const { coordinator, sequence: token } = outcome.receipt;
    const { request, partition, step } = arrival;
    const layout = this.run.layoutOf(node);
    if (coordinator !== node || token === undefined) return;
    // The request's bucket may have moved to another partition meanwhile.
    if (!this.counts(layout.partitioner.of(request.key) === partition)) return;
    this.logs.update();
    this.#tokens.set(partition, Math.max(token, this.#tokens.get(partition) ?? 0));
    const call = request.call && nameOfCall(boundToKeys(request.call, request.key, request.later));
    const reply = call === undefined ? undefined : this.#replies.get(call);
    if (reply?.token === token) return;
    const what = `${node} answered a ${request.operation} of ${request.key}`;
    const isLocal = request.call?.isLocal === true && layout.nodes.length === 1;
    if (isLocal) this.#localCalls.add(call!);
    if (layout.nodes.length === 1) this.#checkReserved(node, partition, token);
    const needsReply =
      request.call?.isResent === true || (request.call && !isLocal && outcome.kind === "stored");
    this.expect(needsReply !== true, "L22 or L25", partition, () => {
      return `${what}, but no chosen entry has that reply`;
    });
    const isConfirmed =
      (this.#confirmed.get(`${node} ${partition}`) ?? 0) > step ||
      isQuorum(layout, partition, (voter) => voter === node);
    if (request.isUnconfirmed) {
      const hasFailure = laterOutcomesOf(outcome).some(({ kind }) => kind === "failed");
      return this.expect(isConfirmed || !hasFailure, "L47", partition, () => {
        return `${what} without a confirmation, although a command of its run has failed`;
      });
    }
    this.expect(isConfirmed, "L13 or L52", partition, () => {
      return `${what}, but no quorum has voted on a request that it sent afterwards`;
    });
    if (!this.counts(!this.logs.resets.has(partition))) return;
    this.expect(token >= arrival.token, "L20", partition, () => {
      return `${what} with the token ${token}, after ${arrival.token} had been returned`;
    });
    if (this.logs.log(node, partition).tail === undefined) return;
    const term = this.logs.ballotOf(partition, this.logs.log(node, partition).promised);
    if (term === undefined || term.leader === node || request.operation !== "get") return;
    const answered = [request, ...request.later.slice(0, laterOutcomesOf(outcome).length)];
    for (const { key } of answered) this.#checkRow(node, partition, key, token);
  }

  #checkRow(node: NodeId, partition: number, key: Key, token: number): void {
    const last = this.#deltas.get(`${partition} ${key}`)?.findLast((each) => each.token <= token);
    const record = recordOf(this.run.storedRow(node, partition, key));
    // An absent row may have been collected.
    if (last === undefined || record === undefined) return;
    this.expect(record.absorbs(decodeRecord(last.delta)!), "L54 or L55", partition, () => {
      return `${node} answered a get of ${key} from a row that lacks the commit ${last.token}`;
    });
  }

  #checkReserved(node: NodeId, partition: number, token: number): void {
    const { tail, isDamaged } = this.logs.durableLog(node, partition);
    const floor = 1_000 * this.run.layoutOf(node).catalogue.logFenceMs;
    const next = tail === undefined ? 0 : tail.entry.token + tail.entry.groupSizes.length;
    this.expect(
      isDamaged || token <= floor || token < next + DIRECT_TOKENS,
      "L39",
      partition,
      () => {
        return `${node} returned the token ${token}, which its log has not reserved`;
      },
    );
  }
}

function nameOfCall({ timeMs, nonce, caller, keyHash }: CallId): string {
  return `${timeMs} ${nonce} ${caller} ${keyHash}`;
}
