import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import type { GcMessage } from "./messages.ts";
import { keyOf } from "../../model/ring/key.ts";
import type { Key } from "../../model/ring/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import type { RowWrite } from "../../storage/engine.ts";
import { GcEpochs } from "./gc-epochs.ts";
import { GcParticipant } from "./participant.ts";

const [SELF, LEADER] = [nodeId("a"), nodeId("b")];
const [X, Y] = [keyOf("b", "x"), keyOf("b", "y")];
const GC_EPOCH_MS = 100;

class Fixture {
  readonly sent: GcMessage[] = [];
  readonly persisted: { readonly write: RowWrite; readonly token: number }[] = [];
  readonly tombstones = new Set<Key>([X, Y]);
  readonly hints = new Set<Key>();
  readonly gcEpochs: GcEpochs;
  readonly participant: GcParticipant;
  #watch = 0;

  constructor(gcEpochRow?: Uint8Array) {
    this.gcEpochs = new GcEpochs({ get: () => gcEpochRow });
    this.participant = new GcParticipant({
      self: SELF,
      gcEpochs: this.gcEpochs,
      random: new Random("witness"),
      gcEpochMs: GC_EPOCH_MS,
      store: {
        get: () => undefined,
        scan: () => ({ entries: [], next: undefined }),
        mayBeDead: () => false,
        tombstoneDigest: () => undefined,
        isTombstone: (_partition, key) => this.tombstones.has(key),
        hasHint: (_partition, key) => this.hints.has(key),
        remove: () => assert.fail("a witness removes nothing"),
        persist: (write, token) => this.persisted.push({ write, token }),
      },
      layout: () => LAYOUT,
      advanceGcEpoch: (now, gcEpoch) => void this.gcEpochs.advanceTo(now, gcEpoch),
      send: (to, message) => {
        assert.equal(to, LEADER);
        this.sent.push(message);
      },
    });
  }

  watch(id = 1): void {
    const tombstones = [X, Y].map((key) => ({ key, high: 1, low: 2 }));
    this.participant.onWatch(LEADER, { kind: "gc-watch", id, epoch: 1, tombstones });
  }

  step(now: number, step: 2 | 3 | 4, gcEpoch: number): void {
    this.participant.onStep(now, LEADER, {
      kind: "gc-step",
      id: 1,
      watch: this.watchOf(),
      step,
      gcEpoch,
    });
  }

  /** The first three questions of a round that begins in era 0. */
  respondThroughStep3(): void {
    this.watch();
    this.durable();
    this.step(1_000, 2, 0);
    this.step(1_000, 3, 1);
    this.durable();
  }

  /** As it was told last. */
  watchOf(): number {
    for (const message of this.sent) {
      if (message.kind === "gc-response") this.#watch = message.watch;
    }
    return this.#watch;
  }

  durable(): void {
    for (const { token } of this.persisted.splice(0)) this.participant.completed(token, "durable");
  }

  /** What it has said since the last time: step, era and what is unclear. */
  response(): unknown[] {
    this.watchOf();
    return this.sent.splice(0).map((message) => {
      if (message.kind !== "gc-response") return message.kind;
      return [message.step, message.gcEpoch, ...message.blocked];
    });
  }
}

const LAYOUT = new Layout({
  epoch: 1,
  clusterId: "c",
  strategy: "by-hand",
  replicas: 2,
  partitionCount: 16,
  nodes: [SELF, LEADER].map((id) => ({ id, address: `${id}:1`, weight: 1, zone: "" })),
  ownerIndexes: Uint16Array.from(Array.from({ length: 16 }, () => [0, 1]).flat()),
});

test("witness: of what it cannot read any more it knows what it was, to the end of the round", () => {
  const fixture = new Fixture();
  const isConfirmed = (key: Key, id = 1): boolean =>
    fixture.participant.hasConfirmed(LEADER, id, key);
  fixture.watch();
  fixture.durable();
  assert.equal(isConfirmed(X), false, "before the last question is answered");
  fixture.step(1_000, 2, 0);
  fixture.step(2_000, 3, 1);
  fixture.durable();
  fixture.step(3_000, 4, 2);
  fixture.durable();
  assert.deepEqual([isConfirmed(X), isConfirmed(Y), isConfirmed(X, 2)], [true, true, false]);
  fixture.participant.onChange(X);
  assert.deepEqual([isConfirmed(X), isConfirmed(Y)], [false, true]);
  fixture.participant.endRound(LEADER);
  assert.equal(isConfirmed(Y), false);
});

test("witness: what it vouches for is durable first", () => {
  const fixture = new Fixture();
  fixture.watch();
  assert.deepEqual(fixture.response(), []);
  fixture.watch();
  assert.equal(fixture.persisted.length, 1, "asked again, it is still at it");
  fixture.durable();
  assert.deepEqual(fixture.response(), [[1, 0]]);
  fixture.watch();
  assert.deepEqual(fixture.response(), [[1, 0]], "the answer may have been lost");
});

test("witness: a row that is something else and a hint that is kept are unclear", () => {
  const fixture = new Fixture();
  fixture.tombstones.delete(X);
  fixture.hints.add(Y);
  fixture.watch();
  fixture.durable();
  assert.deepEqual(fixture.response(), [[1, 0, 0, 1]]);
});

test("witness: a hint that was kept for a moment makes its key unclear", () => {
  const fixture = new Fixture();
  fixture.watch();
  fixture.participant.onChange(Y);
  fixture.durable();
  assert.deepEqual(fixture.response(), [[1, 0, 1]]);
});

test("witness: it begins an era when the present one has lasted, durably, and looks again", () => {
  const fixture = new Fixture();
  fixture.respondThroughStep3();
  fixture.step(1_000 + GC_EPOCH_MS - 1, 4, 2);
  assert.equal(fixture.gcEpochs.current, 1, "too soon");
  assert.equal(fixture.persisted.length, 0);
  fixture.tombstones.delete(X);
  fixture.step(1_000 + GC_EPOCH_MS, 4, 2);
  assert.deepEqual(fixture.response(), [
    [1, 0],
    [2, 0],
    [3, 1],
  ]);
  const { row } = fixture.persisted[0]!.write;
  fixture.durable();
  assert.deepEqual(fixture.response(), [[4, 2, 0]]);
  assert.equal(new Fixture(row).gcEpochs.current, 2);
});

test("witness: a round that it does not know, and one of another layout, are refused", () => {
  const fixture = new Fixture();
  fixture.step(0, 2, 0);
  assert.deepEqual(fixture.response(), ["gc-rejected"]);
  fixture.watch();
  fixture.step(0, 3, 1);
  assert.deepEqual(fixture.response(), ["gc-rejected"], "it has not vouched yet");
  fixture.participant.onWatch(LEADER, { kind: "gc-watch", id: 9, epoch: 2, tombstones: [] });
  assert.deepEqual(fixture.response(), ["gc-rejected"]);
});

test("witness: a disk without room vouches for nothing, and may be asked again", () => {
  const fixture = new Fixture();
  fixture.watch();
  fixture.participant.completed(fixture.persisted.splice(0)[0]!.token, "full");
  assert.deepEqual(fixture.response(), []);
  fixture.watch();
  fixture.durable();
  assert.deepEqual(fixture.response(), [[1, 0]]);
});

test("witness: a newer round of the same leader takes the place of the older", () => {
  const fixture = new Fixture();
  fixture.watch(1);
  fixture.watch(2);
  fixture.durable();
  assert.equal(fixture.sent.length, 1);
  const [response] = fixture.sent;
  assert.ok(response?.kind === "gc-response" && response.id === 2);
});

test("witness: a first question that comes twice does not vouch for the time before", () => {
  const fixture = new Fixture();
  fixture.watch();
  fixture.durable();
  const watch = fixture.watchOf();
  const again = new Fixture();
  again.watch();
  again.durable();
  again.sent.length = 0;
  // Another life, or the same after a newer round: its watch has another number.
  again.participant.onStep(0, LEADER, {
    kind: "gc-step",
    id: 1,
    watch: watch + 1,
    step: 2,
    gcEpoch: 0,
  });
  assert.deepEqual(again.response(), ["gc-rejected"]);
});

test("witness: an era that it was not asked for is kept too, and is on nothing before", () => {
  const fixture = new Fixture();
  fixture.gcEpochs.advanceTo(0, 3);
  fixture.participant.persistGcEpoch();
  assert.deepEqual([fixture.gcEpochs.current, fixture.gcEpochs.durable], [3, 0]);
  fixture.durable();
  assert.deepEqual([fixture.gcEpochs.current, fixture.gcEpochs.durable], [3, 3]);
  assert.deepEqual(fixture.response(), []);
});

test("witness: a member says what era it may still be led to, while a round waits for its last answer alone", () => {
  const fixture = new Fixture();
  const { participant } = fixture;
  fixture.watch();
  fixture.durable();
  fixture.response();
  fixture.step(0, 2, 0);
  fixture.response();
  assert.equal(participant.gcEpochAhead, 0);
  fixture.step(0, 3, 1);
  assert.equal(participant.gcEpochAhead, 1);
  fixture.durable();
  assert.equal(participant.gcEpochAhead, 2);
  fixture.step(GC_EPOCH_MS, 4, 2);
  assert.ok(participant.gcEpochAhead >= 2);
  fixture.durable();
  assert.equal(participant.gcEpochAhead, 2);
  // Another round of the same leader: its watch begins anew.
  fixture.watch(2);
  assert.equal(participant.gcEpochAhead, 2);
});

test("witness: the era ahead is the one in which the round ends, whatever its own disk says", () => {
  const fixture = new Fixture();
  fixture.respondThroughStep3();
  assert.equal(fixture.participant.gcEpochAhead, 2);
  fixture.step(2_000, 4, 2);
  for (const { token } of fixture.persisted.splice(0)) fixture.participant.completed(token, "full");
  assert.equal(fixture.participant.gcEpochAhead, 2);
  fixture.gcEpochs.advanceTo(5_000, 8);
  assert.equal(fixture.participant.gcEpochAhead, 8, "that round ended long ago, if at all");
});
