import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../model/keys/key.ts";
import { nodeId } from "../model/node-id.ts";
import type { CallId } from "../protocol/call-id.ts";
import { partitionRoot } from "./agreement.ts";
import { FIRST, FIRST_TOKEN, ScriptedLeader, tailOf } from "./leader.fixture.ts";
import { positionAt } from "./term.ts";

const X = "x" as Key;
const [ONE, TWO] = [1, 2].map((low) => ({ high: 0, low }));

function fatesOf(node: ScriptedLeader): readonly string[] {
  return node.takeEvents().filter((event) => /^(chosen|dropped|unknown)/.test(event));
}

/** Returns a leader with an entry in flight, so that further proposals wait in its queue. */
function busyLeader(): ScriptedLeader {
  const node = new ScriptedLeader().lead();
  node.propose("first");
  node.takeSent();
  node.takeEvents();
  return node;
}

test("rule L5: an inherited entry may use the reserve, and reaches the rows only once it is chosen", () => {
  const node = new ScriptedLeader();
  node.logSpace = node.rowSpace = node.journalSpace = "reserve";
  node.awaitTerm();
  node.promise("b", tailOf(0, 5, "x", "y"));
  assert.deepEqual(node.takeEvents(), ["merged x as news", "logged x,y"]);
  assert.equal(node.leader.term, undefined);
  node.accept("b");
  assert.deepEqual(node.takeEvents(), ["merged y as news", "leading"]);
  assert.deepEqual([node.term.token, node.term.responders], [FIRST_TOKEN + 5, 0b11]);
});

test("term: a leader counts itself as a responder before its own disk has answered", () => {
  const node = new ScriptedLeader();
  node.awaitTerm();
  node.flush();
  const vote = { partition: 0, ballot: node.env.store.log(0).promised };
  node.leader.onResponse(0, nodeId("b"), { ...vote, kind: "log-promised", tail: undefined });
  for (const peer of ["b", "c"].map(nodeId)) {
    node.leader.onResponse(0, peer, { ...vote, kind: "log-accepted", sequence: FIRST });
  }
  assert.equal(node.term.responders, 0b111);
});

test("term: commits that wait share an entry, and only independent ones share a token", () => {
  const node = busyLeader();
  node.propose("x");
  node.propose("y");
  node.propose("x", { isDependent: true });
  node.propose("", { isDependent: true });
  node.propose("z");
  node.accept("b");
  assert.deepEqual(node.takeEvents(), ["merged first", "chosen [first] 1", "logged x,y,x,z"]);
  assert.deepEqual(node.takeSent(), ["b accept 2 [x,y,x,z]", "c accept 2 [x,y,x,z]"]);
  node.accept("c");
  const merges = ["merged x,y", "merged x", "merged z"];
  const fates = ["chosen [x] 2", "chosen [y] 2", "chosen [x] 3", "chosen [] 3", "chosen [z] 4"];
  assert.deepEqual(node.takeEvents(), [...merges, ...fates]);
  assert.deepEqual([node.env.pending.has(X), node.env.pending.isMerging], [false, false]);
});

test("term: tokens follow the clock, and stay above the fence of a bucket move", () => {
  const node = new ScriptedLeader().lead();
  node.wallMs = 12;
  node.layout.fenceMs = 15;
  for (const key of ["x", "y"]) {
    node.propose(key);
    node.accept("b");
  }
  assert.deepEqual(fatesOf(node), ["chosen [x] 1000", "chosen [y] 4001"]);
  assert.deepEqual([positionAt(-5), positionAt(1e30)], [1, 2 ** 52]);
});

test("term: a full entry leaves all later commits to the next one, in their order", () => {
  const node = busyLeader();
  node.propose("x", { bytes: 600_000 });
  node.propose("y", { bytes: 300_000 });
  node.propose("z", { bytes: 300_000 });
  node.propose("w");
  const entries = [1, 2, 3].map(() => {
    node.accept("b");
    return node.takeSent()[0];
  });
  assert.deepEqual(entries, ["b accept 2 [x]", "b accept 3 [y]", "b accept 4 [z,w]"]);
});

test("term: an entry may use the reserve only if all of its commits delete", () => {
  const node = new ScriptedLeader().lead();
  node.logSpace = "reserve";
  node.propose("x", { onlyDeletes: true });
  node.accept("b");
  node.propose("y", { onlyDeletes: true });
  node.propose("z");
  assert.deepEqual(fatesOf(node), ["chosen [x] 1", "dropped [y]", "dropped [z]"]);
});

for (const cause of ["is withdrawn", "has expired", "expires during a stall"]) {
  test(`term: if a commit ${cause}, only those that may build on it are dropped too`, () => {
    const node = busyLeader();
    const failing = cause === "is withdrawn" ? { onSend: () => false } : { deadlineAt: 10 };
    node.propose("", failing);
    node.propose("v", { isDependent: true });
    node.propose("w", failing);
    node.propose("x", { isDependent: true });
    node.propose("y");
    node.advance(cause === "expires during a stall" ? 200 : 10);
    if (cause !== "expires during a stall") node.accept("b");
    const fates = fatesOf(node).filter((fate) => fate.startsWith("dropped"));
    assert.deepEqual(fates, ["dropped []", "dropped [w]", "dropped [x]"]);
    assert.equal(node.env.pending.has(X), false);
    if (cause === "expires during a stall") node.accept("b");
    assert.equal(node.takeSent().at(-1), "c accept 2 [v,y]");
  });
}

test("term: a plan that runs again after an expired commit joins the next entry", () => {
  const node = busyLeader();
  node.propose("x", { deadlineAt: 5 });
  node.propose("y", { isDependent: true, done: () => node.propose("again") });
  node.advance(10);
  node.accept("b");
  assert.deepEqual(node.takeSent(), ["b accept 2 [again]", "c accept 2 [again]"]);
});

test("term: a commit that builds on a withdrawn one is dropped even if its entry is full", () => {
  const node = busyLeader();
  node.propose("x");
  node.propose("y", { onSend: () => false });
  node.propose("z", { isDependent: true, bytes: 600_000 });
  node.accept("b");
  assert.deepEqual(fatesOf(node), ["chosen [first] 1", "dropped [y]", "dropped [z]"]);
});

test("term: one entry starts if a commit expires in the tick of a read", () => {
  const node = new ScriptedLeader(2).lead();
  node.propose("x", { deadlineAt: 0 });
  node.propose("y");
  node.read("one");
  assert.deepEqual(node.takeSent().toSorted(), ["b accept 1 [y]", "b confirm 1"]);
});

test("term: the idle timer does not send a commit that has expired", () => {
  const node = busyLeader();
  node.accept("b");
  node.now = 200;
  node.propose("late", { deadlineAt: 150 });
  node.env.deadlines.advance(node.now);
  assert.deepEqual(fatesOf(node), ["chosen [first] 1", "dropped [late]"]);
});

test("term: nothing is sent if the term ends before its next entry starts", () => {
  const node = new ScriptedLeader().lead();
  const { term } = node;
  node.propose("x", { deadlineAt: 0, done: () => term.end(0) });
  node.propose("y");
  assert.deepEqual([node.takeSent(), fatesOf(node)], [[], ["dropped [y]"]]);
  node.advance(1);
  node.lead();
  node.propose("z");
  node.term.end(node.now);
  assert.deepEqual([node.takeSent(), fatesOf(node)], [[], ["dropped [z]"]]);
});

test("term: at its end, a commit in flight is unknown, and everything else is resumed", () => {
  const node = busyLeader();
  const { term } = node;
  node.propose("x");
  node.read("one");
  term.markCurrent(X);
  assert.ok(term.isCurrent(X) && !term.isCurrent("y" as Key));
  assert.ok(term.awaitRanges([X], () => node.events.push("resumed")));
  for (let count = 0; count < 2; count++) term.end(0);
  const fates = ["undone first", "undone x", "unknown [first]", "dropped [x]"];
  assert.deepEqual(node.takeEvents(), [...fates, "read one", "resumed"]);
  term.markCurrent(X);
  assert.equal(term.isCurrent(X), false);
  node.advance(1);
  assert.deepEqual([node.takeSent(), node.env.deadlines.count], [[], 0]);
});

for (const cause of ["rowSpace", "journalSpace", "damage"] as const) {
  test(`rule L16: a term ends after a chosen entry that its rows have missed (${cause})`, () => {
    const node = busyLeader();
    const { term } = node;
    node.propose("x");
    if (cause === "damage") node.damaged.add("first");
    else node[cause] = "none";
    node.accept("b");
    const events = node.takeEvents();
    assert.ok(term.isOver && events.includes("undone first"));
    assert.equal(events.includes("full"), cause !== "damage");
    assert.deepEqual(events.slice(-2), ["chosen [first] 1", "dropped [x]"]);
  });
}

test("term: a leader whose rows refuse the inherited entry serves no request", () => {
  const node = new ScriptedLeader();
  node.awaitTerm();
  node.promise("b", tailOf(0, 5, "x", "y"));
  node.rowSpace = "none";
  node.accept("b");
  assert.ok(!node.takeEvents().includes("leading"));
});

test("term: a range waits while one of its keys has a pending change, and later plans wait too", () => {
  const node = busyLeader();
  node.propose("xy");
  const waits = (name: string, ...prefixes: string[]): boolean =>
    node.term.awaitRanges(prefixes as Key[], () => node.events.push(name));
  assert.deepEqual([waits("none"), waits("other", "z")], [false, false]);
  assert.deepEqual([waits("range", "z", "x"), waits("later")], [true, true]);
  node.advance(101);
  assert.deepEqual(node.takeEvents(), ["range", "later"]);
  assert.deepEqual([waits("none"), waits("again", "x")], [false, true]);
  node.accept("b");
  assert.ok(node.takeEvents().includes("again"));
});

test("term: it finds a call among its proposals, whichever of two requests comes first", () => {
  const callOf = (timeMs: number, isResent = false): CallId => {
    return { timeMs, nonce: timeMs, caller: 0, keyHash: 0, isResent, ageMs: 0 };
  };
  const node = new ScriptedLeader().lead();
  node.propose("v");
  node.propose("w", { call: callOf(8) });
  node.flush();
  node.propose("x", { call: callOf(5, true) });
  node.propose("y", { call: callOf(3, true) });
  const calls = [callOf(8, true), callOf(5), callOf(3), callOf(4), callOf(7, true)];
  const found = calls.map((call) => node.term.isProposed(call));
  assert.deepEqual(found, [true, true, true, false, false]);
  node.accept("b");
  node.accept("b");
  assert.deepEqual([node.term.isProposed(callOf(5)), node.term.fenceMs], [false, 8]);
});

test("term: an entry is repeated for the voters that lack it, at longer and longer intervals", () => {
  const node = new ScriptedLeader(5).lead(["b", "c"]);
  node.down.add("e");
  node.propose("x");
  assert.deepEqual(node.takeSent(), ["b accept 1 [x]", "c accept 1 [x]", "d accept 1 [x]"]);
  node.accept("b");
  node.accept("stranger");
  node.reject("c", "other-epoch");
  for (const waitMs of [100, 200, 400, 400]) {
    node.advance(waitMs - 1);
    assert.deepEqual(node.takeSent(), []);
    node.advance(2);
    assert.deepEqual(
      node.takeSent(),
      ["c", "d"].map((to) => `${to} accept 1 [x] with previous`),
    );
  }
  node.down.delete("e");
  node.leader.onPeerLost(nodeId("d"));
  node.propose("y");
  node.accept("c");
  const withPrevious = ["d", "e"].map((to) => `${to} accept 2 [y] with previous`);
  assert.deepEqual(node.takeSent(), ["b accept 2 [y]", "c accept 2 [y]", ...withPrevious]);
});

test("term: the first repetition waits for as long as the last entry has taken, and 100 ms more", () => {
  const node = new ScriptedLeader(2).lead();
  node.propose("x");
  node.flush();
  node.advance(150);
  node.propose("y");
  node.accept("b");
  node.takeSent();
  node.advance(249);
  assert.deepEqual(node.takeSent(), []);
  node.advance(2);
  assert.equal(node.takeSent().length, 1);
});

test("term: a holder that is down gets a hint for each group of a chosen entry", () => {
  const node = new ScriptedLeader().lead();
  node.down.add("c");
  node.propose("x");
  node.propose("y", { isDependent: true });
  node.accept("b");
  const hints = node.takeEvents().filter((event) => event.startsWith("hint"));
  assert.deepEqual(hints, ["hint x c", "hint y c"]);
});

test("term: an idle leader sends two empty entries after a commit, and then nothing", () => {
  const node = busyLeader();
  node.down.add("c");
  for (const [waitMs, sent] of [
    [100, ["b accept 2 []"]],
    [500, ["b accept 3 []"]],
    [1_000, []],
  ] as const) {
    node.accept("b");
    node.advance(waitMs - 1);
    assert.deepEqual(node.takeSent(), []);
    node.advance(1);
    assert.deepEqual(node.takeSent(), sent);
  }
  assert.equal(node.env.deadlines.count, 0);
});

test("term: it ends when too many voters have no space, unless the entry may use the reserve", () => {
  for (const onlyDeletes of [true, false]) {
    const node = new ScriptedLeader().lead();
    const { term } = node;
    node.reject("b", "full");
    node.propose("x", { onlyDeletes });
    node.reject("b", "full");
    node.reject("c", "other-epoch");
    assert.equal(term.isOver, false);
    node.reject("c", "full");
    assert.deepEqual([term.isOver, node.leader.quorumFullUntil > 0], [!onlyDeletes, !onlyDeletes]);
  }
});

test("rule L15: a term ends if a voter whose rows it may have read loses its vote", () => {
  const node = new ScriptedLeader().lead();
  const { term } = node;
  node.reject("c", "not-voting");
  assert.equal(term.isOver, false);
  node.reject("b", "not-voting");
  assert.equal(term.isOver, true);
});

test("term: a voter whose connection has ended counts for reads again only after its next vote", () => {
  const node = new ScriptedLeader().lead();
  node.leader.onPeerLost(nodeId("b"));
  node.promise("b");
  node.reject("b", "gap");
  assert.equal(node.term.responders, 0b001);
  node.confirm("b", 0);
  assert.equal(node.term.responders, 0b011);
});

test("term: the reads of a tick share a round, and later ones share the next", () => {
  const node = new ScriptedLeader().lead();
  node.down.add("c");
  node.read("one");
  node.read("two");
  assert.deepEqual(node.takeSent(), ["b confirm 1"]);
  node.read("three");
  node.flush();
  node.read("four");
  assert.deepEqual(node.takeSent(), []);
  node.confirm("b", 1);
  assert.deepEqual(
    [node.takeEvents(), node.takeSent()],
    [["read one", "read two"], ["b confirm 2"]],
  );
  node.confirm("b", 2);
  node.confirm("b", 1);
  assert.deepEqual([node.takeEvents(), node.takeSent()], [["read three", "read four"], []]);
});

/** Returns a leader whose peers have all voted, and whose rows agree with theirs. */
function settledLeader(peers: readonly string[] = ["b", "c"]): ScriptedLeader {
  const node = new ScriptedLeader(1 + peers.length).lead(peers);
  node.root = { high: 1, low: 1 };
  for (const peer of peers) node.confirm(peer, 0, node.root);
  return node;
}

test("term: a read asks only a quorum, and the others once that is late", () => {
  const node = settledLeader();
  node.read("x");
  assert.deepEqual(node.takeSent(), ["b confirm 1"]);
  node.advance(9);
  node.confirm("b", 1);
  node.advance(50);
  assert.deepEqual([node.takeEvents(), node.takeSent()], [["read x"], []]);
  node.read("y");
  node.flush();
  node.advance(10);
  assert.deepEqual(node.takeSent(), ["b confirm 2", "c confirm 2"]);
  node.confirm("c", 2);
  node.confirm("b", 2);
  node.read("z");
  assert.deepEqual([node.takeEvents(), node.takeSent()], [["read y"], ["c confirm 3"]]);
  node.term.end(node.now);
  node.advance(50);
  assert.deepEqual(node.takeSent(), []);
});

test("term: of five voters, a read avoids only the one that was late", () => {
  const node = settledLeader(["b", "c", "d", "e"]);
  node.read("x");
  assert.deepEqual(node.takeSent(), ["b confirm 1", "c confirm 1"]);
  node.confirm("b", 1);
  node.advance(10);
  assert.deepEqual([node.takeEvents(), node.takeSent()], [[], ["d confirm 1", "e confirm 1"]]);
  node.confirm("e", 1);
  node.read("y");
  assert.deepEqual(node.takeSent(), ["b confirm 2", "d confirm 2"]);
});

test("term: a read asks all voters across regions, or if one has not voted", () => {
  for (const unsettle of [
    (node: ScriptedLeader) => (node.layout.regions = ["east", "west"]),
    (node: ScriptedLeader) => node.term.onPeerLost(nodeId("c")),
  ]) {
    const node = settledLeader();
    unsettle(node);
    node.read("x");
    assert.deepEqual(node.takeSent(), ["b confirm 1", "c confirm 1"]);
    node.advance(50);
    assert.deepEqual(node.takeSent(), []);
  }
});

test("rule L13: an outcome that only waits for an entry gets a confirmation, and no entry", () => {
  for (const fate of ["chosen [] 1", "dropped []"]) {
    const node = new ScriptedLeader().lead();
    node.propose("x");
    node.takeSent();
    node.propose("");
    node.accept("b");
    assert.deepEqual(node.takeEvents().slice(-1), ["chosen [x] 1"]);
    assert.deepEqual(node.takeSent(), ["b confirm 1", "c confirm 1"]);
    if (fate === "dropped []") node.term.end(node.now);
    else node.confirm("b", 1);
    assert.deepEqual(node.takeEvents().slice(-1), [fate]);
    node.advance(100);
    assert.equal(node.takeSent().length, fate === "dropped []" ? 0 : 2, "the idle entry follows");
  }
});

test("rule L17: a confirmation does not release an outcome that waits for the entry in flight", () => {
  const node = busyLeader();
  node.propose("");
  node.read("x");
  node.confirm("b", 1);
  assert.deepEqual(node.takeEvents(), ["read x"]);
});

test("rule L38: an outcome of a sole voter that cannot be direct waits for a write to the disk", () => {
  const node = new ScriptedLeader(1).lead([]);
  const { sequence } = node.tail;
  node.propose("");
  node.flush();
  assert.equal(node.tail.sequence, sequence + 1);
});

test("term: across regions rounds overlap, and a later one confirms the earlier ones", () => {
  const node = new ScriptedLeader(2).lead();
  node.layout.regions = ["near", "far"];
  for (const name of ["one", "two", "three"]) {
    node.read(name);
    assert.equal(node.takeSent().length, 1);
  }
  node.confirm("b", 2);
  assert.deepEqual([node.takeEvents(), node.takeSent()], [["read one", "read two"], []]);
});

test("term: a read that ends the term leaves the later ones to its end", () => {
  const node = new ScriptedLeader(2).lead();
  const { term } = node;
  node.layout.regions = ["near", "far"];
  term.confirm(Infinity, () => term.end(0));
  node.flush();
  node.read("two");
  node.confirm("b", 2);
  assert.deepEqual(node.takeEvents(), ["read two"]);
});

test("term: a sole voter confirms its reads at the end of the tick", () => {
  const node = new ScriptedLeader(1).lead([]);
  node.read("one");
  assert.deepEqual([[...node.events], node.takeEvents()], [[], ["read one"]]);
});

test("term: a confirmation is repeated until the last of its reads has expired", () => {
  const node = new ScriptedLeader(2).lead();
  for (const until of [50, 150, 60]) node.read("first", until);
  node.advance(101);
  assert.deepEqual(node.takeSent(), ["b confirm 1", "b confirm 1"]);
  node.read("next", 350);
  node.advance(200);
  assert.ok(node.takeSent().includes("b confirm 2"));
  node.advance(2_000);
  assert.deepEqual([node.takeSent(), node.takeEvents(), node.env.deadlines.count], [[], [], 0]);
});

test("term: a confirmation that an entry has overtaken is repeated, and no other", () => {
  for (const isReadFirst of [true, false]) {
    const node = new ScriptedLeader(2).lead();
    if (isReadFirst) node.read("one");
    node.flush();
    node.propose("x");
    node.flush();
    if (!isReadFirst) node.read("one");
    node.takeSent();
    node.accept("b");
    assert.deepEqual(node.takeSent(), isReadFirst ? ["b confirm 1"] : []);
  }
});

test("term agreement: it needs a quorum whose roots the leader has had since it leads", () => {
  const node = new ScriptedLeader(5);
  node.root = ONE;
  node.awaitTerm();
  for (const voter of ["b", "c"]) node.promise(voter);
  for (const voter of ["b", "c"]) node.accept(voter, ONE);
  const { agreement } = node.term;
  node.confirm("b", 0, ONE);
  node.confirm("d", 0, undefined);
  assert.deepEqual([agreement.isReached(), agreement.needsRepair], [false, false]);
  node.confirm("e", 0, TWO);
  assert.deepEqual([agreement.isReached(), agreement.needsRepair], [false, true]);
  // The leader has merged the next entry when a late vote arrives.
  node.root = TWO;
  node.confirm("c", 0, ONE);
  assert.deepEqual([agreement.isReached(), agreement.needsRepair], [true, false]);
  // The rows of the leader lose nothing with those of a voter.
  node.leader.onPeerLost(nodeId("c"));
  assert.equal(agreement.isReached(), true);
});

test("term agreement: a leader without a root has none, and a match outlasts a layout of the same epoch", () => {
  const node = new ScriptedLeader().lead();
  const { agreement } = node.term;
  node.root = ONE;
  node.confirm("c", 0, TWO);
  node.root = undefined;
  node.confirm("b", 0, ONE);
  assert.equal(agreement.isReached(), false);
  node.root = ONE;
  node.confirm("b", 0, ONE);
  assert.equal(agreement.isReached(), true);
  node.layout.epoch++;
  assert.equal(agreement.isReached(), true);
});

test("partition root: rows that are damaged or may be hidden have none", () => {
  const rootOf = (isDamaged: boolean, mayHide: boolean) => {
    const tree = () => ({ root: { hi: 1, lo: 2 } });
    const rows = { tree, hasDamagedRows: () => isDamaged, mayHideRows: () => mayHide };
    return partitionRoot(rows as never, 0, 1);
  };
  assert.deepEqual(rootOf(false, false), { high: 1, low: 3 });
  assert.deepEqual([rootOf(true, false), rootOf(false, true)], [undefined, undefined]);
});
