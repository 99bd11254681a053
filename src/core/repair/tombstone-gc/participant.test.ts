import assert from "node:assert/strict";
import { test } from "node:test";
import type { OnCompleted } from "../../protocol/completions.ts";
import { Random } from "../../base/random.ts";
import { type Key, keyOf } from "../../model/keys/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/node-id.ts";
import type { DiskWriteResult, RowWrite } from "../../storage/engine.ts";
import type { Collectable } from "../../model/causality/collectable.ts";
import { DEFAULT_TOMBSTONE_GC_CONFIG, roundLifetimeMs } from "./config.ts";
import { GcEpochs } from "./gc-epochs.ts";
import { type GcMessage, watchBytes } from "./messages.ts";
import { GcParticipant } from "./participant.ts";

const [SELF, LEADER] = [nodeId("a"), nodeId("b")];
const [X, Y] = [keyOf("b", "x"), keyOf("b", "y")];
const ROWS = [X, Y].map((key) => ({ key, high: 1, low: 2 }));
const CONFIG = { ...DEFAULT_TOMBSTONE_GC_CONFIG, watchedBytesMax: 2 * watchBytes(ROWS) };
const LIST = { epoch: 1, absent: [], rowKind: "tombstone", rows: ROWS } as const;

const LAYOUT = new Layout({
  epoch: 1,
  clusterId: "c",
  strategy: "by-hand",
  replicas: 2,
  partitionCount: 16,
  nodes: [SELF, LEADER].map((id) => ({ id, address: `${id}:1`, weight: 1, zone: "" })),
  ownerIndexes: Uint16Array.from(Array.from({ length: 16 }, () => [0, 1]).flat()),
});

class Fixture {
  readonly sent: GcMessage[] = [];
  readonly persisted: { readonly write: RowWrite; readonly done: OnCompleted }[] = [];
  readonly kinds = new Map<Key, Collectable>(ROWS.map(({ key }) => [key, "tombstone"]));
  readonly hints = new Set<Key>();
  readonly confirmed: boolean[] = [];
  readonly watches = new Map<number, number>();
  readonly gcEpochs = new GcEpochs({ get: () => undefined });
  readonly participant = new GcParticipant({
    self: SELF,
    config: CONFIG,
    gcEpochs: this.gcEpochs,
    random: new Random("participant"),
    store: {
      get: () => undefined,
      match: (_partition, key) => this.kinds.get(key),
      hasHint: (_partition, key) => this.hints.has(key),
      hasOpenValue: () => false,
      collect: (_partition, _key, _digest, _kind, isConfirmed) => this.confirmed.push(isConfirmed),
      persist: (write, done) => this.persisted.push({ write, done }),
    },
    layout: () => LAYOUT,
    isUp: () => true,
    onPersisted: () => {},
    send: (_to, message) => {
      if (message.kind === "gc-response") this.watches.set(message.id, message.watch);
      this.sent.push(message);
    },
  });

  requestWatch(id = 1): void {
    this.participant.onWatch(0, LEADER, { kind: "gc-watch", id, ...LIST });
  }

  watch(id = 1): unknown[] {
    this.requestWatch(id);
    return this.complete("durable");
  }

  confirm(id = 1, watch = this.watches.get(id) ?? 0): unknown[] {
    this.participant.onConfirm(LEADER, { kind: "gc-confirm", id, watch });
    return this.responses();
  }

  /** Returns whether each row counted as confirmed. */
  collect(): boolean[] {
    this.participant.onCollect(LEADER, { kind: "gc-collect", id: 1, ...LIST });
    this.responses();
    return this.confirmed.splice(0);
  }

  change(key: Key): void {
    this.participant.onChange(LAYOUT.partitioner.of(key), key);
  }

  complete(result: DiskWriteResult): unknown[] {
    for (const { done } of this.persisted.splice(0)) done(0, result);
    return this.responses();
  }

  /** Returns the responses since the last call. A `gc-response` is reduced to its blocked rows. */
  responses(): unknown[] {
    return this.sent.splice(0).map((sent) => {
      if (sent.kind === "gc-epoch-response") return sent;
      return sent.kind === "gc-response" ? sent.blocked : sent.kind;
    });
  }
}

test("gc participant: a key stays confirmed until it changes or the round ends", () => {
  const fixture = new Fixture();
  fixture.watch();
  assert.deepEqual(fixture.collect(), [false, false], "the round was not confirmed");
  fixture.watch();
  fixture.confirm();
  fixture.change(X);
  assert.deepEqual(fixture.collect(), [false, true]);
  assert.deepEqual(fixture.collect(), [false, false]);
});

test("gc participant: responds only after its state is durable", () => {
  const fixture = new Fixture();
  fixture.requestWatch();
  fixture.requestWatch();
  assert.deepEqual(fixture.responses(), []);
  assert.equal(fixture.persisted.length, 1, "a duplicate request starts no second write");
  assert.deepEqual(fixture.complete("durable"), [[]]);
  assert.deepEqual(fixture.watch(), [[]], "the response is resent, since it may have been lost");
});

test("gc participant: a row of another kind or a stored hint blocks a key", () => {
  const fixture = new Fixture();
  fixture.kinds.set(X, "prunable");
  fixture.hints.add(Y);
  assert.deepEqual(fixture.watch(), [[0, 1]]);
});

test("gc participant: a write or a short-lived hint blocks its key, even after a duplicate", () => {
  const fixture = new Fixture();
  fixture.watch();
  fixture.change(Y);
  assert.deepEqual(fixture.watch(), [[1]]);
  assert.deepEqual(fixture.confirm(), [[1]]);
});

test("gc participant: a later round for a key blocks it in the earlier one", () => {
  const fixture = new Fixture();
  fixture.watch(1);
  fixture.watch(2);
  assert.deepEqual(fixture.confirm(1), [[0, 1]]);
  fixture.participant.endRound(LEADER, 1);
  assert.deepEqual(fixture.confirm(2), [[]]);
});

test("gc participant: reports an epoch once it is durable, with its remaining duration", () => {
  const { gcEpochs, participant, persisted } = new Fixture();
  gcEpochs.advanceTo(0, 3);
  participant.persistGcEpoch();
  assert.equal(new GcEpochs({ get: () => persisted[0]!.write.row }).current, 3);
  const fixture = new Fixture();
  const request = { kind: "gc-epoch-request", id: 5, gcEpoch: 3 } as const;
  fixture.gcEpochs.advanceTo(0, 3);
  fixture.participant.onEpochRequest(0, LEADER, request);
  assert.deepEqual([fixture.complete("full"), fixture.gcEpochs.durable], [[], 0]);
  fixture.participant.onEpochRequest(CONFIG.gcEpochMs - 7, LEADER, request);
  const response = { kind: "gc-epoch-response", id: 5, gcEpoch: 3, remainingMs: 7 };
  assert.deepEqual([fixture.complete("durable"), fixture.gcEpochs.durable], [[response], 3]);
});

test("gc participant: rejects an unknown round and a round from another layout epoch", () => {
  const fixture = new Fixture();
  assert.deepEqual(fixture.confirm(), ["gc-rejected"]);
  fixture.participant.onWatch(0, LEADER, { kind: "gc-watch", id: 9, ...LIST, epoch: 2 });
  fixture.participant.onCollect(LEADER, { kind: "gc-collect", id: 9, ...LIST, epoch: 2 });
  assert.deepEqual(fixture.responses(), ["gc-rejected", "gc-rejected"]);
  assert.deepEqual(fixture.confirmed, []);
});

test("gc participant: confirms nothing on a full disk, and accepts a retry", () => {
  const fixture = new Fixture();
  fixture.requestWatch();
  assert.deepEqual(fixture.complete("full"), []);
  assert.deepEqual(fixture.watch(), [[]]);
});

test("gc participant: a duplicate gc-watch does not cover the time before it", () => {
  const fixture = new Fixture();
  fixture.watch();
  const first = fixture.watches.get(1);
  fixture.participant.endAllRounds();
  fixture.watch();
  assert.deepEqual(fixture.confirm(1, first), ["gc-rejected"]);
});

test("gc participant: drops the oldest rounds at its memory limit, and when they time out", () => {
  const fixture = new Fixture();
  for (const id of [1, 2, 3]) fixture.watch(id);
  assert.deepEqual([fixture.confirm(1), fixture.confirm(3)], [["gc-rejected"], [[]]]);
  for (let i = 0; i < 2; i++) fixture.participant.advance(roundLifetimeMs(CONFIG));
  assert.deepEqual(fixture.confirm(3), ["gc-rejected"]);
  assert.equal(fixture.participant.nextDeadline, Infinity);
});
