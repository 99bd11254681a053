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
        mayBeCollectable: () => false,
        collectableDigest: () => undefined,
        match: (_partition, key) => (this.tombstones.has(key) ? "dead" : undefined),
        hasHint: (_partition, key) => this.hints.has(key),
        collect: () => assert.fail("unexpected collect"),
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

  /** Runs the first three steps of a round that starts in GC epoch 0. */
  respondThroughStep3(): void {
    this.watch();
    this.durable();
    this.step(1_000, 2, 0);
    this.step(1_000, 3, 1);
    this.durable();
  }

  /** Returns the watch ID of the latest response. */
  watchOf(): number {
    for (const message of this.sent) {
      if (message.kind === "gc-response") this.#watch = message.watch;
    }
    return this.#watch;
  }

  durable(): void {
    for (const { token } of this.persisted.splice(0)) this.participant.completed(token, "durable");
  }

  /** Returns the responses since the last call, each as step, GC epoch and blocked indexes. */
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

test("gc participant: a key stays confirmed from step 4 until it changes or the round ends", () => {
  const fixture = new Fixture();
  const isConfirmedDead = (key: Key, id = 1): boolean =>
    fixture.participant.hasConfirmedDead(LEADER, id, key);
  fixture.watch();
  fixture.durable();
  assert.equal(isConfirmedDead(X), false, "step 4 has not completed");
  fixture.step(1_000, 2, 0);
  fixture.step(2_000, 3, 1);
  fixture.durable();
  fixture.step(3_000, 4, 2);
  fixture.durable();
  assert.deepEqual(
    [isConfirmedDead(X), isConfirmedDead(Y), isConfirmedDead(X, 2)],
    [true, true, false],
  );
  fixture.participant.onChange(X);
  assert.deepEqual([isConfirmedDead(X), isConfirmedDead(Y)], [false, true]);
  fixture.participant.endRound(LEADER);
  assert.equal(isConfirmedDead(Y), false);
});

test("gc participant: responds only after its state is durable", () => {
  const fixture = new Fixture();
  fixture.watch();
  assert.deepEqual(fixture.response(), []);
  fixture.watch();
  assert.equal(fixture.persisted.length, 1, "a duplicate request starts no second write");
  fixture.durable();
  assert.deepEqual(fixture.response(), [[1, 0]]);
  fixture.watch();
  assert.deepEqual(
    fixture.response(),
    [[1, 0]],
    "the response is resent, since it may have been lost",
  );
});

test("gc participant: a different row or a stored hint blocks a tombstone", () => {
  const fixture = new Fixture();
  fixture.tombstones.delete(X);
  fixture.hints.add(Y);
  fixture.watch();
  fixture.durable();
  assert.deepEqual(fixture.response(), [[1, 0, 0, 1]]);
});

test("gc participant: a short-lived hint blocks its key", () => {
  const fixture = new Fixture();
  fixture.watch();
  fixture.participant.onChange(Y);
  fixture.durable();
  assert.deepEqual(fixture.response(), [[1, 0, 1]]);
});

test("gc participant: advances the GC epoch durably after the minimum duration, and checks again", () => {
  const fixture = new Fixture();
  fixture.respondThroughStep3();
  fixture.step(1_000 + GC_EPOCH_MS - 1, 4, 2);
  assert.equal(fixture.gcEpochs.current, 1, "the epoch is too young");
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

test("gc participant: rejects an unknown round and a round from another layout epoch", () => {
  const fixture = new Fixture();
  fixture.step(0, 2, 0);
  assert.deepEqual(fixture.response(), ["gc-rejected"]);
  fixture.watch();
  fixture.step(0, 3, 1);
  assert.deepEqual(fixture.response(), ["gc-rejected"], "step 1 has not completed");
  fixture.participant.onWatch(LEADER, { kind: "gc-watch", id: 9, epoch: 2, tombstones: [] });
  assert.deepEqual(fixture.response(), ["gc-rejected"]);
});

test("gc participant: confirms nothing on a full disk, and accepts a retry", () => {
  const fixture = new Fixture();
  fixture.watch();
  fixture.participant.completed(fixture.persisted.splice(0)[0]!.token, "full");
  assert.deepEqual(fixture.response(), []);
  fixture.watch();
  fixture.durable();
  assert.deepEqual(fixture.response(), [[1, 0]]);
});

test("gc participant: a newer round replaces an older one from the same leader", () => {
  const fixture = new Fixture();
  fixture.watch(1);
  fixture.watch(2);
  fixture.durable();
  assert.equal(fixture.sent.length, 1);
  const [response] = fixture.sent;
  assert.ok(response?.kind === "gc-response" && response.id === 2);
});

test("gc participant: a duplicate gc-watch does not cover the time before it", () => {
  const fixture = new Fixture();
  fixture.watch();
  fixture.durable();
  const watch = fixture.watchOf();
  const again = new Fixture();
  again.watch();
  again.durable();
  again.sent.length = 0;
  // After a restart or a newer round, the watch has a different ID.
  again.participant.onStep(0, LEADER, {
    kind: "gc-step",
    id: 1,
    watch: watch + 1,
    step: 2,
    gcEpoch: 0,
  });
  assert.deepEqual(again.response(), ["gc-rejected"]);
});

test("gc participant: an epoch learned outside a round is persisted before it is used", () => {
  const fixture = new Fixture();
  fixture.gcEpochs.advanceTo(0, 3);
  fixture.participant.persistGcEpoch();
  assert.deepEqual([fixture.gcEpochs.current, fixture.gcEpochs.durable], [3, 0]);
  fixture.durable();
  assert.deepEqual([fixture.gcEpochs.current, fixture.gcEpochs.durable], [3, 3]);
  assert.deepEqual(fixture.response(), []);
});

test("gc participant: gcEpochAhead includes a round that awaits only step 4", () => {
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
  // Another round from the same leader starts a new watch.
  fixture.watch(2);
  assert.equal(participant.gcEpochAhead, 2);
});

test("gc participant: gcEpochAhead is the round's final epoch, even if the disk is full", () => {
  const fixture = new Fixture();
  fixture.respondThroughStep3();
  assert.equal(fixture.participant.gcEpochAhead, 2);
  fixture.step(2_000, 4, 2);
  for (const { token } of fixture.persisted.splice(0)) fixture.participant.completed(token, "full");
  assert.equal(fixture.participant.gcEpochAhead, 2);
  fixture.gcEpochs.advanceTo(5_000, 8);
  assert.equal(
    fixture.participant.gcEpochAhead,
    8,
    "the current epoch is past the end of that round",
  );
});
