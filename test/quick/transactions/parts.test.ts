/** A batch across partitions has the results, failures and limits of a batch in one scope. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { utf8Decode } from "#src/core/base/utf8.ts";
import { TRANSACTIONS_BUCKET } from "#src/core/model/buckets/catalogue.ts";
import { AFTER_ALL } from "#src/core/model/buckets/index-entry.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { slotOf } from "#src/core/model/ring/slot.ts";
import {
  type AtomicItem,
  type AtomicCheck,
  decodeAtomicResults,
  decodeConflict,
} from "#src/core/protocol/atomic-batch.ts";
import { PART_BYTES_MAX, SCOPES_MAX } from "#src/core/protocol/cross-partition.ts";
import type { Failed, ResultOutcome } from "#src/core/protocol/outcomes.ts";
import { RANGE_END } from "#src/core/protocol/range.ts";
import { decisionKeyOf } from "#src/core/protocol/transaction-rows.ts";
import { FeedConsumer } from "#src/sim/cluster/journal-clients.ts";
import type { OpenRequest } from "../../support/scenarios/log-calls.ts";
import { PLAIN_GET, putOf } from "../../support/scenarios/one-member.ts";
import {
  absent,
  BUCKET,
  mutate,
  put,
  remove,
  type TestScope,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";
import { besideOf, writeWithoutFollower } from "../../support/scenarios/transaction-setup.ts";

const SMALL_SLICES = { collections: { rowLimits: { parts: 1, bytes: 1_024 }, sliceRows: 2 } };
const UNIQUE = { group: "users", indexes: { name: { paths: ["name"], unique: true } } } as const;
const ADA = JSON.stringify({ name: "ada" });

function failedChecksOf({ outcome }: OpenRequest): readonly unknown[] {
  const checks = decodeConflict((outcome as Failed).context)!;
  return checks.map(({ index, values }) => [index, values?.map((value) => utf8Decode(value))]);
}

test("parts: the results are in the order of the items, with the tokens of their own logs", () => {
  const { low, middle, high, commit, sendTo, checkOf, settle } = transactionCluster();
  const before = sendTo(low.key, "incr").token!;
  sendTo(middle.key, "incr");
  const items = [
    put(high.key, "1"),
    remove(low.keyOf("b")),
    remove(middle.key),
    put(low.key, "2"),
    remove(high.keyOf("b")),
  ];
  const results = decodeAtomicResults((commit(items).outcome as ResultOutcome).result)!;
  assert.deepEqual(
    results.map(({ existed }) => existed),
    [false, false, true, false, false],
  );
  assert.deepEqual(
    results.map(({ version }) => version),
    items.map(({ key }) => checkOf(key).version),
  );
  assert.deepEqual(
    results.map(({ token }) => token !== undefined),
    [false, true, true, true, false],
  );
  const token = results[3]!.token!;
  assert.ok(before < token && token < sendTo(low.key, "incr").token!);
  settle();
});

test("parts: a conflict names its checks by their positions in the whole batch", () => {
  const { low, middle, high, commit, sendTo, steps, settle } = transactionCluster();
  const keys = [high.key, low.key, middle.key, low.keyOf("b"), middle.keyOf("b"), high.keyOf("b")];
  const checks = keys.map(absent);
  sendTo(middle.keyOf("b"), "set m");
  assert.deepEqual(failedChecksOf(commit([mutate(low.key)], { checks })), [[4, ["m"]]]);
  // The home prepares no part if one of its own checks fails already.
  const sent = steps.length;
  sendTo(high.keyOf("b"), "set h");
  assert.deepEqual(failedChecksOf(commit([mutate(low.key)], { checks })), [[5, ["h"]]]);
  assert.equal(steps.length, sent);
  settle();
});

test("parts: an item that fails in any scope leaves all scopes unchanged", () => {
  const { low, middle, high, commit, sendTo, holdsOf, read, settle } = transactionCluster();
  const scopes = [low, middle, high];
  for (const scope of scopes) {
    sendTo(scope.keyOf("text"), "set text");
    const items = [...scopes.map(({ key }) => mutate(key)), mutate(scope.keyOf("text"))];
    assert.equal(commit(items).result, "NOT_A_NUMBER");
    assert.deepEqual(
      scopes.flatMap((each) => holdsOf(each)),
      [],
    );
  }
  assert.deepEqual(
    scopes.map(({ key }) => read(key)),
    Array(3).fill("not-found"),
  );
  settle();
});

test("parts: a failed check of any scope is reported in place of a failed item", () => {
  const { low, middle, high, commit, sendTo, holdResponses, settle } = transactionCluster();
  sendTo(low.key, "set text");
  sendTo(middle.key, "hset field value");
  assert.equal(commit([low, middle, high].map(({ key }) => mutate(key))).result, "NOT_A_NUMBER");
  for (const { keyOf: keyIn } of [middle, high]) {
    const prepared = holdResponses("prepare", low);
    const open = commit([mutate(low.key), mutate(high.key)], { checks: [absent(keyIn("b"))] });
    sendTo(keyIn("b"), "set new");
    prepared.release();
    assert.equal(open.result, "CONFLICT");
    assert.deepEqual(failedChecksOf(open), [[0, ["new"]]]);
  }
  settle();
});

for (const place of ["low", "high"] as const) {
  const role = place === "high" ? "home" : "participant";
  test(`parts: the range check of a ${role} sees a pending change`, () => {
    const cluster = transactionCluster();
    const { low, high, commit, holdLog, holdResponses, sendTo, resultOf, settle } = cluster;
    const [scope, other] = place === "low" ? [low, high] : [high, low];
    const checks = [{ ...absent(scope.prefix), bounds: { from: "", to: RANGE_END } }];
    assert.equal(commit([mutate(other.key)], { checks }).result, "result");
    const [entries, prepared] = [holdLog(scope), holdResponses("prepare")];
    if (place === "low") sendTo(scope.key, "incr");
    const open = commit([mutate(other.key)], { checks });
    if (place === "high") sendTo(scope.key, "incr");
    prepared.release();
    entries.release();
    assert.deepEqual([resultOf(open), cluster.read(other.key)], ["CONFLICT", "1"]);
    settle();
  });

  test(`parts: the unique index and the index check of a ${role} see a pending change`, () => {
    const { findScope, commit, holdLog, sendTo, read, resultOf, settle } = transactionCluster({
      buckets: { users: UNIQUE },
    });
    const users = findScope(() => true, "users");
    const other = findScope(({ leader }) => leader !== users.leader);
    const key = place === "high" ? users.key : other.key;
    const all = { from: "", to: AFTER_ALL };
    const index = { paths: ["name"], reverse: false, entries: all, positions: all };
    const checks = [{ ...absent(users.key), index }];
    assert.equal(commit([mutate(other.key)], { checks, key }).result, "result");
    const entries = holdLog(users);
    sendTo(users.keyOf("b"), "", putOf(ADA));
    const opens = [
      commit([mutate(other.key)], { checks, key }),
      commit([mutate(other.key), put(users.key, ADA)], { key }),
    ];
    entries.release();
    assert.deepEqual(opens.map(resultOf), ["CONFLICT", "UNIQUE_VIOLATION"]);
    sendTo(users.keyOf("b"), "getdel");
    assert.equal(commit([mutate(other.key), put(users.key, ADA)], { key }).result, "result");
    assert.equal(sendTo(users.keyOf("c"), "", putOf(ADA)).result, "UNIQUE_VIOLATION");
    assert.equal(read(other.key), "2");
    settle();
  });

  test(`parts: the size limit of a bucket applies to a ${role}`, () => {
    const { findScope, commit, sendTo, read, resultOf, settle } = transactionCluster({
      buckets: { small: { group: "small", maxKeys: 2, policy: "reject" } },
    });
    const small = findScope(() => true, "small");
    const other = findScope(({ leader }) => leader !== small.leader);
    const add = (name: string, checks: readonly AtomicCheck[] = []): unknown => {
      const items = [put(small.keyOf(name), "1"), mutate(other.key)];
      return resultOf(commit(items, { checks, key: items[place === "high" ? 0 : 1]!.key }));
    };
    assert.deepEqual([add("a"), add("b"), add("c")], ["result", "result", "BUCKET_FULL"]);
    for (const name of ["a", "b"]) sendTo(small.keyOf(name), "getdel");
    assert.deepEqual([add("d"), add("e"), read(other.key)], ["result", "result", "4"]);
    settle();
  });
}

for (const isInherited of [false, true]) {
  const which = isInherited ? "an inherited" : "an own";
  test(`parts: ${which} intent changes a large collection, and the feed shows it once`, () => {
    const journal = { retentionMs: 3_600_000 };
    const { sim, low, high, commit, holdSteps, endTerm, sendTo, resultOf, settle } =
      transactionCluster({ ...SMALL_SLICES, buckets: { [BUCKET]: { journal } } });
    resultOf(sendTo(low.key, "hset a 1 b 2 c 3"));
    resultOf(sendTo(low.keyOf("gone"), "hset a 1 b 2 c 3"));
    const { record } = new FeedConsumer(sim, new Random(1), BUCKET);
    sim.runFor(500);
    const finishes = holdSteps("apply");
    const items = [low, high].map(({ key }) => mutate(key, "hset d 4 e 5 f 6 g 7"));
    items.push(mutate(low.key, "hdel a"), remove(low.keyOf("gone")), put(low.keyOf("b"), "1"));
    assert.equal(resultOf(commit(items)), "result");
    if (isInherited) endTerm(low);
    finishes.release();
    const lengths = [low.key, high.key, low.keyOf("gone")].map((key) =>
      resultOf(sendTo(key, "hlen")),
    );
    assert.deepEqual(lengths, [6, 4, 0]);
    assert.equal(resultOf(sendTo(low.key, "hincrby g 1")), 8);
    sim.runFor(2_000);
    assert.equal(
      record.writes.filter(({ rows }) => rows.some(({ key }) => key === low.keyOf("b"))).length,
      1,
    );
    settle();
  });
}

test("parts: each key gets the TTL of its item, of the request, or of its own bucket", () => {
  const { sim, low, high, commit, read, settle } = transactionCluster({
    buckets: { brief: { ttlMs: 200 } },
  });
  const keys = [low.key, low.keyOf("a", "brief"), high.keyOf("a", "brief"), low.keyOf("b")];
  commit([put(keys[0]!, "1"), put(keys[1]!, "1"), put(keys[2]!, "1"), put(keys[3]!, "1", 200)]);
  commit([put(low.keyOf("c"), "1"), put(high.key, "1")], { ttlMs: 200 });
  keys.push(low.keyOf("c"), high.key);
  assert.deepEqual(keys.map(read), Array(6).fill("1"));
  sim.runFor(200);
  assert.deepEqual(keys.map(read), ["1", ...Array(5).fill("not-found")]);
  settle();
});

test("parts: a transaction covers at most 100 scopes", () => {
  const { commit, stored, settle } = transactionCluster({ nodes: 1, replicas: 1 });
  const keys = Array.from({ length: SCOPES_MAX + 1 }, (_, at) => keyOf(BUCKET, `key ${at}`));
  assert.equal(new Set(keys.map(slotOf)).size, keys.length);
  const { code, needed, got } = commit(keys.map((key) => mutate(key))).outcome as Failed;
  assert.deepEqual([code, needed, got], ["CROSS_PARTITION", 100, 101]);
  const items = keys.slice(1).map((key) => mutate(key));
  assert.equal(commit(items, { forMs: 500 }).result, "result");
  settle();
  assert.deepEqual(
    keys.map((key) => stored(key)),
    [undefined, ...Array(SCOPES_MAX).fill("1")],
  );
});

test("parts: only the home may write more than 1 MiB", () => {
  const { low, high, commit, stored, resultOf, settle } = transactionCluster({
    nodes: 1,
    replicas: 1,
  });
  const half = "x".repeat(PART_BYTES_MAX / 2 - 100);
  const partOf = ({ keyOf: keyIn }: TestScope, names: string): AtomicItem[] =>
    names.split("").map((name) => put(keyIn(name), half));
  const large = [...partOf(low, "abc"), put(high.key, "1")];
  assert.equal(resultOf(commit(large, { key: high.key })), "VALUE_TOO_LARGE");
  assert.equal(stored(high.key), undefined);
  assert.equal(resultOf(commit([...partOf(low, "abc"), ...partOf(high, "ab")])), "result");
  settle();
  assert.deepEqual([stored(low.keyOf("c")), stored(high.keyOf("b"))], [half, half]);
});

test("parts: a Dynamo bucket and a key that names no part are refused", () => {
  const { low, middle, high, commit, steps, read, settle } = transactionCluster();
  const items = [put(low.keyOf("a", "default"), "1"), put(middle.key, "1"), put(high.key, "1")];
  assert.equal(commit(items).result, "KIND_MISMATCH");
  for (const key of [low.key, high.keyOf("b")]) {
    assert.equal(commit(items.slice(1), { key }).result, "INVALID_REQUEST");
  }
  assert.deepEqual([steps, read(high.key)], [[], "not-found"]);
  settle();
});

for (const nodes of [1, 3]) {
  test(`rule X12: no request of a client uses the reserved bucket, with ${nodes} of 3 nodes`, () => {
    const { sim, low, high, commit, sendTo, decisionOf, resultOf, settle } = transactionCluster({
      nodes,
      replicas: nodes,
    });
    commit([mutate(low.key), mutate(high.key)]);
    const decision = decisionOf(high);
    const key = decisionKeyOf(sim.layout.partitioner, high.partition, 0);
    const [inLow, inHigh] = [low, high].map((scope) => scope.keyOf("a", TRANSACTIONS_BUCKET));
    const opens = [
      sendTo(key, "", PLAIN_GET),
      sendTo(key, "", putOf("1")),
      sendTo(key, "getdel"),
      commit([remove(key), mutate(high.key)], { key: high.key }),
      commit([mutate(low.key), put(inLow!, "1"), mutate(high.key)]),
      commit([mutate(low.key), mutate(high.key)], { checks: [absent(inHigh!)] }),
    ];
    assert.deepEqual(opens.map(resultOf), Array(opens.length).fill("INVALID_REQUEST"));
    assert.deepEqual(decisionOf(high), decision);
    settle();
  });
}

test("parts: any ID of a client's transaction is valid in all scopes", () => {
  const { low, high, commit, settle } = transactionCluster();
  const turn = { id: Number.MAX_SAFE_INTEGER, isRerun: false, waitedMs: 0, turnMs: 100 };
  assert.equal(commit([mutate(low.key), mutate(high.key)], { turn }).result, "result");
  settle();
});

for (const place of ["low", "high"] as const) {
  const role = place === "high" ? "home" : "participant";
  test(`parts: a ${role} that has missed a write reads the checked key from a quorum`, () => {
    const cluster = transactionCluster();
    const { sim, low, high, commit, stored, resultOf, settle } = cluster;
    const [scope, other] = place === "low" ? [low, high] : [high, low];
    writeWithoutFollower(cluster, scope, "incr");
    sim.node(scope.leader).crash();
    assert.equal(stored(scope.key, scope.follower), undefined);
    const open = commit([mutate(other.key)], { checks: [absent(scope.key)] });
    assert.equal(resultOf(open), "CONFLICT");
    settle();
  });
}

test("parts: an intent keeps its room under a size limit until it is finished", () => {
  const roomAfter = (isFinished: boolean): number => {
    const cluster = transactionCluster({ buckets: { small: { maxKeys: 48, policy: "reject" } } });
    const { low, high, commit, holdSteps, sendTo } = cluster;
    const beside = besideOf(cluster, low);
    if (!isFinished) holdSteps("apply");
    assert.equal(commit([put(low.keyOf("a", "small"), "1"), put(high.key, "1")]).result, "result");
    let room = 0;
    while (sendTo(beside.keyOf(`${room}`, "small"), "incr", {}, 4).result !== "BUCKET_FULL") room++;
    return room;
  };
  assert.equal(roomAfter(false), roomAfter(true));
});
