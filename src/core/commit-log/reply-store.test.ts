import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../base/bytes.ts";
import { DeadlineWheel } from "../base/deadlines.ts";
import { Random } from "../base/random.ts";
import { type CallId, writeCallId } from "../protocol/call-id.ts";
import { REPLY_HEAD_BYTES, ReplyStore, replyBytes, RETENTION_MS } from "./reply-store.ts";

function callAt(timeMs: number, nonce = 0, isResent = true): CallId {
  return { timeMs, nonce, caller: 0, keyHash: 0, isResent, ageMs: 0 };
}

/** The payload of each reply repeats its token. */
function encode(replies: readonly (readonly [CallId, number])[], bytes = 3): Uint8Array {
  const writer = new ByteWriter();
  for (const [call, token] of replies) {
    writeCallId(writer, call);
    writer.u64(token);
    writer.blob(new Uint8Array(bytes).fill(token));
  }
  return writer.finish();
}

function tokensOf(store: ReplyStore, partition: number, call: CallId): readonly number[] {
  return store.find(partition, call).map(({ token, payload }) => {
    assert.ok(payload.length > 0 && payload.every((byte) => byte === token % 256));
    return token;
  });
}

test("reply store: finds the replies of a call in its partition, oldest first", () => {
  const store = new ReplyStore(new DeadlineWheel());
  const calls = [callAt(20), callAt(30), callAt(10), callAt(20, 1), callAt(20)];
  const encoded = encode(calls.map((call, at) => [call, at + 1]));
  store.add(0, 0, encoded);
  encoded.fill(0);
  store.add(0, 2, encode([[callAt(20), 6]]));
  store.add(RETENTION_MS / 2, 0, encode([[callAt(20), 7]]));
  for (const [partition, call, tokens] of [
    [0, callAt(20), [1, 5, 7]],
    [0, callAt(30), [2]],
    [0, callAt(10), [3]],
    [0, callAt(20, 1), [4]],
    [0, callAt(30, 1), []],
    [0, callAt(25), []],
    [1, callAt(20), []],
    [2, callAt(20), [6]],
  ] as const) {
    assert.deepEqual(tokensOf(store, partition, call), tokens);
  }
});

test("reply store: a first request finds the reply of a resent one, and the reverse", () => {
  const store = new ReplyStore(new DeadlineWheel());
  const calls = [callAt(20), callAt(10), callAt(30, 0, false)];
  store.add(0, 0, encode(calls.map((call, at) => [call, at + 1])));
  const others = calls.map((call) => ({ ...call, isResent: !call.isResent, ageMs: 500 }));
  assert.deepEqual(
    others.map((call) => tokensOf(store, 0, call)),
    [[1], [2], [3]],
  );
});

test("reply store: keeps a reply for most of a minute, and then reports its time as forgotten", () => {
  const store = new ReplyStore(new DeadlineWheel());
  const add = (now: number, partition: number, timeMs: number): void => {
    store.add(now, partition, encode([[callAt(timeMs), 1]]));
  };
  const forgotten = (partition: number): readonly number[] => {
    return [10, 20, 21].filter((timeMs) => store.mayHaveForgotten(partition, callAt(timeMs)));
  };
  store.add(0, 0, encode([5, 20, 6].map((timeMs) => [callAt(timeMs), 255])));
  add(RETENTION_MS / 4, 0, 10);
  add(RETENTION_MS - 1, 1, 10);
  assert.deepEqual(forgotten(0), []);
  add(RETENTION_MS, 1, 10);
  assert.deepEqual([forgotten(0), forgotten(1)], [[10, 20], []]);
  assert.deepEqual([tokensOf(store, 0, callAt(20)), tokensOf(store, 0, callAt(10))], [[], [1]]);
  add(2 * RETENTION_MS - 2, 1, 10);
  assert.deepEqual([forgotten(0), forgotten(1)], [[10, 20], []]);
});

test("reply store: stays within its budget, and reports each reply that it has evicted", () => {
  const [bytesMax, outcomeBytes] = [256 * 1024, 500];
  const store = new ReplyStore(new DeadlineWheel(), bytesMax);
  const random = new Random(1);
  const added = Array.from({ length: 1_500 }, (_, token) => {
    // One partition is busy, and the times of the calls are not in order.
    const partition = token % 10 === 0 ? random.integer(3) : 3;
    const call = callAt(1 + token + random.integer(100), token);
    store.add(token, partition, encode([[call, token]], outcomeBytes));
    return { partition, call, token };
  });
  const kept = added.filter(({ partition, call, token }) => {
    const tokens = tokensOf(store, partition, call);
    assert.deepEqual(
      tokens,
      store.mayHaveForgotten(partition, call) ? tokens.slice(0, 1) : [token],
    );
    return tokens.length > 0;
  });
  const share = (kept.length * outcomeBytes) / bytesMax;
  assert.ok(share > 0.6 && share < 1, `the replies take ${share} of the budget`);
  assert.deepEqual(kept.slice(-200), added.slice(-200));
});

test("reply store: malformed replies end a search", () => {
  const store = new ReplyStore(new DeadlineWheel());
  const encoded = encode([
    [callAt(10), 1],
    [callAt(20), 2],
  ]);
  store.add(0, 0, encoded.subarray(0, -20));
  assert.deepEqual(tokensOf(store, 0, callAt(10)), [1]);
});

test("reply store: the size of replies is never underestimated", () => {
  const call = {
    timeMs: 1,
    nonce: 1,
    caller: 2 ** 48 - 1,
    keyHash: 1,
    isResent: true,
    ageMs: 2 ** 27 - 1,
  };
  const bytes = replyBytes({ call, outcome: new Uint8Array(200) });
  const { length } = encode([[call, 1]], 200);
  assert.ok(bytes >= length && bytes <= 200 + REPLY_HEAD_BYTES);
});

test("reply store: forgets each reply after its retention, without further writes", () => {
  const deadlines = new DeadlineWheel();
  const store = new ReplyStore(deadlines);
  const keptAt = (now: number): readonly number[] => {
    deadlines.advance(now);
    return [10, 20].flatMap((timeMs) => tokensOf(store, 0, callAt(timeMs)));
  };
  store.add(0, 0, encode([[callAt(10), 1]]));
  store.add(RETENTION_MS / 2, 0, encode([[callAt(20), 2]]));
  assert.deepEqual(keptAt(RETENTION_MS - 1), [1, 2]);
  assert.deepEqual(keptAt(RETENTION_MS), [2]);
  assert.deepEqual(keptAt(1.5 * RETENTION_MS), []);
  assert.deepEqual([store.mayHaveForgotten(0, callAt(20)), deadlines.count], [true, 0]);
  store.add(2 * RETENTION_MS, 0, encode([[callAt(20), 3]]));
  assert.deepEqual([keptAt(3 * RETENTION_MS - 1), keptAt(3 * RETENTION_MS)], [[3], []]);
});
