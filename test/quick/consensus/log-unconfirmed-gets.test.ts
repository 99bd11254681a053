/** The gets that a leader answers without a confirmation. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { toFullKey } from "#src/client/request/user-key.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { runOf } from "#src/core/protocol/run.ts";
import { type Codec, json, type LinearizableBucket } from "#src/index.ts";
import { callCluster } from "../../support/scenarios/log-calls.ts";
import { KEY, logCluster } from "../../support/scenarios/log-cluster.ts";
import { simulatedStores } from "../../support/scenarios/simulated-store.ts";
import { put as putItem, transactionCluster } from "../../support/scenarios/transaction-cluster.ts";

const UNCONFIRMED = { isUnconfirmed: true };

test("rule L47: a former leader answers an unconfirmed get, but with no failure", () => {
  const { client, key, first, put, ask, send, isolate, check } = callCluster();
  const list = clientRequest({ operation: "get", key: client.keyOf("{0}list"), ...UNCONFIRMED });
  const get = clientRequest({ ...list, key });
  assert.equal(put(first, "1"), "ok");
  assert.equal(ask(first, "rpush x", { key: list.key }), 1);
  const cut = isolate(first);
  const runs = [
    [get, runOf(get, [get])],
    [list, runOf(get, [list]), runOf(get, [{ ...get, isUnconfirmed: false }])],
  ].map((requests) => requests.map((request) => send(first, "", request).result));
  assert.deepEqual(runs, [
    ["found", "found"],
    [undefined, undefined, undefined],
  ]);
  cut.release();
  check();
});

test("rule L47: an unconfirmed get waits until a pending change of its key is chosen", () => {
  const { first, put, startPut, send, hold, check } = callCluster();
  assert.equal(put(first, "1"), "ok");
  const votes = hold({ to: first, kind: "log-accepted" });
  startPut(first, "2");
  const read = send(first, "", UNCONFIRMED);
  assert.equal(read.result, undefined);
  votes.release();
  assert.equal(read.result, "found");
  check();
});

test("rule L47: an unconfirmed get waits for a held scope", () => {
  const { low, high, commit, holdSteps, sendTo, settle } = transactionCluster();
  const finishes = holdSteps("apply");
  assert.equal(commit([putItem(low.key, "5"), putItem(high.key, "5")]).result, "result");
  const read = sendTo(low.key, "", UNCONFIRMED);
  assert.equal(read.result, undefined);
  finishes.release();
  assert.equal(read.result, "found");
  settle();
});

/**
 * `KEY` changes from 1 to 2 after its leader is cut off. That leader goes on answering every
 * unconfirmed get of `stale`, and `other` is a key of another partition that changes from 1 to 0.
 */
async function withFormerLeader(codec: Codec<number> = json<number>()) {
  const { sim, first, partition, isolate } = logCluster();
  const { connect, finish } = simulatedStores(sim);
  const [writer, reader] = [connect(), connect()];
  const fresh = writer.db.bucket("linearizable", json<number>());
  const other = ["a", "b", "c", "d", "e", "f"].find((name) => {
    const at = sim.layout.partitioner.of(toFullKey(fresh.name, name));
    return at !== partition && sim.layout.owners(at)[0] !== first;
  })!;
  await finish(Promise.all([fresh.put(KEY, 1), fresh.put(other, 1)]));
  isolate(first);
  writer.backend.avoided = [first];
  await finish(Promise.all([fresh.put(KEY, 2), fresh.put(other, 0), fresh.put("{0}new", 2)]));
  const submit = reader.backend.submit.bind(reader.backend);
  reader.backend.submit = (request, settle) => {
    reader.backend.avoided = request.isUnconfirmed ? [] : [first];
    return submit(request, settle);
  };
  return { stale: reader.db.bucket("linearizable", codec), db: reader.db, fresh, other, finish };
}

type Stale = Awaited<ReturnType<typeof withFormerLeader>>;
/** It passes each value that it reads to `see`, and returns 2 unless the value is stale. */
type Reader = (
  stale: LinearizableBucket<number>,
  see: <V>(value: V) => V,
  setup: Stale,
) => Promise<unknown>;

const fail = (): never => assert.fail("the error of a stale run has reached the caller");
const READERS: Record<string, Reader> = {
  "the result of a transaction without writes": (stale, see) =>
    stale.transaction(async (tx) => see(await tx.get(KEY))),
  "a result that rests on an absent key": (stale, see) =>
    stale.transaction(async (tx) => see((await tx.get("{0}new")) ?? 1)),
  "a result that is checked in two partitions without holds": (stale, see, { other }) =>
    stale.transaction(async (tx) => see((await tx.get(KEY))!) + (await tx.get(other))!),
  "the error of a transaction": (stale, see) =>
    stale.transaction(async (tx) => (see(await tx.get(KEY)) === 1 ? fail() : 2)),
  "an error that follows a refused read": (stale, see, { db }) =>
    stale.transaction(async (tx) =>
      see(await tx.get(KEY)) === 1 ? tx.in(db.bucket("_transactions")).get("a") : 2,
    ),
  "the refusal of a commit": (stale, see) =>
    stale.transaction(async (tx) => {
      if (see(await tx.get(KEY)) === 1) for (let at = 0; at < 20_000; at++) tx.delete(`{0}${at}`);
      return 2;
    }),
  "the result of an update without a write": (stale, see) =>
    stale.update("{0}new", (value) => (see(value ?? 1), value)),
  "the error of an update": (stale, see) =>
    stale.update(KEY, (value) => (see(value) === 1 ? fail() : value)),
  "the write of an update": (stale, see) => stale.update(KEY, (value) => see(value)),
};

for (const [subject, read] of Object.entries(READERS)) {
  test(`rule L48: ${subject} never comes from a former leader`, async () => {
    const setup = await withFormerLeader();
    const seen: unknown[] = [];
    const result = await setup.finish(
      read(setup.stale, (value) => (seen.push(value), value), setup),
    );
    assert.deepEqual([result, seen], [2, [1, 2]]);
  });
}

test("rule L48: the error of a codec never comes from a former leader", async () => {
  const [plain, seen] = [json<number>(), [] as number[]];
  const decode = (bytes: Uint8Array): number => {
    seen.push(plain.decode(bytes));
    return seen.at(-1) === 1 ? fail() : seen.at(-1)!;
  };
  const { stale, finish } = await withFormerLeader({
    name: "strict",
    encode: (value) => plain.encode(value),
    decode,
  });
  assert.equal(await finish(stale.transaction((tx) => tx.get(KEY))), 2);
  assert.equal(await finish(stale.update(KEY, (value) => value)), 2);
  assert.equal(seen.filter((value) => value === 1).length, 2);
});

test("rule L48: a get that no check covers is confirmed", async () => {
  const { stale, finish } = await withFormerLeader();
  const { late } = await finish(stale.transaction((tx) => ({ late: tx.get(KEY) })));
  const values = [
    late,
    stale.transaction((tx) => tx.outside(() => stale.get(KEY))),
    stale.transaction((tx) => tx.get(KEY), { retries: 0 }),
  ];
  assert.deepEqual(await finish(Promise.all(values)), [2, 2, 2]);
  await assert.rejects(stale.get(KEY, UNCONFIRMED as {}), { code: "INVALID_ARGUMENT" });
});

test("a transaction without writes ends within three runs, although a former leader keeps answering", async () => {
  const { stale, fresh, finish } = await withFormerLeader();
  let [runs, isOver] = [0, false];
  const writes = (async () => {
    for (let value = 3; !isOver; value++) await fresh.put("{0}new", value);
  })();
  // Only the second run finds the busy key, so its turn does not cover that.
  const read = stale.transaction(
    async (tx) => (runs++, (await tx.get(KEY)) === 2 && tx.get("{0}new")),
  );
  assert.ok(await finish(read));
  isOver = true;
  await finish(writes);
  assert.ok(runs <= 3, `it has needed ${runs} runs`);
});
