/** One side of an anti-entropy round at a time. The test writes the messages of the other side. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import {
  Cluster,
  type ClusterOptions,
  taggedKey,
  type TestReplica,
} from "#src/core/repair/anti-entropy/cluster.fixture.ts";
import {
  type AntiEntropyMessage,
  type LeafKeysResponse,
  PAGE_KEYS_MAX,
  type RootRequest,
  SHARES_PER_LEAF,
} from "#src/core/repair/anti-entropy/messages.ts";
import { isSameDigest } from "#src/core/repair/anti-entropy/store.ts";
import { LEAVES, LEAVES_PER_BRANCH } from "#src/core/storage/merkle-shape.ts";
import { keyHash, leafOf } from "#src/core/storage/merkle-tree.ts";

const KEY = taggedKey(0);
const LEAF = leafOf(keyHash(KEY));
const BRANCH = Math.floor(LEAF / LEAVES_PER_BRANCH);
const DIGEST = { high: 1, low: 2 };

/** Verified replicas whose messages are all held. The test talks to `node` as its `peer`. */
class Script {
  readonly cluster: Cluster;
  readonly node: TestReplica;
  /** `initiate` sets this to the peer of the round that it has started, and `id` to its ID. */
  peer: TestReplica;
  id = 0;

  constructor(options: ClusterOptions = {}, nodeIndex = 0) {
    this.cluster = new Cluster("script", { owners: 2, ...options });
    this.node = this.cluster.owners[nodeIndex]!;
    this.peer = this.cluster.owners[1 - nodeIndex]!;
    this.cluster.start();
    this.cluster.run(10_000);
    this.cluster.holds = () => true;
    for (const { events } of this.cluster.owners) events.length = 0;
  }

  get verifiedAt(): number | undefined {
    return this.node.repair.verifiedAt(this.cluster.partition, this.peer.id);
  }

  get results(): string[] {
    return this.node.finished().map(({ result }) => result);
  }

  /** Returns what the nodes send within this time. */
  wait(ms: number): AntiEntropyMessage[] {
    this.cluster.run(ms);
    return this.cluster.held.splice(0);
  }

  /** Returns what the node sends at once in response. */
  send(message: AntiEntropyMessage, from: TestReplica = this.peer): AntiEntropyMessage[] {
    this.node.repair.receive(this.cluster.now, from.id, message);
    return this.wait(0);
  }

  /** Like `send`, but returns only the kinds, or the reason of a rejection. */
  kinds(message: AntiEntropyMessage, from?: TestReplica): string[] {
    return this.send(message, from).map((each) => ("reason" in each ? each.reason : each.kind));
  }

  initiate(): void {
    this.node.repair.requestRepair(this.cluster.now, this.cluster.partition);
    this.id = this.wait(0)[0]!.id;
    const { now, partition, owners } = this.cluster;
    const { pairStatuses } = this.node.repair.execute(now, 1, { kind: "list", partition, from: 0 });
    const { peer } = pairStatuses.find(({ state }) => state === "comparing")!;
    this.peer = owners.find(({ id }) => id === peer)!;
  }

  /** Returns a request whose root differs from that of the node. */
  root(id: number, changes: Partial<RootRequest> = {}): RootRequest {
    const { partition, layout } = this.cluster;
    const root = { rootHigh: 1, rootLow: 1, epoch: layout.epoch, gcEpoch: 0 };
    return { kind: "root-request", id, partition, ...root, ...changes };
  }

  /** Returns the node's own hashes, with one word of the branch of `KEY` changed. */
  branches(word = 0): AntiEntropyMessage {
    const hashes = this.node.tree(this.cluster.partition).branchHashes();
    hashes[2 * BRANCH + word]! ^= 1;
    return { kind: "branches-response", id: this.id, hashes };
  }

  /** Returns hashes in which only the leaf of `KEY` is not empty. */
  leaves(pass: number, hash = [1, 1], branches = [BRANCH]): AntiEntropyMessage {
    const hashes = new Uint32Array(2 * LEAVES_PER_BRANCH * branches.length);
    hashes.set(hash, 2 * (LEAF % LEAVES_PER_BRANCH));
    return { kind: "leaves-response", id: this.id, pass, branches, hashes };
  }

  page(changes: Partial<LeafKeysResponse> = {}): AntiEntropyMessage {
    const page = { from: 0, covered: SHARES_PER_LEAF, isLast: true, keys: [] };
    return { kind: "leaf-keys-response", id: this.id, ...page, ...changes };
  }

  /** Starts a round, and leads it to the request for the keys of the leaf of `KEY`. */
  reachKeys(): this {
    this.initiate();
    for (const response of [this.branches(), this.leaves(1)]) this.send(response);
    const request = { kind: "leaf-keys-request", id: this.id, from: 0, leaves: [LEAF] };
    assert.deepEqual(this.send(this.leaves(2)), [request]);
    return this;
  }

  /** Pushes one block of new values to the node, and returns whether it has stored any. */
  push(tag: number, keys: Key | readonly Key[], from: TestReplica = this.peer): boolean {
    const address = { to: this.node.id, subjectKind: "leaves", tag } as const;
    const push = from.node.pushes.open<Key>(this.cluster.now, address, {
      job: { readyAt: 0, charge: () => {} },
      read: (_now, key) => ({ key, record: from.put(key, "pushed") }),
    });
    for (const key of [keys].flat()) push.add(this.cluster.now, key);
    this.wait(20);
    push.close(this.cluster.now);
    return [keys].flat().some((key) => this.node.rows.has(key));
  }
}

function leavesRequest(id: number): AntiEntropyMessage {
  return { kind: "leaves-request", id, pass: 1, branches: [BRANCH] };
}

test("rule A1: a responder verifies the pair only if both halves of the roots are equal", () => {
  const script = new Script();
  const before = script.verifiedAt;
  for (const root of [{ rootHigh: 0 }, { rootLow: 0 }]) {
    assert.deepEqual(script.kinds(script.root(1, root)), ["branches-response"]);
  }
  assert.deepEqual([script.verifiedAt, script.node.events], [before, []]);
  assert.deepEqual(script.kinds(script.root(2, { rootHigh: 0, rootLow: 0 })), ["root-match"]);
  assert.equal(script.verifiedAt, script.cluster.now);
  const { partition } = script.cluster;
  const event = { kind: "verified-in-sync", partition, peer: script.peer.id };
  assert.deepEqual(script.node.events, [event]);
});

test("rule A2: a match counts only for the open round, from its peer, and as its first response", () => {
  const script = new Script({ owners: 3 });
  script.initiate();
  const { id, cluster, node, peer } = script;
  const other = cluster.owners.find((each) => each !== node && each !== peer)!;
  assert.deepEqual(script.send({ kind: "root-match", id }, other), []);
  assert.deepEqual(script.send({ kind: "root-match", id: id - 1 }, peer), []);
  assert.deepEqual(script.kinds(script.branches(), other), ["round-done"]);
  node.repair.onPeerLost(cluster.now, other.id);
  assert.deepEqual(script.kinds(script.branches(), peer), ["leaves-request"]);
  assert.deepEqual(script.send({ kind: "root-match", id }, peer), []);
  assert.deepEqual(node.events, []);
});

test("rule A2: hashes count only for the awaited pass and branches", () => {
  const script = new Script();
  script.initiate();
  const request = { kind: "leaves-request", id: script.id, branches: [BRANCH] };
  for (const early of [script.leaves(1), script.page()]) assert.deepEqual(script.send(early), []);
  assert.deepEqual(script.send(script.branches(1)), [{ ...request, pass: 1 }]);
  const others = [[BRANCH ^ 1], [BRANCH, BRANCH + 1]].map((each) => script.leaves(1, [1, 1], each));
  for (const wrong of [script.branches(), script.leaves(2), ...others]) {
    assert.deepEqual(script.send(wrong), []);
  }
  assert.deepEqual(script.send(script.leaves(1, [0, 1])), [{ ...request, pass: 2 }]);
  assert.deepEqual(script.send(script.leaves(1)), []);
  assert.deepEqual(script.node.compared.at(-1), [LEAF]);
  assert.deepEqual(script.kinds(script.leaves(2, [0, 1])), ["leaf-keys-request"]);
  assert.deepEqual([script.send(script.leaves(2, [0, 1])), script.results], [[], []]);
});

test("anti-entropy: an initiator asks for exactly the branches that differ", () => {
  const script = new Script();
  script.node.put(KEY, "equal");
  script.initiate();
  const { id, node, cluster } = script;
  const hashes = node.tree(cluster.partition).branchHashes();
  const branches = [(BRANCH + 1) % 64, (BRANCH + 2) % 64].toSorted((one, other) => one - other);
  for (const branch of branches) hashes[2 * branch] = 1;
  const request = { kind: "leaves-request", id, pass: 1, branches };
  assert.deepEqual(script.send({ kind: "branches-response", id, hashes }), [request]);
  for (const wrong of [[branches[0]!], [branches[0]!, BRANCH]]) {
    assert.deepEqual(script.send(script.leaves(1, [1, 1], wrong)), []);
  }
  node.isRefilling = true;
  script.send(script.leaves(1, [1, 1], branches));
  node.isRefilling = false;
  script.initiate();
  const equal = node.tree(cluster.partition).branchHashes();
  script.send({ kind: "branches-response", id: script.id, hashes: equal });
  assert.deepEqual(script.results, ["moved", "unstable"]);
});

test("anti-entropy: digests are equal only if both halves are", () => {
  const others = [DIGEST, { ...DIGEST, high: 3 }, { ...DIGEST, low: 3 }, "damaged"] as const;
  const results = others.map((other) => isSameDigest(other, { ...DIGEST }));
  assert.deepEqual(results, [true, false, false, false]);
});

test("anti-entropy: an initiator ignores a listed key of another partition", () => {
  const script = new Script().reachKeys();
  const { layout, partition } = script.cluster;
  const isForeign = (key: Key): boolean =>
    leafOf(keyHash(key)) === LEAF && layout.partitioner.of(key) !== partition;
  let n = 0;
  while (!isForeign(keyOf("b", `${n}`))) n++;
  script.send(script.page({ keys: [{ key: keyOf("b", `${n}`), state: DIGEST }] }));
  assert.deepEqual(script.results, ["unstable"]);
});

test("anti-entropy: a leaf that changes between the passes is left for a later round", () => {
  for (const hash of [[1, 2], [2, 1], [0, 0], undefined]) {
    const script = new Script();
    script.initiate();
    for (const response of [script.branches(), script.leaves(1)]) script.send(response);
    if (hash === undefined) script.node.put(KEY, "arrives");
    assert.deepEqual(script.kinds(script.leaves(2, hash)), ["round-done"]);
    assert.deepEqual(script.results, ["unstable"]);
  }
});

test("rule A3: a match verifies the rows as of the start of its round", () => {
  const script = new Script();
  const { node, peer, cluster } = script;
  script.initiate();
  const startedAt = cluster.now;
  script.wait(500);
  node.repair.onWriteMissed(cluster.now, peer.id);
  assert.deepEqual(script.send({ kind: "root-match", id: script.id }), []);
  assert.deepEqual([script.verifiedAt, script.results], [startedAt, ["in-sync"]]);
  cluster.holds = () => false;
  const missedAt = cluster.now;
  assert.ok(node.repair.peerVerifiedAt(peer.id) < startedAt, "the other partitions are older");
  script.wait(6_000);
  assert.ok(node.repair.peerVerifiedAt(peer.id) > missedAt);
});

test("rule A5: a responder refuses another epoch and a node that is not an owner", () => {
  const script = new Script({ owners: 3 });
  const { cluster } = script;
  const equal = { rootHigh: 0, rootLow: 0 };
  cluster.setLayout(2, 2);
  for (const epoch of [1, 3]) {
    assert.deepEqual(script.kinds(script.root(1, { ...equal, epoch })), ["stale-epoch"]);
  }
  assert.deepEqual(script.kinds(script.root(1, equal), cluster.owners[2]), ["not-owner"]);
  assert.deepEqual(script.kinds(script.root(1, { ...equal, partition: 16 })), ["not-owner"]);
  assert.equal(script.node.repair.peerVerifiedAt(cluster.owners[2]!.id), Infinity);
  const former = new Script({}, 1);
  former.initiate();
  former.cluster.setLayout(2, 1);
  former.wait(0);
  assert.deepEqual(former.kinds(former.root(1, equal)), ["not-owner"]);
  assert.deepEqual(former.wait(20 * 60_000), []);
  assert.equal(former.node.repair.peerVerifiedAt(former.peer.id), Infinity);
});

test("rule A5: a new epoch ends the round of an initiator and the session of a responder", () => {
  const script = new Script();
  script.initiate();
  script.cluster.setLayout(1);
  assert.deepEqual(script.results, []);
  script.cluster.setLayout(2);
  assert.deepEqual(script.results, ["moved"]);
  script.wait(0);
  script.send(script.root(7));
  assert.equal(script.push(7, KEY), true);
  script.cluster.setLayout(3);
  assert.deepEqual(script.kinds(leavesRequest(7)), ["stale-epoch"]);
  assert.equal(script.push(7, taggedKey(1)), false);
  assert.equal(script.node.repair.openRounds, 0);
});

test("anti-entropy: a responder stores only the keys of its open round's partition", () => {
  const script = new Script();
  script.send(script.root(7));
  assert.equal(script.push(6, KEY), false);
  assert.equal(script.push(7, [KEY, keyOf("b", "another tag")]), false);
  assert.deepEqual(script.kinds(leavesRequest(7)), ["ended"]);
});

test("rule A6: a partition is compared only after its refill, in both roles", () => {
  const script = new Script();
  const { node, peer, cluster } = script;
  script.send(script.root(7));
  node.isRefilling = true;
  assert.deepEqual(script.kinds(leavesRequest(7)), ["no-tree"]);
  assert.deepEqual(script.kinds(script.root(8, { rootHigh: 0, rootLow: 0 })), ["no-tree"]);
  script.send({ kind: "round-done", id: 7 });
  node.repair.requestRepair(cluster.now, cluster.partition);
  assert.deepEqual(script.wait(1_000), []);
  node.isRefilling = false;
  script.id = script.wait(4_000)[0]!.id;
  node.isRefilling = true;
  assert.deepEqual([script.kinds(script.branches()), script.results], [["round-done"], ["moved"]]);
  assert.ok(node.repair.verifiedAt(cluster.partition, peer.id)! < 10_000);
});

test("rule A6: the refill of a peer discards its verifications", () => {
  const script = new Script();
  const { node, peer, cluster } = script;
  peer.isRefilling = true;
  node.repair.onPeerRefilling(cluster.now, peer.id);
  assert.equal(script.verifiedAt, undefined);
  cluster.holds = () => false;
  script.wait(100);
  assert.equal(node.repair.peerVerifiedAt(peer.id), -Infinity);
  peer.isRefilling = false;
  script.wait(5_000);
  assert.ok(node.repair.peerVerifiedAt(peer.id) >= 10_000);
});

test("rule A7: a request from an expired GC epoch verifies nothing", () => {
  const script = new Script();
  script.node.isGcEpochExpired = true;
  assert.deepEqual(script.kinds(script.root(1, { rootHigh: 0, rootLow: 0 })), ["ended"]);
  assert.deepEqual(script.node.events, []);
});

test("rule A10: a request is resent until the round gives up, and the pair is then due again", () => {
  const script = new Script();
  script.initiate();
  const ids = script.wait(9_999).map(({ id }) => id);
  assert.deepEqual([ids, script.results], [Array.from({ length: 9 }, () => script.id), []]);
  assert.deepEqual(script.wait(1), [{ kind: "round-done", id: script.id }]);
  assert.deepEqual(script.results, ["unresponsive"]);
  assert.ok(script.node.repairedAsOf.every((asOf) => asOf < 1_000));
  assert.equal(script.wait(5_000)[0]!.id, script.id + 1);
});

test("anti-entropy: a round also ends if its push stalls, its peer is lost or it takes too long", () => {
  const stalled = new Script().reachKeys();
  stalled.send(stalled.page({ keys: [{ key: KEY, state: DIGEST }] }));
  stalled.wait(10_000);
  const lost = new Script().reachKeys();
  lost.node.repair.onPeerLost(lost.cluster.now, lost.peer.id);
  assert.equal(lost.wait(5_000)[1]?.kind, "root-request");
  const late = new Script({ config: { roundTimeoutMs: 15_000 } }).reachKeys();
  for (const ms of [8_000, 7_000]) {
    late.send(late.page({ covered: 0, isLast: false }));
    late.wait(ms);
  }
  const busy = new Script().reachKeys();
  busy.send({ kind: "round-rejected", id: busy.id, reason: "busy", epoch: 1 });
  const results = [stalled, lost, late, busy].flatMap((each) => each.results);
  assert.deepEqual(results, ["unresponsive", "moved", "late", "busy"]);
});

test("anti-entropy: a round gets more time for each million keys of its partition", () => {
  const large = new Script({ config: { roundTimeoutMs: 15_000 } });
  large.node.keyCount = () => 1_000_000;
  large.reachKeys();
  const resultsAfter = [8_000, 8_000, 8_000, 6_000].map((ms) => {
    large.send(large.page({ covered: 0, isLast: false }));
    large.wait(ms);
    return large.results;
  });
  assert.deepEqual(resultsAfter, [[], [], [], ["late"]]);
});

test("anti-entropy: an initiator takes each page once and in order, and ends at a wrong one", () => {
  const keys = [0, 1, 2, 3, 4].map((n) => ({ key: taggedKey(n), state: "recent" as const }));
  const script = new Script().reachKeys();
  const first = script.page({ isLast: false, keys: keys.slice(0, 1) });
  assert.deepEqual(script.send(script.page({ from: 1 })), []);
  const next = { kind: "leaf-keys-request", id: script.id, from: 1, leaves: [LEAF] };
  assert.deepEqual([script.send(first), script.send(first)], [[next], []]);
  script.send(script.page({ from: 1, keys: keys.slice(1) }));
  const { result, keysCompared, keysRecent } = script.node.finished()[0]!;
  assert.deepEqual([result, keysCompared, keysRecent], ["unstable", 1, 1]);
  const pages = [{ covered: 4_097 }, { isLast: false }, { keys: [keys[0]!, keys[0]!] }, { keys }];
  for (const page of pages) {
    const other = new Script({ config: { listingKeysMax: 1 } }).reachKeys();
    other.send(other.page(page));
    assert.deepEqual(other.results, ["ended"]);
  }
});

test("anti-entropy: an initiator stores only the returned keys that it awaits from its peer", () => {
  const script = new Script({ owners: 3 }).reachKeys();
  const other = script.cluster.owners.find((each) => ![script.node, script.peer].includes(each));
  assert.equal(script.push(script.id, KEY), false, "it has not offered anything yet");
  script.send(script.page({ keys: [{ key: KEY, state: DIGEST }] }));
  assert.equal(script.push(script.id - 1, KEY), false);
  assert.equal(script.push(script.id, KEY, other), false);
  assert.equal(script.push(script.id, taggedKey(1)), false);
  assert.equal(script.push(script.id, KEY), true);
  assert.deepEqual(script.results, [], "its own offer is not stored yet");
});

test("anti-entropy: an initiator keeps the session open while its own listing is slow", () => {
  const script = new Script();
  script.initiate();
  for (const response of [script.branches(), script.leaves(1)]) script.send(response);
  script.node.isBusy = true;
  for (const response of [script.leaves(2), script.page()]) script.send(response);
  assert.equal(script.wait(12_500).filter(({ kind }) => kind === "leaf-keys-request").length, 12);
  assert.deepEqual(script.send(script.page({ keys: [{ key: KEY, state: DIGEST }] })), []);
  script.node.isBusy = false;
  script.wait(200);
  assert.deepEqual(script.results, ["unstable"]);
});

test("anti-entropy: a responder keeps the latest session of each peer, and frees unused ones", () => {
  const script = new Script({ owners: 4 });
  const { node, cluster } = script;
  const [, first, second, third] = cluster.owners;
  const open = (id: number, from = first): string[] => script.kinds(script.root(id), from);
  const OPENED = ["branches-response"];
  assert.deepEqual(
    [open(5), open(4), open(5, second), open(5, third)],
    [OPENED, [], OPENED, ["busy"]],
  );
  assert.deepEqual([open(6), script.kinds(leavesRequest(5))], [OPENED, ["ended"]]);
  script.send({ kind: "round-done", id: 5 });
  assert.equal(node.repair.openRounds, 2);
  script.send({ kind: "round-done", id: 6 });
  node.repair.onPeerLost(cluster.now, second!.id);
  assert.deepEqual([node.repair.openRounds, open(1, second), open(1)], [0, OPENED, OPENED]);
  script.wait(10_000);
  assert.deepEqual(script.kinds(leavesRequest(1)), ["leaves-response"]);
  script.wait(1_000);
  assert.equal(node.repair.openRounds, 1);
  script.wait(10_000);
  assert.equal(node.repair.openRounds, 0);
});

test("anti-entropy: a later round of a peer closes the push of its earlier one", () => {
  const script = new Script();
  script.send(script.root(7));
  script.push(7, KEY);
  script.send(script.root(8));
  script.wait(20_000);
  assert.equal(script.node.deadlines.count, 1);
});

test("anti-entropy: a page has no more keys than its message can hold", () => {
  const script = new Script();
  const entries = Array.from({ length: PAGE_KEYS_MAX + 1 }, (_, n) => {
    return { key: taggedKey(n), digest: DIGEST };
  });
  script.node.scanLeaves = () => ({ entries, next: undefined });
  script.send(script.root(7));
  const leaves = Array.from({ length: LEAVES }, (_, leaf) => leaf);
  const sent = script.send({ kind: "leaf-keys-request", id: 7, from: 0, leaves });
  const { keys, isLast } = sent.at(-1) as LeafKeysResponse;
  assert.deepEqual([keys.length, isLast], [PAGE_KEYS_MAX, false]);
});

test("anti-entropy: of two rounds of one pair, that of the lower node ID continues", () => {
  const responses = [0, 1].map((index) => {
    const script = new Script({}, index);
    script.initiate();
    const partition = script.cluster.partition ^ 1;
    assert.deepEqual(script.kinds(script.root(1, { partition })), ["branches-response"]);
    return script.kinds(script.root(2));
  });
  assert.deepEqual(responses, [["busy"], ["branches-response"]]);
  const script = new Script();
  script.send(script.root(1));
  script.node.repair.requestRepair(script.cluster.now, script.cluster.partition);
  assert.deepEqual(script.wait(100), [], "the peer is already comparing the pair");
  script.send({ kind: "round-done", id: 1 });
  assert.equal(script.wait(5_000)[0]?.kind, "root-request");
});

test("anti-entropy: a responder lists exactly the requested leaves, page by page", () => {
  const script = new Script({ config: { messageBytesMax: 1, sliceRows: 1 } });
  const { node, cluster } = script;
  const keys = [0, 1, 2, 3].map(taggedKey);
  for (const key of keys) node.put(key, "old");
  script.wait(5_000);
  node.damage(keys[1]!);
  node.put(keys[2]!, "new");
  script.send(script.root(7));
  const list = (from: number, ...of: number[]): unknown[] => {
    const leaves = of.map((n) => leafOf(keyHash(keys[n]!)));
    const pages = script.send({ kind: "leaf-keys-request", id: 7, from, leaves });
    return (pages as LeafKeysResponse[]).map((page) => [page.covered, page.isLast, ...page.keys]);
  };
  const [scanning, covered] = [[0, false], 3 * SHARES_PER_LEAF];
  const states = [node.digest(cluster.partition, KEY), "damaged", "recent"];
  const listed = states.map((state, n) => ({ key: keys[n], state }));
  assert.deepEqual(list(0, 0, 1, 2), [scanning, [covered, false, listed[0]]]);
  assert.deepEqual(list(1, 0, 1, 2), [[covered, false, listed[1]]]);
  script.send(script.root(7));
  assert.deepEqual(list(2, 0, 1, 2), [[covered, true, listed[2]]]);
  assert.deepEqual(list(0, 3, 1, 2), [scanning, [covered, false, listed[1]]]);
  list(0, 1);
  assert.deepEqual(list(0, 1, 0), [scanning, [2 * SHARES_PER_LEAF, false, listed[0]]]);
});
