import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../base/deadlines.ts";
import type { Key } from "../model/keys/key.ts";
import type { NodeId } from "../model/node-id.ts";
import { decodeBlock, encodeBlock } from "./block.ts";
import type { StreamMessage } from "./messages.ts";
import type { BlockSource } from "./stream-sender.ts";
import { Streams } from "./streams.ts";

const [SENDER, RECEIVER] = ["a", "b"] as [NodeId, NodeId];
const BLOCK_BYTES = 16 * 1024;
const ROWS = [{ key: "carts/7" as Key, record: new Uint8Array(BLOCK_BYTES) }];

/** Two nodes that take one turn per millisecond. A cursor is a number of blocks. */
class Pair {
  /** Returns the delay of each copy of a message. */
  delays: (message: StreamMessage) => number[] = () => [15];
  canStore: () => boolean = () => true;
  sinkReadyAt = 0;
  gcEpoch = 0;
  now = 0;
  readCount = 0;
  blockLimit = 0;
  endedAt = Infinity;
  readonly stored: Set<number> = new Set();
  readonly #deadlines = new DeadlineWheel();
  readonly #inFlight: Map<number, (() => void)[]> = new Map();
  readonly #nodes = new Map([SENDER, RECEIVER].map((id) => [id, this.#createNode(id)]));

  open(blockCount: number): void {
    this.#nodes.get(SENDER)!.register("partition", {
      openSource: (_now, _to, _subject, cursor) => {
        let position = Number(cursor);
        const read: BlockSource["read"] = (_at, limits) => {
          this.blockLimit = limits.bytes;
          const count = ++position;
          this.readCount++;
          const onStored = (): void => assert.ok(this.stored.has(count));
          const isLast = count === blockCount;
          return { rows: ROWS, next: `${count}`, isLast, isIncomplete: false, onStored };
        };
        return { readyAt: () => 0, read };
      },
    });
    const subject = { subjectKind: "partition", subject: new Uint8Array() } as const;
    this.#nodes.get(RECEIVER)!.open(this.now, SENDER, subject, {
      readyAt: () => this.sinkReadyAt,
      store: (now, { next, gcEpoch }, done) => {
        assert.equal(gcEpoch, this.gcEpoch);
        const isStored = this.canStore();
        if (isStored) this.stored.add(Number(next));
        done(now, isStored);
      },
      onEnd: (now) => (this.endedAt = now),
    });
  }

  run(ms: number): void {
    for (const end = this.now + ms; this.now < Math.min(end, this.endedAt); this.now++) {
      for (const deliver of this.#inFlight.get(this.now) ?? []) deliver();
      this.#deadlines.advance(this.now);
    }
  }

  #createNode(self: NodeId): Streams {
    const streams = new Streams({
      self,
      config: { blockBytes: 16 * BLOCK_BYTES, repeatMs: 100 },
      firstId: 0,
      deadlines: this.#deadlines,
      hasClients: () => false,
      gcEpoch: () => this.gcEpoch,
      isGcEpochExpired: (_, gcEpoch) => gcEpoch < this.gcEpoch,
      effects: {
        send: (to, { payload }) => {
          for (const at of this.delays(payload).map((ms) => this.now + ms)) {
            const deliver = (): void => this.#nodes.get(to)!.receive(at, self, payload);
            this.#inFlight.set(at, [...(this.#inFlight.get(at) ?? []), deliver]);
          }
        },
      },
    });
    streams.start(0);
    return streams;
  }
}

test("a block with any changed byte is not decoded", () => {
  const rows = [{ key: "carts/7" as Key, record: Uint8Array.of(1, 2) }];
  const block = { rows, readRows: 5, gcEpoch: 3, next: "n4", isLast: false, isIncomplete: true };
  const bytes = encodeBlock(block);
  assert.deepEqual(decodeBlock(bytes), block);
  for (const [at, byte] of bytes.entries()) {
    assert.equal(decodeBlock(bytes.with(at, byte ^ 1)), undefined);
    assert.equal(decodeBlock(bytes.subarray(0, at)), undefined);
  }
});

test("a round trip of 30 ms does not limit the rate", () => {
  const pair = new Pair();
  pair.open(500);
  pair.run(600);
  assert.equal(pair.stored.size, 500);
});

test("all blocks are stored despite lost, repeated and reordered messages and failed writes", () => {
  const pair = new Pair();
  let [messages, writes] = [0, 0];
  pair.delays = () => (++messages % 13 === 1 ? [] : [1 + (messages % 7), 1 + (messages % 300)]);
  pair.canStore = () => ++writes % 17 !== 0;
  pair.open(100);
  pair.run(20_000);
  assert.ok(pair.endedAt < Infinity);
  assert.equal(pair.stored.size, 100);
});

test("blocks that are only slow are not sent again", () => {
  const pair = new Pair();
  pair.delays = ({ kind }) => [kind === "stream-block" || kind === "stream-position" ? 3_000 : 1];
  pair.open(50);
  pair.run(10_000);
  assert.deepEqual([pair.stored.size, pair.readCount], [50, 50]);
});

test("the streams of a node share one window", () => {
  const pair = new Pair();
  pair.sinkReadyAt = Infinity;
  for (let i = 0; i < 8; i++) pair.open(1_000);
  pair.run(2_000);
  assert.equal(pair.readCount * BLOCK_BYTES, 512 * 1024);
});

test("a block whose GC epoch expires while it waits is read again", () => {
  const pair = new Pair();
  pair.sinkReadyAt = 200;
  pair.open(3);
  pair.run(150);
  pair.gcEpoch++;
  pair.run(1_000);
  assert.deepEqual([pair.stored.size, pair.readCount], [3, 6]);
});

test("blocks are large only while the rate is high", () => {
  const limits = [1, 500].map((delayMs) => {
    const pair = new Pair();
    pair.delays = () => [delayMs];
    pair.open(200);
    pair.run(20_000);
    return pair.blockLimit / 1024;
  });
  assert.deepEqual(limits.map(Math.round), [256, 64]);
});
