import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../model/keys/key.ts";
import { ScriptedLeader, tailOf } from "./leader.fixture.ts";
import type { LogTail } from "./messages.ts";

/** An entry with these keys takes two slices. */
const LARGE = "a,b,c,d,e";

/** Passes an entry of another leader to the node's acceptor, and returns its rejection. */
function offer(node: ScriptedLeader, tail: LogTail, changes: object = {}) {
  const request = { kind: "log-accept", partition: 0, epoch: 1, canUseReserve: false } as const;
  return node.env.acceptor.handle(node.now, { ...request, ...tail, ...changes }, () => {});
}

test("acceptor: it merges the previous entry, and reports the rows that enter its log", () => {
  const node = new ScriptedLeader();
  assert.equal(offer(node, tailOf(1, 5, "v", "w"), { previous: undefined }), "gap");
  node.now = 3;
  offer(node, tailOf(1, 5, "v", "w"));
  assert.deepEqual(node.takeEvents(), ["merged v as news", "logged v,w"]);
  assert.equal(node.env.store.log(0).acceptedAt, 3);
  offer(node, tailOf(1, 6, "w", "x"), { previous: undefined });
  assert.deepEqual(node.takeEvents(), ["merged w as news", "logged x"]);
  assert.equal(offer(node, tailOf(1, 8, "y", "z"), { previous: undefined }), "gap");
  assert.equal(offer(node, tailOf(2, 7, "y", "z"), { previous: undefined }), "gap");
});

test("acceptor: a former leader merges the previous entry of the next ballot", () => {
  const node = new ScriptedLeader().lead();
  node.propose("x");
  node.accept("b");
  node.leader.resign(0);
  node.takeEvents();
  offer(node, tailOf(2, 3, "y", "z"));
  assert.deepEqual(node.takeEvents(), ["merged y as news", "logged y,z"]);
});

for (const space of ["logSpace", "rowSpace", "journalSpace"] as const) {
  test(`acceptor: without ${space}, it stores only an entry that may use the reserve`, () => {
    const node = new ScriptedLeader();
    node[space] = "reserve";
    assert.equal(offer(node, tailOf(1, 5, "x", "y")), "full");
    assert.equal(node.tail, undefined);
    assert.equal(offer(node, tailOf(1, 5, "x", "y"), { canUseReserve: true }), undefined);
  });
}

test("acceptor: it holds the keys of both entries of its tail, and no other", () => {
  const node = new ScriptedLeader();
  const held = () =>
    ["x", "y", "z", "other"].filter((key) => node.env.acceptor.holds(0, key as Key));
  assert.deepEqual(held(), []);
  const tail = tailOf(1, 5, "x", "y");
  const rows = [...tail.entry.rows, ...tailOf(1, 5, "x", "z").entry.rows];
  offer(node, { ...tail, entry: { ...tail.entry, rows, groupSizes: [2] } });
  assert.deepEqual(held(), ["x", "y", "z"]);
});

test("rule L42: an acceptor merges a large entry from its first row under a new ballot", () => {
  const node = new ScriptedLeader();
  assert.equal(offer(node, tailOf(1, 5, LARGE, "z")), "merging");
  assert.equal(offer(node, tailOf(2, 5, LARGE, "z")), "merging");
  assert.deepEqual(node.takeEvents(), ["merged a,b,c,d as news", "merged a,b,c,d as news"]);
});

test("acceptor: it accepts an entry behind a large one once its full log has space again", () => {
  const node = new ScriptedLeader();
  const twice = () => [1, 2].map(() => offer(node, tailOf(1, 5, LARGE, "z")));
  node.logSpace = "none";
  assert.deepEqual(twice(), ["merging", "full"]);
  node.logSpace = "free";
  assert.deepEqual(twice(), ["merging", undefined]);
});
