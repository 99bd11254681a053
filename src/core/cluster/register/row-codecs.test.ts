import assert from "node:assert/strict";
import { test } from "node:test";
import type { Ballot } from "../../protocol/ballot.ts";
import { COUNTER_MAX, NO_BALLOT } from "../../protocol/ballot.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { Random } from "../../base/random.ts";
import type { RegisterContent } from "./content.ts";
import { applyOperation, decodeContent, findOperation, encodeContent } from "./content.ts";
import { OPERATION_HISTORY_MAX } from "./content.ts";
import type { AcceptorState } from "./acceptor-state.ts";
import { decodeAcceptorState, encodeAcceptorState } from "./acceptor-state.ts";
import { INPUTS } from "../../wire/mutator.fixture.ts";

const MARGIN = 16;

const ballot = (counter: number): Ballot => ({ counter, proposer: 77 });
const operations = Array.from({ length: OPERATION_HISTORY_MAX }, (_, at) => ({
  id: Number.MAX_SAFE_INTEGER - at,
  counter: COUNTER_MAX - at,
}));

const contents: readonly RegisterContent[] = [
  { value: undefined, operations: [], evictedCounter: 0 },
  { value: EMPTY_BYTES, operations: [], evictedCounter: 300 },
  { value: Uint8Array.of(1, 2, 3), operations: [{ id: 1, counter: 9 }], evictedCounter: 8 },
  { value: undefined, operations, evictedCounter: COUNTER_MAX },
];
const empty = encodeContent(contents[0]!);
const votes: readonly AcceptorState[] = [
  { promise: ballot(1), accepted: NO_BALLOT, value: EMPTY_BYTES },
  { promise: ballot(5), accepted: ballot(5), value: empty },
  { promise: ballot(300), accepted: ballot(5), value: encodeContent(contents[2]!) },
];

test("content: round-trips, and a prefix decodes only if it is valid itself", () => {
  for (const content of contents) {
    const bytes = encodeContent(content);
    assert.deepEqual(decodeContent(bytes), content);
    for (let end = 0; end < bytes.length; end++) {
      const part = decodeContent(bytes.subarray(0, end));
      if (part !== undefined) assert.deepEqual(encodeContent(part), bytes.slice(0, end));
    }
  }
});

test("content: a counter or a history beyond its limit is malformed", () => {
  const content = { value: undefined, operations: [], evictedCounter: 0 };
  const counter = COUNTER_MAX + 1;
  for (const wrong of [{ evictedCounter: counter }, { operations: [{ id: 1, counter }] }]) {
    assert.equal(decodeContent(encodeContent({ ...content, ...wrong })), undefined);
  }
  const full = encodeContent({ ...content, operations });
  const ninth = encodeContent({ ...content, operations: [{ id: 1, counter: 1 }] }).subarray(4);
  const long = Uint8Array.of(...full.with(3, OPERATION_HISTORY_MAX + 1), ...ninth);
  assert.equal(decodeContent(long), undefined);
});

test("content: keeps the last eight operations and the counter of the last evicted one", () => {
  let content: RegisterContent = { value: undefined, operations: [], evictedCounter: 3 };
  for (let at = 1; at <= 20; at++) {
    content = applyOperation(content, { id: at, counter: 10 * at }, Uint8Array.of(at));
    const first = Math.max(1, at - OPERATION_HISTORY_MAX + 1);
    for (let id = 1; id <= 21; id++) {
      assert.equal(findOperation(content, id) !== undefined, id >= first && id <= at);
    }
    assert.equal(content.evictedCounter, first === 1 ? 3 : 10 * (first - 1));
    assert.deepEqual(content.value, Uint8Array.of(at));
  }
});

test("acceptor state: round-trips, and a prefix decodes only if it is a valid state itself", () => {
  for (const vote of votes) {
    const bytes = encodeAcceptorState(vote);
    assert.deepEqual(decodeAcceptorState(bytes), vote);
    for (let end = 0; end < bytes.length; end++) {
      const part = decodeAcceptorState(bytes.subarray(0, end));
      if (part !== undefined) assert.deepEqual(encodeAcceptorState(part), bytes.slice(0, end));
    }
  }
  // With small counters, the row adds about twenty bytes to the content.
  assert.equal(encodeAcceptorState(votes[1]!).length, 19 + empty.length);
});

test("acceptor state: impossible states are rejected as malformed", () => {
  const wrong: readonly AcceptorState[] = [
    { promise: ballot(4), accepted: ballot(5), value: empty },
    { promise: ballot(5), accepted: ballot(5), value: EMPTY_BYTES },
    { promise: ballot(5), accepted: NO_BALLOT, value: empty },
    { promise: ballot(COUNTER_MAX + 1), accepted: NO_BALLOT, value: EMPTY_BYTES },
  ];
  for (const vote of wrong) assert.equal(decodeAcceptorState(encodeAcceptorState(vote)), undefined);
  assert.equal(decodeAcceptorState(encodeAcceptorState(votes[0]!).with(0, 2)), undefined);
});

/** Each function decodes the bytes and encodes the result again. */
const CODECS: Readonly<Record<string, (bytes: Uint8Array) => Uint8Array | undefined>> = {
  content: (bytes) => {
    const content = decodeContent(bytes);
    return content === undefined ? undefined : encodeContent(content);
  },
  vote: (bytes) => {
    const vote = decodeAcceptorState(bytes);
    return vote === undefined ? undefined : encodeAcceptorState(vote);
  },
};
const ORIGINALS: Readonly<Record<string, readonly Uint8Array[]>> = {
  content: contents.map(encodeContent),
  vote: votes.map(encodeAcceptorState),
};

for (const [name, again] of Object.entries(CODECS)) {
  test(`${name}: decoding never throws, and every valid input has one canonical encoding`, () => {
    const random = new Random(`register ${name}`);
    let accepted = 0;
    for (let input = 0; input < INPUTS; input++) {
      const original = random.pick(ORIGINALS[name]!);
      const bytes = new Uint8Array(original.length + MARGIN);
      bytes.set(original);
      let end = original.length;
      for (let count = random.between(1, 4); count > 0; count--) {
        const at = random.integer(original.length);
        if (random.integer(4) === 0) end = random.integer(original.length + 8);
        else if (random.integer(2) === 0) bytes[at] = random.integer(256);
        else bytes[at]! ^= 1 << random.integer(8);
      }
      const form = again(bytes.subarray(0, end));
      if (form === undefined) continue;
      accepted++;
      assert.deepEqual(form, bytes.slice(0, end));
    }
    assert.ok(accepted > INPUTS / 100, `${accepted} accepted`);
  });
}
