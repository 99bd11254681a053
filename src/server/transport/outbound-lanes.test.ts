import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../core/base/bytes.ts";
import { LAYOUT_REQUEST } from "../../core/cluster/rebalance/messages.ts";
import { keyOf } from "../../core/model/keys/key.ts";
import type { Message } from "../../core/node/messages.ts";
import { read, readRepair, write, writeAck } from "../../core/protocol/messages.ts";
import { antiEntropyEnvelope } from "../../core/repair/anti-entropy/messages.ts";
import { FrameReader } from "../../core/wire/frame.ts";
import { decodeMessage, encodeMessage } from "../../core/wire/message-codec.ts";
import { WriterPool } from "../../net/tcp/writer-pool.ts";
import { expiryOf, laneOf, OutboundLanes } from "./outbound-lanes.ts";

const KIB = 1024;
const KEY = keyOf("test", "a");
const DIGEST = { high: 0, low: 0 };

class Fixture {
  readonly lanes: OutboundLanes;
  dropped = 0;

  constructor(bytesMax = 1024 * KIB) {
    this.lanes = new OutboundLanes(new WriterPool(), bytesMax);
  }

  /** Returns whether the message was queued. */
  send(message: Message, { now = 0, elsewhere = 0, waitsForDownNodes = false } = {}): boolean {
    const index = laneOf(message, waitsForDownNodes);
    const lane = this.lanes.laneFor(index, elsewhere, (frames) => (this.dropped += frames));
    if (lane === undefined) return false;
    encodeMessage(lane.writer, message);
    lane.push(expiryOf(message, now));
    return true;
  }

  /** Returns the messages of the next socket write. */
  take(now = 0): Message[] {
    const writer = new ByteWriter();
    this.lanes.drainInto(now, writer);
    return messagesIn(writer);
  }
}

function messagesIn(writer: ByteWriter): Message[] {
  const messages: Message[] = [];
  const problem = new FrameReader(64 * 1024 * KIB).push(
    writer.finish(),
    (kind, bytes, start, end) => {
      messages.push(decodeMessage(kind, bytes, start, end)!);
      return true;
    },
  );
  assert.equal(problem, undefined);
  return messages;
}

const LISTED_KEY = { key: keyOf("b", "k".repeat(KIB - 5)), state: "recent" } as const;

function comparison(kib: number): Message {
  const keys = Array.from({ length: kib }, () => LISTED_KEY);
  const page = { id: 1, from: 0, covered: 1, isLast: true, keys };
  return antiEntropyEnvelope({ kind: "leaf-keys-response", ...page });
}

test("lanes: sends by priority across lanes, and in order within a lane", () => {
  const fixture = new Fixture();
  fixture.send(comparison(1));
  fixture.send(write(7, 1, 0, 100, KEY, new Uint8Array(3)), { waitsForDownNodes: true });
  fixture.send(readRepair(1, 0, KEY, new Uint8Array(3)));
  fixture.send(writeAck(1));
  fixture.send(writeAck(2));
  fixture.send(LAYOUT_REQUEST);
  const kinds = fixture.take().map((message) => ("id" in message ? message.id : message.kind));
  assert.deepEqual(kinds, ["layout-request", 1, 2, "read-repair", 7, "anti-entropy"]);
  assert.deepEqual([fixture.lanes.bytes, fixture.lanes.frames], [0, 0]);
});

test("lanes: a membership message overtakes megabytes of anti-entropy in the next write", () => {
  const fixture = new Fixture(64 * 1024 * KIB);
  for (let count = 0; count < 40; count++) assert.ok(fixture.send(comparison(256)));
  assert.equal(fixture.take().length, 1);
  fixture.send(LAYOUT_REQUEST);
  fixture.send(writeAck(1));
  const next = fixture.take();
  assert.deepEqual([next[0]!.kind, next[1]!.kind], ["layout-request", "write-ack"]);
  assert.ok(next.length <= 3);
});

test("lanes: a low-priority lane does not starve", () => {
  const fixture = new Fixture(16 * 1024 * KIB);
  fixture.send(comparison(10));
  let writes = 0;
  for (; fixture.lanes.queuedBytes()["anti-entropy"] !== undefined; writes++) {
    assert.ok(writes < 10);
    for (let n = 0; n < 5; n++) fixture.send(write(1, 1, 0, 9_000, KEY, new Uint8Array(64 * KIB)));
    fixture.take();
  }
  assert.ok(writes > 1 && fixture.dropped === 0);
});

test("lanes: background traffic has less capacity and is evicted by requests", () => {
  const fixture = new Fixture(1024 * KIB);
  while (fixture.send(comparison(16))) {}
  const compared = fixture.lanes.bytes;
  assert.ok(compared >= 256 * KIB && compared < 256 * KIB + 20 * KIB);
  assert.ok(fixture.send(readRepair(1, 0, KEY, new Uint8Array(16 * KIB))));
  while (fixture.send(readRepair(1, 0, KEY, new Uint8Array(16 * KIB)))) {}
  assert.ok(fixture.lanes.bytes >= 512 * KIB && fixture.lanes.bytes < 512 * KIB + 20 * KIB);
  assert.equal(fixture.dropped, 0);
  while (fixture.send(write(1, 1, 0, 100, KEY, new Uint8Array(16 * KIB)))) {}
  assert.ok(fixture.dropped > 30, "writes evict both background lanes");
  assert.deepEqual(Object.keys(fixture.lanes.queuedBytes()), ["requests"]);
  assert.ok(fixture.lanes.bytes < 1024 * KIB + 20 * KIB);
  assert.ok(fixture.send(LAYOUT_REQUEST), "membership has reserved capacity");
  assert.equal(fixture.send(writeAck(1), { elsewhere: 2048 * KIB }), false);
});

test("lanes: drops and counts a request that timed out in the queue", () => {
  const fixture = new Fixture();
  fixture.send(read(1, 1, 100, KEY, DIGEST), { now: 1_000 });
  fixture.send(read(2, 1, 300, KEY, DIGEST), { now: 1_000 });
  fixture.send(writeAck(3), { now: 1_000 });
  const sent = fixture.take(1_100).map((message) => "id" in message && message.id);
  assert.deepEqual(sent, [2, 3]);
  assert.equal(fixture.lanes.expiredCount, 1);
});

test("lanes: reclaims consumed bytes even if the lane never empties", () => {
  const fixture = new Fixture(64 * 1024 * KIB);
  let next = 0;
  let seen = 0;
  for (let round = 0; round < 200; round++) {
    const record = new Uint8Array(9_000);
    while (fixture.lanes.bytes < 1024 * KIB) {
      assert.ok(fixture.send(write(next++, 1, 0, 9_999, KEY, record)));
    }
    for (const message of fixture.take()) assert.equal("id" in message && message.id, seen++);
  }
  assert.ok(seen > 4_000);
  const lane = fixture.lanes.laneFor(1, 0, () => {})!;
  assert.ok(lane.writer.bytes.length <= 4096 * KIB, `${lane.writer.bytes.length}`);
});

test("lanes: the final flush sends only membership messages and requests", () => {
  const fixture = new Fixture(64 * 1024 * KIB);
  fixture.send(comparison(100));
  for (let id = 0; id < 20; id++) fixture.send(write(id, 1, 0, 100, KEY, new Uint8Array(64 * KIB)));
  fixture.send(LAYOUT_REQUEST);
  const writer = new ByteWriter();
  fixture.lanes.flushEssential(0, writer);
  assert.equal(messagesIn(writer).length, 21);
  assert.equal(fixture.lanes.clear(), 1);
});
