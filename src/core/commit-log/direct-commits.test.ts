import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../model/keys/key.ts";
import { DIRECT_TOKENS, DirectCommits, DirectWrite } from "./direct-commits.ts";
import { ScriptedLeader } from "./leader.fixture.ts";

const [X, Y] = ["x", "y"] as [Key, Key];
const DIRECT = { onDirect: () => {} };

/** Returns the only member, whose first entry has the token 1. */
function soleLeader(): ScriptedLeader {
  const node = new ScriptedLeader(1).lead([]);
  node.propose("first", DIRECT);
  assert.deepEqual(node.takeEvents(), ["logged first", "merged first", "chosen [first] 1"]);
  return node;
}

test("direct commits: they keep the order of the queue, and wait behind an entry", () => {
  const node = soleLeader();
  node.propose("x", DIRECT);
  node.propose("", DIRECT);
  node.propose("y");
  node.propose("z", DIRECT);
  assert.equal(node.term.acceptsDirect(node.now), false);
  assert.deepEqual(node.takeEvents(), [
    "direct x",
    "logged y,z",
    "chosen [x] 2",
    "chosen [] 2",
    "merged y,z",
    "chosen [y] 3",
    "chosen [z] 3",
  ]);
  assert.deepEqual([node.env.pending.has(X), node.env.pending.isMerging], [false, false]);
  assert.equal(node.term.acceptsDirect(node.now), true);
  node.propose("", DIRECT);
  assert.deepEqual(node.takeEvents(), ["chosen [] 3"]);
});

test("direct commits: a plan that waits for a range is resumed after one", () => {
  const node = soleLeader();
  node.propose("x", DIRECT);
  assert.ok(node.term.awaitRanges([X], () => node.events.push("resumed")));
  assert.deepEqual(node.takeEvents(), ["direct x", "chosen [x] 2", "resumed"]);
});

test("direct commits: one that is late or withdrawn is dropped, and a refused one takes an entry", () => {
  for (const options of [{ deadlineAt: 0 }, { onSend: () => false }]) {
    const node = soleLeader();
    node.propose("x", { ...DIRECT, ...options });
    assert.deepEqual(node.takeEvents(), ["undone x", "dropped [x]"]);
  }
  const node = soleLeader();
  node.directResult = "refused";
  node.propose("x", DIRECT);
  assert.deepEqual(node.takeEvents(), ["logged x", "merged x", "chosen [x] 2"]);
  node.directResult = "full";
  node.propose("y", DIRECT);
  assert.deepEqual(node.takeEvents(), ["full", "undone y", "dropped [y]"]);
});

test("rule L39: the commit after the reserved tokens takes an entry, which reserves the next", () => {
  const node = soleLeader();
  for (let count = 1; count < DIRECT_TOKENS; count++) node.term.takeDirectToken();
  for (const [key, write] of [
    ["x", "direct x"],
    ["y", "logged y"],
    ["z", "direct z"],
  ] as const) {
    node.propose(key, DIRECT);
    assert.equal(node.takeEvents()[0], write);
  }
});

test("rule L37: a leader with other voters makes no direct commit", () => {
  const node = new ScriptedLeader().lead();
  node.propose("first");
  node.accept("b");
  assert.deepEqual([node.term.acceptsDirect(0), node.env.direct.isAllowed(0)], [false, false]);
});

test("rule L38: a key is durable only once the last of its direct commits is", () => {
  const { direct } = new ScriptedLeader(1).env;
  const events: string[] = [];
  const writes = [X, X, Y].map((key, at) => {
    const write = new DirectWrite(direct, [{ key }], () => events.push(`write ${at}`));
    direct.onStored(write);
    return write;
  });
  assert.equal(direct.isDurable(X), false);
  writes[0]!.onDurable(0);
  assert.deepEqual(
    [X, Y, "z" as Key].map((key) => direct.isDurable(key)),
    [false, false, true],
  );
  for (const key of [X, undefined]) {
    assert.ok(direct.awaitDurable(key, () => events.push(`read ${key ?? "all"}`)));
  }
  writes[1]!.onDurable(0);
  assert.deepEqual([direct.isDurable(X), direct.isDurable(Y)], [true, false]);
  writes[2]!.onDurable(0);
  assert.deepEqual(events, ["write 0", "write 1", "read x", "write 2", "read all"]);
  assert.ok(!direct.awaitDurable(undefined, () => {}));
});

test("rule L38: an outcome that has seen a direct commit follows its disk write", () => {
  const node = soleLeader();
  const write = new DirectWrite(node.env.direct, [{ key: X }], () => {});
  node.env.direct.onStored(write);
  node.propose("", DIRECT);
  assert.deepEqual(node.takeEvents(), []);
  write.onDurable(0);
  node.propose("y", DIRECT);
  assert.deepEqual(node.takeEvents(), ["chosen [] 1", "direct y", "chosen [y] 2"]);
  assert.equal(node.env.pending.isMerging, false);
});

test("direct commits: a full disk allows none", () => {
  const { layout } = new ScriptedLeader(1).env;
  const deps = { layout, hasLaterLayout: () => false, store: () => "refused" as const };
  assert.equal(new DirectCommits({ ...deps, isFull: () => true }).isAllowed(0), false);
});
