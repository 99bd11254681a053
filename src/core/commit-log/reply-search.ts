/**
 * Searches the recently chosen entries for the reply of a call, so that a leader can tell whether
 * the call has already been committed. Each node keeps the replies in its `reply-store.ts`, and
 * records here which entries it has seen. See docs/internals/exactly-once.md.
 *
 *     this node has its reply ────────────────────────────────▶ the reply
 *     this node has every entry that could hold the call ─────▶ absent
 *     otherwise ──▶ ask the other nodes ──one has the reply───▶ the reply
 *                          ├── together they have those entries ─▶ absent
 *                          └── some are still missing ───────────▶ unknown
 */
import { assert } from "../base/assert.ts";
import { Deadline, type DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import type { CallId } from "../protocol/call-id.ts";
import type { ReplyStore } from "./reply-store.ts";
import type { EntrySpan, LogEntry, ReplyRequest, ReplyResponse, StoredReply } from "./messages.ts";

const SPANS_MAX = 256;
const SEARCH = { rounds: 4, roundMs: 100 };

/** A call is absent if no chosen entry has it, and unknown if no node can tell any more. */
export type ReplyLookup = StoredReply | "absent" | "unknown";

/** What the other nodes have reported about one call. */
interface Search {
  readonly request: ReplyRequest;
  readonly deadline: Deadline;
  readonly spans: Map<NodeId, readonly EntrySpan[]>;
  readonly waiters: ((now: Instant) => void)[];
  reply: StoredReply | undefined;
  round: number;
}

export interface ReplyEnv {
  readonly self: NodeId;
  readonly replyStore: ReplyStore;
  readonly deadlines: DeadlineWheel;
  readonly layout: () => Layout;
  readonly isUp: (node: NodeId) => boolean;
  readonly send: (to: NodeId, request: ReplyRequest) => void;
}

export class ReplySearch {
  readonly #env: ReplyEnv;
  /** By partition, in the order of the log. */
  readonly #spans: ((EntrySpan & { last: number })[] | undefined)[] = [];
  readonly #searches: Map<string, Search> = new Map();

  constructor(env: ReplyEnv) {
    this.#env = env;
  }

  /** Call this for a chosen entry. A new term repeats the last two. */
  add(now: Instant, partition: number, sequence: number, entry: LogEntry): void {
    const spans = (this.#spans[partition] ??= []);
    const span = spans.at(-1);
    if (span === undefined || sequence > span.last + 1) {
      if (spans.push({ first: sequence, last: sequence, fenceMs: entry.fenceMs }) > SPANS_MAX) {
        spans.shift();
      }
    } else if (sequence > span.last) span.last = sequence;
    else if (sequence >= span.last - 1) return;
    else {
      // The log has been reset, and uses its sequences again.
      spans.length = 0;
      return this.add(now, partition, sequence, entry);
    }
    if (entry.replies.length === 0) return;
    this.#env.replyStore.add(now, partition, entry.replies);
  }

  /** Returns the reply if this node has it. */
  #find(partition: number, call: CallId): StoredReply | undefined {
    const last = this.#env.replyStore.find(partition, call).at(-1);
    return last && { token: last.token, outcome: last.payload };
  }

  /** For the leader, whose last chosen entry is `sequence`. See `Term.lookUp`. */
  lookUp(
    now: Instant,
    partition: number,
    sequence: number,
    call: CallId,
    resume: (now: Instant) => void,
  ): ReplyLookup | undefined {
    const last = this.#spans[partition]?.at(-1)?.last ?? -1;
    assert(last >= sequence, "the leader lacks the replies of its own entry {}", sequence);
    const reply = this.#find(partition, call);
    // Rule L22: The call has been committed, and must get the outcome that it had then.
    if (reply !== undefined) return reply;
    const own = this.#spansFor(partition, call);
    if (this.#rulesOut(own, sequence, call)) return "absent";
    const request = { kind: "log-reply-request", partition, call } as const;
    const search = this.#searches.get(nameOf(request)) ?? this.#startSearch(now, request);
    if (search.reply !== undefined) return search.reply;
    const all = [own, ...search.spans.values()].flat().sort((one, other) => one.last - other.last);
    if (this.#rulesOut(all, sequence, call)) return "absent";
    // A request that is not resent can start again with a new ID, so it asks only once.
    const isOver = call.isResent
      ? search.round >= SEARCH.rounds
      : search.round > 0 || this.#awaited(search).length === 0;
    if (isOver) return "unknown";
    search.waiters.push(resume);
    return undefined;
  }

  /** Whether spans that are sorted by `last` lead from `sequence` back to before the call. */
  #rulesOut(spans: readonly EntrySpan[], sequence: number, { timeMs }: CallId): boolean {
    let missing = sequence;
    // Rule L23: The reply may be in any entry that no span covers, back to one whose fence is
    // before the call. `missing` is the latest entry that has not been searched.
    for (let at = spans.length - 1; at >= 0 && spans[at]!.last >= missing; at--) {
      if (timeMs > spans[at]!.fenceMs) return true;
      missing = Math.min(missing, spans[at]!.first - 1);
    }
    return false;
  }

  responseTo({ partition, call }: ReplyRequest): ReplyResponse {
    const known = this.#spansFor(partition, call);
    const from = known.findLastIndex(({ fenceMs }) => fenceMs < call.timeMs);
    const spans = known.slice(Math.max(0, from)).map((span) => ({ ...span }));
    const reply = this.#find(partition, call);
    return { kind: "log-reply-response", partition, call, spans, reply };
  }

  onResponse(now: Instant, from: NodeId, response: ReplyResponse): void {
    const search = this.#searches.get(nameOf(response));
    if (search === undefined) return;
    const { reply, spans } = response;
    search.spans.set(from, spans);
    search.reply ??= reply && { token: reply.token, outcome: Uint8Array.from(reply.outcome) };
    for (const resume of search.waiters.splice(0)) resume(now);
  }

  #spansFor(partition: number, call: CallId): readonly EntrySpan[] {
    // Rule L24: The spans would claim a search of entries whose replies are gone.
    if (this.#env.replyStore.mayHaveForgotten(partition, call)) return [];
    return this.#spans[partition] ?? [];
  }

  #startSearch(now: Instant, request: ReplyRequest): Search {
    const deadline = new Deadline({ onDeadline: (at) => this.#nextRound(at, search) });
    const spans = new Map();
    const search: Search = { request, deadline, spans, waiters: [], reply: undefined, round: 0 };
    this.#searches.set(nameOf(request), search);
    this.#ask(now, search);
    return search;
  }

  /** The result stays for a while, because a request looks it up before each run of its plan. */
  #nextRound(now: Instant, search: Search): void {
    search.round++;
    for (const resume of search.waiters.splice(0)) resume(now);
    if (search.round >= SEARCH.rounds) this.#searches.delete(nameOf(search.request));
    else if (search.waiters.length > 0) this.#ask(now, search);
    else this.#env.deadlines.set(search.deadline, now + SEARCH.roundMs);
  }

  #ask(now: Instant, search: Search): void {
    for (const node of this.#awaited(search)) this.#env.send(node, search.request);
    this.#env.deadlines.set(search.deadline, now + SEARCH.roundMs);
  }

  /** Later rounds ask all members, because the partition may have just moved. */
  #awaited({ request, round, spans }: Search): readonly NodeId[] {
    const { layout, self, isUp } = this.#env;
    const nodes =
      round === 0 ? layout().holders(request.partition).all : layout().nodes.map(({ id }) => id);
    return nodes.filter((node) => node !== self && isUp(node) && !spans.has(node));
  }
}

function nameOf({ partition, call }: Omit<ReplyRequest, "kind">): string {
  const { timeMs, nonce, caller, keyHash, isResent } = call;
  return `${partition} ${timeMs} ${nonce} ${caller} ${keyHash} ${isResent}`;
}
