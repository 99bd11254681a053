/** A leader merges an entry of more than `SLICE_ROWS` rows over several turns. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../model/keys/key.ts";
import { ScriptedLeader, SLICE_ROWS, tailOf } from "./leader.fixture.ts";
import { handlingMs, NO_ENTRY } from "./messages.ts";
import { RESEND_MS } from "./term.ts";

const LARGE = "a,b,c,d,e,f,g,h,i";

function keys(count: number, prefix = "k"): string {
  return Array.from({ length: count }, (_, at) => prefix + at).join(",");
}

/** Returns a leader that has merged the first slice of a chosen entry. */
function merging(prepare?: (node: ScriptedLeader) => void): ScriptedLeader {
  const node = new ScriptedLeader().lead();
  prepare?.(node);
  node.propose(LARGE);
  node.accept("b");
  node.takeSent();
  assert.deepEqual(node.takeEvents(), [`logged ${LARGE}`, "merged a,b,c,d"]);
  return node;
}

function nextTurn(node: ScriptedLeader): readonly string[] {
  node.advance(1);
  return node.takeEvents();
}

test("large entries: the changes stay pending, and no other entry starts, until the last slice", () => {
  const node = merging();
  node.propose("z");
  node.accept("c");
  assert.deepEqual(node.takeEvents(), [], "a further vote merges nothing");
  assert.deepEqual(nextTurn(node), ["merged e,f,g,h"]);
  assert.deepEqual([node.term.isMerging, node.env.pending.has("a" as Key)], [true, true]);
  assert.deepEqual([node.takeSent(), node.env.store.log(0).isMerged], [[], false]);
  assert.deepEqual(nextTurn(node), ["merged i", `chosen [${LARGE}] 1`, "logged z"]);
  assert.deepEqual([node.term.isMerging, node.env.pending.has("a" as Key)], [false, false]);
  assert.deepEqual(node.journaled, [LARGE]);
});

test("large entries: an entry of whole slices takes no further turn", () => {
  const node = new ScriptedLeader().lead();
  node.propose(keys(2 * SLICE_ROWS));
  node.accept("b");
  assert.match(nextTurn(node).at(-1)!, /^chosen/);
});

test("large entries: the groups of one entry reach the journals in one turn", () => {
  const node = new ScriptedLeader().lead();
  node.propose(LARGE);
  node.propose("a,d,e", { isDependent: true });
  node.accept("b");
  assert.deepEqual(node.journaled, [LARGE, "a,d,e"]);
  assert.equal(node.term.isMerging, false);
});

test("large entries: commits share an entry only up to the rows of eight slices", () => {
  const node = new ScriptedLeader().lead();
  node.propose(keys(8 * SLICE_ROWS - 1));
  node.propose("x");
  node.propose("y");
  node.flush();
  assert.equal(node.tail.entry.rows.at(-1)!.key, "x");
});

test("large entries: a commit of up to eight slices starts its entry at once", () => {
  const node = new ScriptedLeader().lead();
  node.propose(keys(8 * SLICE_ROWS));
  assert.equal(node.takeSent().length, 2);
});

test("large entries: a full disk ends the term in any slice", () => {
  const node = merging();
  const { term } = node;
  node.rowSpace = "none";
  assert.equal(nextTurn(node)[0], "full");
  assert.deepEqual([term.isOver, node.env.store.log(0).isMerged], [true, false]);
  const noJournal = new ScriptedLeader().lead();
  noJournal.journalSpace = "none";
  noJournal.propose(LARGE);
  noJournal.accept("b");
  assert.deepEqual(noJournal.takeEvents().slice(0, 2), [`logged ${LARGE}`, "full"]);
});

test("rule L16: a term ends if an earlier slice of an entry has missed a damaged row", () => {
  const node = merging(({ damaged }) => damaged.add("a"));
  const { term } = node;
  node.advance(2);
  assert.ok(term.isOver);
});

test("rule L42: a new term merges the whole entry again", () => {
  const node = merging();
  node.term.end(node.now);
  assert.equal(nextTurn(node).at(-1), `unknown [${LARGE}]`);
  node.awaitTerm();
  node.advance(1);
  node.promise("b");
  node.accept("b");
  node.advance(2);
  const merged = node.takeEvents().filter((event) => /^merged|leading/.test(event));
  const slices = ["a,b,c,d", "e,f,g,h", "i"].map((list) => `merged ${list} as news`);
  assert.deepEqual(merged, [...slices, "leading"]);
});

test("large entries: a new leader merges the entry before the inherited one in slices too", () => {
  const node = new ScriptedLeader();
  node.awaitTerm();
  node.takeSent();
  node.promise("b", tailOf(0.5, 7, LARGE, "z"));
  assert.deepEqual([node.takeEvents(), node.takeSent()], [["merged a,b,c,d as news"], []]);
  node.advance(2);
  assert.equal(node.takeSent()[0], "b accept 7 [z] with previous");
});

test("large entries: the time to handle an entry grows with its rows and its bytes", () => {
  const { entry } = tailOf(1, 1, "x", keys(80));
  const large = { ...NO_ENTRY, replies: new Uint8Array(16 * 1024 * 100) };
  for (const [one, ms] of [
    [entry, 10],
    [large, 100],
  ] as const) {
    assert.equal(Math.round(handlingMs({ entry: one, previous: NO_ENTRY })), ms);
    assert.equal(Math.round(handlingMs({ entry: NO_ENTRY, previous: one })), ms);
  }
});

test("large entries: a request is repeated only after the time for the entries of its response", () => {
  const node = new ScriptedLeader().lead();
  node.propose(keys(800));
  assert.deepEqual(node.takeSent(), [], "the entry starts in the next turn");
  node.advance(1);
  node.takeSent();
  const waitMs = RESEND_MS.min + Math.floor(handlingMs(node.tail));
  for (const request of [/accept/, /prepare/]) {
    node.advance(waitMs);
    assert.deepEqual(node.takeSent(), []);
    node.advance(1);
    assert.match(node.takeSent()[0]!, request);
    node.leader.resign(node.now);
    node.awaitTerm();
    while (node.takeSent().length === 0) node.advance(1);
  }
});

test("large entries: only a leader's deletes reach its rows through the reserve of its disk", () => {
  for (const onlyDeletes of [true, false]) {
    const node = new ScriptedLeader().lead();
    const { term } = node;
    node.rowSpace = "reserve";
    node.propose(LARGE, { onlyDeletes });
    node.accept("b");
    node.advance(2);
    assert.equal(term.isOver, !onlyDeletes);
  }
});

test("large entries: a holder that is down gets its hints in slices", () => {
  const node = new ScriptedLeader().lead();
  node.down.add("c");
  node.propose("a,b,c,d,e,f,g,h");
  node.accept("b");
  assert.deepEqual(nextTurn(node).slice(-2), ["merged e,f,g,h", "hint a,b,c,d c"]);
  assert.deepEqual(nextTurn(node), ["hint e,f,g,h c", "chosen [a,b,c,d,e,f,g,h] 1"]);
});

test("large entries: a holder that is down gets one hint for each group of an entry", () => {
  const node = new ScriptedLeader().lead();
  node.down.add("c");
  node.propose("a,b,c");
  node.propose("a,d", { isDependent: true });
  node.accept("b");
  const hints = node.takeEvents().filter((event) => event.startsWith("hint"));
  assert.deepEqual(hints, ["hint a,b,c c", "hint a,d c"]);
});
