import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import type { Key } from "../../model/ring/key.ts";
import type { StoredRegister } from "../paxos/acceptor-state.ts";
import { DAMAGED } from "../../storage/engine.ts";
import { MemoryEngine } from "../../storage/memory-engine.ts";
import { AcceptorStore } from "./acceptor-store.ts";

const HASH_SECRET = { high: 1, low: 2 };
const KEYS = ["locks/a", "locks/b", "locks/c"] as Key[];
const STATE: StoredRegister = {
  vote: { promise: { counter: 7, proposer: 1 }, accepted: NO_BALLOT, value: EMPTY_BYTES },
  floor: NO_BALLOT,
};

test("acceptor store: a partition counts as erased once the last erasure is durable", () => {
  const engine = new MemoryEngine({ completed() {}, failed() {} }, HASH_SECRET);
  const tokens: number[] = [];
  const rows = new AcceptorStore(engine, (writes, token) => {
    engine.write(writes, token);
    tokens.push(token);
  });
  const complete = (): void => {
    for (const token of tokens.splice(0)) rows.completed(0, token, "durable");
  };
  for (const key of KEYS) rows.store(0, key, STATE, () => {});
  complete();
  assert.equal(rows.erase(0, 2), false);
  complete();
  assert.equal(rows.erase(0, 2), false);
  assert.deepEqual(rows.scan(0, undefined, 3).entries, []);
  assert.equal(rows.erase(0, 2), false, "the erasure is not durable yet");
  complete();
  assert.equal(rows.erase(0, 2), true);
});

test("acceptor store: a promise stored after a full disk survives a restart", () => {
  const engine = new MemoryEngine({ completed() {}, failed() {} }, HASH_SECRET);
  const tokens: number[] = [];
  let isFull = true;
  const rows = new AcceptorStore(engine, (writes, token) => {
    if (!isFull) engine.write(writes, token);
    tokens.push(token);
  });
  const [key] = KEYS as [Key];
  rows.store(0, key, STATE, () => assert.fail("the disk was full"));
  rows.completed(0, tokens[0]!, "full");
  isFull = false;
  let isAcked = false;
  rows.store(0, key, STATE, () => (isAcked = true));
  rows.completed(0, tokens[1]!, "durable");
  assert.ok(isAcked);
  assert.deepEqual(new AcceptorStore(engine, () => {}).read(0, key), STATE);
});

test("acceptor store: a removal stores the highest floor in the same write", () => {
  const engine = new MemoryEngine({ completed() {}, failed() {} }, HASH_SECRET);
  const counts: number[] = [];
  const rows = new AcceptorStore(engine, (writes, token) => {
    engine.write(writes, token);
    counts.push(writes.length);
    rows.completed(0, token, "durable");
  });
  const [first, second, other] = KEYS as [Key, Key, Key];
  const high = { counter: 9, proposer: 1 };
  for (const key of KEYS) rows.store(0, key, STATE, () => {});
  rows.store(0, first, { vote: undefined, floor: high }, () => {});
  rows.store(0, second, { vote: undefined, floor: { counter: 8, proposer: 2 } }, () => {});
  assert.deepEqual(counts.slice(-2), [2, 2]);
  const next = new AcceptorStore(engine, () => {});
  for (const key of [first, second]) {
    assert.deepEqual(next.read(0, key), { vote: undefined, floor: high });
  }
  assert.deepEqual(next.read(0, other), { ...STATE, floor: high });
  assert.deepEqual(next.floor(1), NO_BALLOT);
});

test("acceptor store: an unreadable floor makes the whole partition read as damaged", () => {
  const engine = new MemoryEngine({ completed() {}, failed() {} }, HASH_SECRET);
  const rows = new AcceptorStore(
    {
      get: (partition, key) => (key === "floor-0" ? DAMAGED : engine.get(partition, key)),
      scan: (partition, from, limit) => engine.scan(partition, from, limit),
    },
    (writes, token) => {
      engine.write(writes, token);
      rows.completed(0, token, "durable");
    },
  );
  const [key] = KEYS as [Key];
  for (const partition of [0, 1]) rows.store(partition, key, STATE, () => {});
  assert.equal(rows.read(0, key), DAMAGED);
  assert.deepEqual(rows.read(1, key), STATE);
  let isRaised = false;
  rows.raiseFloor(0, 0, NO_BALLOT, () => (isRaised = true));
  assert.ok(isRaised);
  assert.deepEqual(rows.read(0, key), STATE);
});
