/** The rules of a GC round and of GC epochs. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { hello } from "#src/core/protocol/messages.ts";
import { GcEpochs } from "#src/core/repair/tombstone-gc/gc-epochs.ts";
import type { GcMessage } from "#src/core/repair/tombstone-gc/messages.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import {
  gcLayout,
  type GcMember,
  K,
  L,
  type SentGcMessage,
  SteppedGc,
} from "../../support/scenarios/stepped-gc.ts";

const NAMES = ["a", "b", "x"] as const;

function startEpoch(cluster: SteppedGc, to: string, gcEpoch: number): void {
  cluster.deliver({ from: "b", to, message: { kind: "gc-epoch-notice", gcEpoch } });
}

function durableEpochOf({ durable }: GcMember): number {
  return new GcEpochs({ get: () => durable.epochRow }).current;
}

function isResponse({ message }: SentGcMessage, step: string): boolean {
  return message.kind === "gc-response" && message.step === step;
}

for (const row of ["tombstone", "prunable"] as const) {
  test(`rule G8: a ${row} row is confirmed once all members are two epochs past the highest one`, () => {
    const cluster = new SteppedGc(row);
    cluster.runUntilSent("gc-epoch-request");
    startEpoch(cluster, "x", 7);
    cluster.runUntilSent("gc-confirm");
    assert.deepEqual(cluster.members.map(durableEpochOf), [9, 9, 9]);
    assert.deepEqual(cluster.x.aborts, [6, 7, 8]);
    assert.deepEqual(cluster.collected, []);
    assert.equal(cluster.finishRound(), "");
    assert.deepEqual(
      cluster.collected,
      ["A k", "A l", "b k", "b l"].map((each) => each.replace(" ", ` ${row} `)),
    );
  });

  test(`rule G1: a replica blocks a ${row} row unless it has exactly that row`, () => {
    for (const other of ["value", "other-tombstone", "expired", "damaged", undefined] as const) {
      const cluster = new SteppedGc(row);
      cluster.b.write(K, other);
      assert.equal(cluster.finishRound(), "k", other);
      cluster.b.write(K, row);
      assert.equal(cluster.finishRound(), "");
    }
  });

  test(`rule G6: no round of ${row} rows starts while a member is down`, () => {
    const cluster = new SteppedGc(row);
    cluster.a.down = "x";
    cluster.runFor(30_000);
    assert.deepEqual(cluster.sent, []);
    cluster.a.down = "";
    assert.equal(cluster.finishRound(), "");
  });
}

test("rule G1: a member that is no replica blocks a key of which it has a readable row", () => {
  for (const row of ["value", "tombstone", "damaged"] as const) {
    const cluster = new SteppedGc();
    cluster.x.write(K, row);
    assert.equal(cluster.finishRound(), row === "damaged" ? "" : "k");
  }
});

test("rule G2: a hint on any member blocks its key until it is gone", () => {
  for (const name of NAMES) {
    const cluster = new SteppedGc();
    cluster[name].storeHint(L);
    assert.deepEqual([cluster.finishRound(), cluster.finishRound()], ["l", "l"]);
    cluster[name].disk.hints.clear();
    assert.equal(cluster.finishRound(), "");
  }
});

test("rule G3: a write or a brief hint blocks its key at any moment between watch and confirmation", () => {
  for (const name of NAMES) {
    for (const kind of ["gc-response", "gc-epoch-request", "gc-epoch-response"] as const) {
      for (const isHint of [false, true]) {
        const cluster = new SteppedGc();
        const member = cluster[name];
        cluster.runUntilSent(kind);
        if (isHint) member.storeHint(K);
        else member.write(K, member.disk.rows.get(K));
        member.disk.hints.clear();
        assert.equal(cluster.finishRound(), "k", `${name} ${kind} ${isHint}`);
      }
    }
  }
});

test("rule G4: a member responds to a watch only once the removal of its hint is durable", () => {
  for (const name of NAMES) {
    const cluster = new SteppedGc();
    const member = cluster[name];
    member.durable.hints.add(K);
    member.isDiskHeld = true;
    cluster.runFor(10_000);
    while (member.complete("full"));
    cluster.runFor(10_000);
    assert.deepEqual(cluster.sentOf("gc-epoch-request"), []);
    member.isDiskHeld = false;
    cluster.runUntilSent("gc-epoch-request");
    assert.equal(member.durable.hints.size, 0);
  }
});

test("rule G4: the write of an earlier watch does not complete a later one of the same round", () => {
  const cluster = new SteppedGc();
  const { x } = cluster;
  x.isDiskHeld = true;
  cluster.runUntilSent("gc-response");
  const watch = cluster.sentOf("gc-watch").at(-1)!;
  x.adopt(x.layout);
  cluster.deliver(watch);
  x.complete();
  const responses = (): number => cluster.sent.filter(({ from }) => from === "x").length;
  assert.equal(responses(), 0);
  x.complete();
  assert.equal(responses(), 1);
});

test("rule G5: a member that has restarted rejects the round, even after a repeated watch", () => {
  for (const isRepeated of [false, true]) {
    const cluster = new SteppedGc();
    cluster.runUntilSent("gc-epoch-request");
    cluster.x.restart();
    if (isRepeated) cluster.deliver(cluster.sentOf("gc-watch").at(-1)!);
    cluster.runUntilSent("gc-rejected");
    cluster.runFor(0);
    assert.deepEqual([cluster.left, cluster.sentOf("gc-collect")], ["kl", []]);
    assert.equal(cluster.finishRound(), "");
  }
});

test("rule G6: a round waits for every member at each step", () => {
  for (const kind of ["gc-watch", "gc-epoch-request", "gc-confirm"] as const) {
    for (const silent of ["b", "x"]) {
      const cluster = new SteppedGc();
      cluster.isHeld = ({ to, message }) => to === silent && message.kind === kind;
      cluster.runFor(12_000);
      // A repeated response of the other member must not count for the silent one.
      for (const sent of cluster.sent.filter(({ to }) => to === "a")) cluster.deliver(sent);
      cluster.runFor(12_000);
      assert.equal(cluster.left, "kl");
      cluster.isHeld = () => false;
      assert.equal(cluster.finishRound(), "");
    }
  }
});

test("rule G6: a key that one member has blocked stays, whatever the others respond later", () => {
  const cluster = new SteppedGc();
  cluster.b.storeHint(K);
  cluster.runUntilSent("gc-epoch-request");
  cluster.b.disk.hints.clear();
  cluster.x.storeHint(L);
  assert.equal(cluster.finishRound(), "kl");
});

test("rule G6: a round does not go on without a member that has gone down", () => {
  const cluster = new SteppedGc();
  cluster.runUntilSent("gc-epoch-request");
  cluster.a.down = "x";
  cluster.isHeld = ({ to }) => to === "x";
  cluster.runFor(100_000);
  assert.deepEqual([cluster.left, cluster.sentOf("gc-confirm")], ["kl", []]);
});

test("rule G7: a repeated response to the watch is no confirmation", () => {
  const cluster = new SteppedGc();
  cluster.runUntilSent("gc-confirm");
  cluster.x.storeHint(K);
  const repeated = cluster.sent.filter((each) => isResponse(each, "watch"));
  for (const sent of repeated) cluster.deliver(sent);
  assert.equal(cluster.finishRound(), "k");
});

test("rule G7: the responses of an earlier round or boot of the leader count for nothing", () => {
  for (const isRestarted of [false, true]) {
    const cluster = new SteppedGc();
    assert.equal(cluster.finishRound(), "");
    const earlier = cluster.sent.splice(0).filter(({ to }) => to === "a");
    cluster.a.durable.rows.clear();
    if (isRestarted) cluster.a.restart();
    for (const owner of [cluster.a, cluster.b]) owner.write(K, "tombstone");
    cluster.x.storeHint(K);
    cluster.runUntilSent("gc-watch");
    for (const sent of earlier) cluster.deliver(sent);
    assert.ok(cluster.runUntil(() => cluster.sentOf("gc-collect").length > 0, 0));
    assert.equal(cluster.left, "k");
  }
});

test("rule G7: a response to an earlier poll does not bound the epoch of a round", () => {
  const cluster = new SteppedGc();
  assert.equal(cluster.finishRound(), "");
  const earlier = cluster.sentOf("gc-epoch-response");
  cluster.sent.length = 0;
  for (const owner of [cluster.a, cluster.b]) owner.write(K, "tombstone");
  cluster.runUntilSent("gc-epoch-request");
  startEpoch(cluster, "x", 3);
  for (const sent of earlier) cluster.deliver(sent);
  cluster.runUntilSent("gc-confirm");
  assert.deepEqual(cluster.members.map(durableEpochOf), [5, 5, 5]);
});

test("rule G8: a round whose watch ends during a poll waits for its own epochs", () => {
  const cluster = new SteppedGc();
  for (const owner of [cluster.a, cluster.b]) owner.write(L, "value");
  cluster.isHeld = ({ message }) => message.kind === "gc-epoch-response";
  cluster.runUntilSent("gc-epoch-response");
  cluster.runFor(0);
  startEpoch(cluster, "x", 1);
  for (const owner of [cluster.a, cluster.b]) owner.write(L, "tombstone");
  cluster.runFor(3_000);
  cluster.isHeld = () => false;
  assert.deepEqual([cluster.finishRound(), cluster.x.gc.gcEpoch], ["l", 2]);
  assert.deepEqual([cluster.finishRound(), cluster.x.gc.gcEpoch], ["", 3]);
});

test("rule G9: a member neither reports nor uses an epoch that a crash would undo", () => {
  for (const name of NAMES) {
    const cluster = new SteppedGc();
    const member = cluster[name];
    cluster.runUntil(() => cluster.members.every(({ gc }) => gc.gcEpoch === 1));
    member.isDiskHeld = true;
    cluster.runFor(10_000);
    while (member.complete("full"));
    cluster.runFor(3_000);
    assert.deepEqual([member.aborts, member.gc.gcEpoch], [[0, 1], 1]);
    assert.deepEqual(cluster.sentOf("gc-confirm"), []);
    member.isDiskHeld = false;
    assert.equal(cluster.finishRound(), "");
    member.restart();
    assert.equal(member.gc.gcEpoch, 2);
  }
});

test("rule G9: the write of an epoch does not make a later one durable", () => {
  const cluster = new SteppedGc("value");
  const { x } = cluster;
  for (const gcEpoch of [1, 2]) startEpoch(cluster, "x", gcEpoch);
  const states = [0, 1, 2].map(() => {
    const state = [x.gc.gcEpoch, x.gc.isGcEpochBehind];
    x.complete();
    return state;
  });
  assert.deepEqual(states.flat(), [0, true, 1, false, 2, false]);
});

test("rule G9: a member stores its epoch again after a full disk has rejected it", () => {
  const cluster = new SteppedGc("value");
  startEpoch(cluster, "x", 4);
  cluster.x.complete("full");
  assert.equal(cluster.x.gc.gcEpoch, 0);
  cluster.runFor(1_100);
  assert.equal(durableEpochOf(cluster.x), 4);
});

test("rule G10: a member rejects epochs before the previous one at once, and after a restart", () => {
  const cluster = new SteppedGc("value");
  const { x } = cluster;
  const isExpired = (gcEpoch: number): boolean => x.gc.isGcEpochExpired(0, nodeId("a"), gcEpoch);
  assert.deepEqual([5, 3, 4, 0, 3].map(isExpired), [false, true, false, true, true]);
  x.complete();
  x.restart();
  assert.deepEqual([3, 4, 3].map(isExpired), [true, false, true]);
  assert.deepEqual(cluster.sent.at(-1)!.message, { kind: "gc-epoch-notice", gcEpoch: 5 });
});

test("rule G11: a member adopts the epoch of a handshake, and never goes back", () => {
  const { x } = new SteppedGc("value");
  for (const gcEpoch of [5, 2]) x.gc.onConnected(0, nodeId("a"), hello(1, 1, gcEpoch));
  assert.ok(x.gc.isGcEpochExpired(0, nodeId("a"), 3));
});

test("gc epochs: a row that cannot be read counts as epoch 0", () => {
  const epochOf = (...bytes: number[]): number =>
    new GcEpochs({ get: () => Uint8Array.from(bytes) }).current;
  assert.deepEqual([epochOf(1, 7), epochOf(2, 7), epochOf(1, 7, 7)], [7, 0, 0]);
  assert.equal(new GcEpochs({ get: () => DAMAGED }).current, 0);
});

for (const isRange of [false, true]) {
  test(`rule G12: a ${isRange ? "range" : "request"} blocks its key, even if its epoch expires before any timer fires`, () => {
    const cluster = new SteppedGc();
    const request = { key: K, isRange, gcEpoch: 0 };
    cluster.x.requests.push(request);
    cluster.runUntilSent("gc-epoch-request");
    startEpoch(cluster, "x", 2);
    const { message } = cluster.sentOf("gc-response").at(-1)!;
    assert.ok(message.kind === "gc-response");
    const confirm = { kind: "gc-confirm", id: message.id, watch: message.watch } as const;
    cluster.deliver({ from: "a", to: "x", message: confirm });
    assert.deepEqual(cluster.sent.at(-1)!.message, { ...message, step: "confirm", blocked: [0] });
  });
}

test("rule G12: a request is renewed in the middle of the next epoch, and a shorter one blocks nothing", () => {
  const cluster = new SteppedGc();
  const { x } = cluster;
  const [long, short] = [K, L].map((key) => ({ key, gcEpoch: 0 }));
  x.requests = [long!, short!];
  cluster.runUntil(() => x.gc.gcEpoch === 1);
  cluster.runFor(2_400);
  x.requests = [long!, { key: L, gcEpoch: 1 }];
  assert.equal(long!.gcEpoch, 0);
  cluster.runFor(200);
  assert.equal(long!.gcEpoch, 1);
  assert.equal(cluster.finishRound(), "k");
});

test("rule G13: a member blocks a key whose value its open writes have at the confirmation", () => {
  const cluster = new SteppedGc();
  cluster.runUntilSent("gc-confirm");
  cluster.b.openValues.add(L);
  assert.equal(cluster.finishRound(), "l");
});

test("rule G14: a new layout on any member ends a round at any step", () => {
  for (const name of NAMES) {
    for (const kind of ["gc-watch", "gc-epoch-request", "gc-confirm"] as const) {
      const cluster = new SteppedGc();
      cluster.runUntilSent(kind);
      cluster[name].adopt(gcLayout(2));
      cluster.runFor(15_000);
      assert.deepEqual(cluster.collected, [], `${name} ${kind}`);
      for (const member of cluster.members) member.adopt(gcLayout(2));
      assert.ok(cluster.runUntil(() => cluster.left === ""));
    }
  }
});

test("rule G14: a round that a layout has ended while its rows were loading is not confirmed", () => {
  const cluster = new SteppedGc();
  const { a } = cluster;
  cluster.runUntilSent("gc-epoch-request");
  a.loading.isDone = false;
  cluster.runFor(12_000);
  a.adopt(gcLayout(2));
  a.loading.isDone = true;
  cluster.runFor(1_000);
  assert.deepEqual(cluster.sentOf("gc-confirm"), []);
});

test("gc round: a row that has changed since it was found is judged as it is now", () => {
  for (const row of ["value", "damaged", undefined] as const) {
    const cluster = new SteppedGc();
    cluster.a.write(K, row);
    cluster.finishRound();
    assert.deepEqual(cluster.collected, ["A tombstone l", "b tombstone l"]);
  }
});

test("rule G14: a replica with a later layout collects nothing", () => {
  const cluster = new SteppedGc();
  cluster.runUntilSent("gc-collect");
  cluster.b.adopt(gcLayout(2));
  cluster.runFor(0);
  assert.deepEqual(cluster.collected, ["A tombstone k", "A tombstone l"]);
});

test("rule G15: an unreadable row counts as the tombstone only without a write since the confirmation", () => {
  for (const isRestarted of [false, true]) {
    const cluster = new SteppedGc();
    const { b } = cluster;
    cluster.runUntilSent("gc-collect");
    b.write(L, "value");
    if (isRestarted) b.restart();
    for (const key of [K, L]) b.disk.rows.set(key, "damaged");
    cluster.runFor(0);
    assert.deepEqual([...b.disk.rows.keys()], isRestarted ? [K, L] : [L]);
  }
});

test("rule G16: an expired value needs the same row, expired by its own clock, on every owner", () => {
  for (const other of ["early", "value", "tombstone", "damaged", undefined] as const) {
    const cluster = new SteppedGc("expired");
    cluster.b.write(K, other);
    // The row of a former replica cannot have a TTL that the owners lack.
    cluster.x.write(L, "expired");
    assert.equal(cluster.finishRound(), "k");
    assert.deepEqual(cluster.collected, ["A expired l", "b expired l"]);
    assert.deepEqual(cluster.sentOf("gc-epoch-request"), []);
  }
});

test("rule G16: a hint blocks an expired value, unless it is for a member that takes no part", () => {
  for (const down of ["", "x"]) {
    const cluster = new SteppedGc("expired");
    cluster.a.down = down;
    cluster.isHeld = ({ to }) => to === down;
    cluster.b.storeHint(K);
    assert.equal(cluster.finishRound(), down === "" ? "k" : "");
  }
});

test("rule G16: an owner accepts the round of an expired value only from the first owner that is up", () => {
  for (const [down, leader] of [
    ["x", "a"],
    ["ax", "b"],
    ["ab", "a"],
  ] as const) {
    for (const from of ["a", "b"]) {
      const cluster = new SteppedGc("expired");
      const { x } = cluster;
      for (const member of cluster.members) member.adopt(gcLayout(2, 3));
      cluster.runUntilSent("gc-watch");
      x.write(K, "expired");
      x.down = down;
      cluster.deliver({ ...cluster.transit.at(-1)!, from });
      x.complete();
      const { message } = cluster.sent.at(-1)!;
      assert.deepEqual("blocked" in message && message.blocked, from === leader ? [1] : [0, 1]);
    }
  }
});

test("rule G16: no round starts for a value that needs absent members or its commit log", () => {
  for (const expiry of ["needs-members", "later", "log"] as const) {
    const cluster = new SteppedGc("expired");
    cluster.a.expiry = expiry;
    cluster.runFor(5_000);
    assert.deepEqual(cluster.sent, []);
    assert.deepEqual(cluster.collected, expiry === "log" ? ["a log k", "a log l"] : []);
  }
});

test("gc round: rows of different kinds are collected as what they are", () => {
  const cluster = new SteppedGc();
  for (const owner of [cluster.a, cluster.b]) owner.write(L, "expired");
  assert.equal(cluster.finishRound(), "k");
  assert.equal(cluster.finishRound(), "");
  assert.deepEqual(cluster.collected.slice(1, 3), ["b expired l", "A tombstone k"]);
});

/** A message with the deleted value of a key. */
interface Copy {
  readonly key: Key;
  readonly to: GcMember;
  readonly gcEpoch: number;
}

/** Moves copies of the deleted values around, while messages are lost and members crash. */
function runRandomly(seed: number): void {
  const [cluster, random] = [new SteppedGc(), new Random(`gc ${seed}`)];
  const { a, b, x, members } = cluster;
  const pick = <Item>(items: readonly Item[]): Item => items[random.integer(items.length)]!;
  const copies: Copy[] = [];
  const hasValue = ({ rows, hints }: GcMember["disk"], key: Key): boolean =>
    hints.has(key) || rows.get(key) === "value";
  cluster.onCollect = (key) => {
    for (const { name, disk, durable, requests } of members) {
      const isHeld = requests.some((each) => each.key === key);
      assert.ok(!hasValue(disk, key) && !hasValue(durable, key) && !isHeld, `${seed}: ${name}`);
    }
    for (const copy of copies.filter((each) => each.key === key)) {
      assert.ok(copy.gcEpoch < durableEpochOf(copy.to) - 1, `${seed}: a copy can arrive`);
    }
  };
  for (const { rows } of [b.disk, b.durable]) rows.set(K, "value");
  for (const { hints } of [x.disk, x.durable]) hints.add(L);
  const removeValue = (member: GcMember, key: Key): void => {
    member.disk.hints.delete(key);
    if (member.disk.rows.get(key) === "value") member.write(key, "tombstone");
  };
  const actions: ((member: GcMember, key: Key) => unknown)[] = [
    removeValue,
    // A member passes its value on, and may then lose it.
    (_, key) => {
      const source = members.find(({ disk }) => hasValue(disk, key));
      if (source === undefined) return;
      const reader = pick(members);
      if (random.integer(2) === 0) reader.requests.push({ key, gcEpoch: reader.gc.gcEpoch });
      else copies.push({ key, to: reader, gcEpoch: source.gc.gcEpoch });
      removeValue(source, key);
    },
    (member) => {
      const request = member.requests.shift();
      if (request !== undefined) copies.push({ ...request, to: pick(members) });
    },
    () => {
      const copy = copies.shift();
      if (copy?.to.gc.isGcEpochExpired(cluster.now, nodeId("a"), copy.gcEpoch) !== false) return;
      copy.to.storeHint(copy.key);
    },
    (member) => random.integer(4) === 0 && member.restart(),
    (member) => member.complete("full"),
    (member) => (member.isDiskHeld = random.integer(4) === 0),
    () => cluster.transit.shift(),
    () => cluster.sent.length > 0 && cluster.transit.unshift(pick(cluster.sent)),
    () => {
      const kinds: GcMessage["kind"][] = ["gc-watch", "gc-response", "gc-epoch-response"];
      const [kind, to] = [pick(kinds), pick(NAMES)];
      cluster.isHeld = (sent) => sent.message.kind === kind && sent.to === to;
    },
    () => (cluster.isHeld = () => false),
  ];
  for (let count = 0; count < 150; count++) {
    pick(actions)(pick(members), pick([K, L]));
    let steps = random.integer(12);
    cluster.runUntil(() => steps-- === 0, 5_000);
  }
  cluster.isHeld = () => false;
  for (const member of members) {
    [member.requests, member.isDiskHeld] = [[], false];
    for (const key of [K, L]) removeValue(member, key);
  }
  cluster.runFor(15_000);
  // Anti-entropy would bring back a tombstone that only one replica has removed.
  for (const key of [K, L]) for (const owner of [a, b]) owner.write(key, "tombstone");
  assert.ok(cluster.runUntil(() => cluster.left === "", 200_000));
}

test("gc: no copy of a deleted value is left at its collection, in random runs with faults", () => {
  for (let seed = 0; seed < 60; seed++) runRandomly(seed);
});
