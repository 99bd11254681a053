import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../base/deadlines.ts";
import type { Layout } from "../model/ring/layout.ts";
import { type NodeId, nodeId } from "../model/node-id.ts";
import type { CallId } from "../protocol/call-id.ts";
import type { LogProposal } from "./proposal.ts";
import { encodeReplies, ReplyStore, RETENTION_MS } from "./reply-store.ts";
import { NO_ENTRY, type ReplyRequest } from "./messages.ts";
import { type ReplyLookup, ReplySearch } from "./reply-search.ts";

const [A, B, C, OUTSIDER, DOWN] = ["a", "b", "c", "outsider", "down"].map(nodeId) as [
  NodeId,
  NodeId,
  NodeId,
  NodeId,
  NodeId,
];
const LAYOUT = {
  holders: () => ({ all: [A, B, C, DOWN] }),
  nodes: [A, B, C, OUTSIDER, DOWN].map((id) => ({ id })),
} as unknown as Layout;

/** Entry n has one call, with the time 10 n and the nonce 0. Its token and its outcome are n. */
function callOf(sequence: number, changes: Partial<CallId> = {}): CallId {
  return {
    timeMs: 10 * sequence,
    nonce: 0,
    caller: 0,
    keyHash: 0,
    isResent: true,
    ageMs: 0,
    ...changes,
  };
}

function replyOf(sequence: number): ReplyLookup {
  return { token: sequence, outcome: Uint8Array.of(sequence) };
}

class TestNode {
  readonly deadlines: DeadlineWheel = new DeadlineWheel();
  readonly sent: [to: NodeId, request: ReplyRequest][] = [];
  readonly replies: ReplySearch = new ReplySearch({
    self: A,
    replyStore: new ReplyStore(new DeadlineWheel()),
    deadlines: this.deadlines,
    layout: () => LAYOUT,
    isUp: (node) => node !== DOWN,
    send: (to, request) => this.sent.push([to, request]),
  });
  now = 0;

  constructor(sequences: readonly number[]) {
    for (const sequence of sequences) this.add(sequence);
  }

  add(sequence: number, call = callOf(sequence, { isResent: false }), partition = 0): void {
    const proposal = { reply: { call, outcome: Uint8Array.of(sequence) } };
    const replies = encodeReplies([proposal as unknown as LogProposal], [sequence]);
    this.replies.add(this.now, partition, sequence, { ...NO_ENTRY, fenceMs: call.timeMs, replies });
  }

  /** Looks the call up, and again whenever there is news, as a request does. */
  lookUp(sequence: number, call: CallId, partition = 0): { result: ReplyLookup | undefined } {
    const open: { result: ReplyLookup | undefined } = { result: undefined };
    const resume = (now: number): void => {
      open.result = this.replies.lookUp(now, partition, sequence, call, resume);
    };
    resume(this.now);
    return open;
  }

  /** Answers the requests to one node, and overwrites the responses like a receive buffer. */
  hear(from: NodeId, other: TestNode): void {
    for (const [, request] of this.sent.filter(([to]) => to === from)) {
      const response = structuredClone(other.replies.responseTo(request));
      this.replies.onResponse(this.now, from, response);
      response.reply?.outcome.fill(0);
    }
  }

  /** Lets a round of the search pass, and returns the nodes that the next one asks. */
  nextRound(): readonly NodeId[] {
    this.sent.length = 0;
    this.deadlines.advance((this.now += 100));
    return this.sent.map(([to]) => to);
  }
}

test("rule L23: a call is absent only if the spans of all nodes leave no gap after its fence", () => {
  // The call can be in the entries from 3 on, because the fence of entry 3 equals its time.
  const call = callOf(3, { nonce: 1 });
  for (const [own, second, third, expected] of [
    [[1, 2, 3, 4, 5, 6], [], [], "absent"],
    [[2, 3, 4, 5, 6], [], [], "absent"],
    [[3, 4, 5, 6], [], [], "unknown"],
    [[1, 2, 4, 5, 6], [], [], "unknown"],
    [[1, 2, 3, 4, 6], [], [], "unknown"],
    [[6], [1, 2, 3, 4, 5], [], "absent"],
    [[6], [1, 2, 3, 4], [], "unknown"],
    [[6], [2, 3], [4, 5], "absent"],
    [[6], [4, 5], [2, 3], "absent"],
    [[6], [2], [4, 5], "unknown"],
    [[2, 3, 6], [5], [4], "absent"],
    [[6], [2, 4], [3, 5], "absent"],
    [[3, 4, 5, 6], [5], [2], "absent"],
    [[6], [8, 9], [1, 2, 3, 4], "unknown"],
    [[6], [8, 9], [1, 2, 3, 4, 5], "absent"],
    // A new term repeats the last two entries, and a late request can bring an older one.
    [[2, 3, 4, 5, 4, 5, 6, 5], [], [], "absent"],
    [[2, 3, 5, 4, 5, 6], [], [], "unknown"],
    [[4, 5, 6, 2, 6], [], [], "unknown"],
  ] as const) {
    const leader = new TestNode(own);
    const open = leader.lookUp(6, call);
    leader.hear(B, new TestNode(second));
    leader.hear(C, new TestNode(third));
    for (let round = 0; round < 4; round++) leader.nextRound();
    assert.equal(open.result, expected, JSON.stringify([own, second, third]));
  }
});

test("stored replies: a node answers from its own entries without asking", () => {
  const leader = new TestNode([1, 2, 3]);
  leader.add(4, callOf(3));
  const calls = [callOf(1), callOf(3), callOf(2, { nonce: 1 }), callOf(9, { isResent: false })];
  assert.deepEqual(
    calls.map((call) => leader.lookUp(4, call).result),
    [replyOf(1), replyOf(4), "absent", "absent"],
  );
  assert.deepEqual(leader.sent, []);
});

test("stored replies: a reset log stores the replies of the sequences that it uses again", () => {
  const leader = new TestNode([1, 2, 3, 4]);
  leader.add(2, callOf(7));
  leader.add(3, callOf(8));
  assert.deepEqual(leader.lookUp(3, callOf(7)).result, replyOf(2));
  assert.deepEqual(leader.lookUp(3, callOf(8)).result, replyOf(3));
});

test("stored replies: a search keeps a copy of the reply, also after a response without one", () => {
  const leader = new TestNode([5]);
  const open = leader.lookUp(5, callOf(3));
  leader.hear(B, new TestNode([2, 3, 4]));
  assert.deepEqual(open.result, replyOf(3));
  leader.hear(C, new TestNode([]));
  assert.deepEqual(leader.lookUp(5, callOf(3)).result, replyOf(3));
});

test("stored replies: a response counts only for its call, its kind of request and its log", () => {
  const other = new TestNode([1, 2, 3, 4]);
  for (const [answered, partition] of [
    [callOf(3, { nonce: 1 }), 0],
    [callOf(3, { caller: 1 }), 0],
    [callOf(3, { keyHash: 1 }), 0],
    [callOf(4), 0],
    // A node does not look for the replies of a first request.
    [callOf(3, { isResent: false }), 0],
    [callOf(3), 1],
  ] as const) {
    const leader = new TestNode([5]);
    for (const sequence of [1, 2, 3, 4]) other.add(sequence, callOf(sequence, { nonce: 2 }), 1);
    leader.add(5, callOf(5), 1);
    const open = leader.lookUp(5, answered, partition);
    leader.hear(B, other);
    assert.notEqual(open.result, undefined);
    assert.equal(leader.lookUp(5, callOf(3)).result, undefined);
  }
});

test("stored replies: a response does not grow with the entries that follow it", () => {
  const [leader, other] = [new TestNode([5]), new TestNode([1, 2])];
  const open = leader.lookUp(5, callOf(3));
  const response = other.replies.responseTo(leader.sent[0]![1]);
  for (const sequence of [3, 4]) other.add(sequence);
  leader.replies.onResponse(0, B, response);
  assert.equal(open.result, undefined);
});

test("rule L24: a node that has forgotten a reply rules the call out neither for itself nor for others", () => {
  const forgetful = new TestNode([1, 2, 3]);
  forgetful.now = RETENTION_MS;
  forgetful.add(4);
  const leader = new TestNode([5]);
  const opens = [forgetful.lookUp(4, callOf(3)), leader.lookUp(5, callOf(3))];
  const later = leader.lookUp(5, callOf(4, { nonce: 1 }));
  leader.hear(B, forgetful);
  assert.deepEqual(
    [...opens, later].map(({ result }) => result),
    [undefined, undefined, "absent"],
  );
});

test("stored replies: a resent call asks the holders, and then all silent members three times", () => {
  const leader = new TestNode([5]);
  const open = leader.lookUp(5, callOf(3));
  assert.deepEqual(
    leader.sent.map(([to]) => to),
    [B, C],
  );
  leader.hear(B, new TestNode([]));
  leader.hear(C, new TestNode([]));
  for (let round = 0; round < 3; round++) assert.deepEqual(leader.nextRound(), [OUTSIDER]);
  assert.equal(open.result, undefined);
  assert.deepEqual([leader.nextRound(), open.result], [[], "unknown"]);
  // A late response is ignored, and a later request has a search of its own.
  leader.replies.onResponse(
    0,
    B,
    new TestNode([3]).replies.responseTo({
      kind: "log-reply-request",
      partition: 0,
      call: callOf(3),
    }),
  );
  assert.equal(leader.lookUp(5, callOf(3)).result, undefined);
});

test("stored replies: a first request gives up after all responses, or after one round", () => {
  for (const hasSilentNode of [false, true]) {
    const leader = new TestNode([5]);
    const call = callOf(3, { isResent: false });
    const open = leader.lookUp(5, call);
    leader.hear(B, new TestNode([]));
    assert.equal(open.result, undefined);
    if (hasSilentNode) assert.deepEqual(leader.nextRound(), []);
    else leader.hear(C, new TestNode([]));
    assert.equal(open.result, "unknown");
    for (let round = 0; round < 4; round++) assert.deepEqual(leader.nextRound(), []);
    assert.equal(leader.lookUp(5, call).result, undefined);
  }
});

test("stored replies: a node keeps its latest spans, and reports only those that a call needs", () => {
  const node = new TestNode(Array.from({ length: 300 }, (_, at) => 2 * (at + 1)));
  const firstsFor = (call: CallId): readonly number[] => {
    const request = { kind: "log-reply-request", partition: 0, call } as const;
    return node.replies.responseTo(request).spans.map(({ first }) => first);
  };
  assert.deepEqual(firstsFor(callOf(598)), [596, 598, 600]);
  assert.deepEqual([firstsFor(callOf(1)).length, firstsFor(callOf(1)).at(-1)], [256, 600]);
});

test("stored replies: any number of consecutive entries are one span", () => {
  const leader = new TestNode(Array.from({ length: 300 }, (_, at) => at + 1));
  assert.equal(leader.lookUp(300, callOf(2, { nonce: 1 })).result, "absent");
});

test("stored replies: each reply has the token of its proposal", () => {
  const proposals = [1, 0, 2, 3].map((n) => {
    return { reply: n === 0 ? undefined : { call: callOf(n), outcome: Uint8Array.of(n) } };
  });
  const replies = encodeReplies(proposals as unknown as LogProposal[], [7, 8, 9, 9]);
  const leader = new TestNode([]);
  leader.replies.add(0, 0, 1, { ...NO_ENTRY, fenceMs: 30, replies });
  assert.deepEqual(
    [1, 2, 3].map((n) => leader.lookUp(1, callOf(n)).result),
    [7, 9, 9].map((token, at) => ({ token, outcome: Uint8Array.of(at + 1) })),
  );
});
