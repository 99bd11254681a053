import assert from "node:assert/strict";
import { test } from "node:test";
import { copyTransient } from "../../core/base/bytes.ts";
import { CommandFailure } from "../../core/commands/command-failure.ts";
import type { StoreCall } from "./session/command-spec.ts";
import { ReplyQueue } from "./reply-queue.ts";
import { ErrorReply, replyBytes, type RespReply } from "../../core/commands/reply.ts";
import type { RedisSession } from "./session/session.ts";

function ignore(): void {}

test("reply queue: the replies that wait for a slow reader keep no slab alive", () => {
  const written: RespReply[] = [];
  const writeReply = (reply: RespReply): void => void written.push(reply);
  const sink = {
    isWritable: false,
    writeReply,
    onDequeued: ignore,
    flushLater: ignore,
    onHeld: ignore,
  };
  const session = { server: { stats: { onReply: ignore } } } as unknown as RedisSession;
  const queue = new ReplyQueue(session, sink);
  const value = copyTransient(Uint8Array.of(1, 2, 3));
  for (const reply of [value, [value]]) queue.add(false).resolve(reply);
  sink.isWritable = true;
  queue.flush();
  assert.deepEqual(written, [value, [value]]);
  for (const each of written.flat()) assert.equal(each.buffer.byteLength, 3);
});

test("reply queue: it counts a command until its reply is ready, and the reply until it is written", () => {
  const written: RespReply[] = [];
  const writeReply = (reply: RespReply): void => void written.push(reply);
  const sink = {
    isWritable: true,
    writeReply,
    onDequeued: ignore,
    flushLater: ignore,
    onHeld: ignore,
  };
  const session = { server: { stats: { onReply: ignore } } } as unknown as RedisSession;
  const queue = new ReplyQueue(session, sink);
  const read = (): never => {
    throw new CommandFailure("ERR the outcome cannot be read");
  };
  const first = queue.add(false, undefined, { read } as unknown as StoreCall);
  queue.chargeLast(100, 1_000);
  const second = queue.add(false);
  queue.chargeLast(200, 2_000);
  assert.deepEqual([queue.heldBytes, queue.expectedBytes], [300, 3_000]);
  second.resolve("OK");
  queue.chargeLast(400, 4_000);
  assert.deepEqual([queue.heldBytes, queue.expectedBytes], [100 + replyBytes("OK"), 1_000]);
  first.onResult(undefined as never);
  queue.flush();
  assert.deepEqual(written, [new ErrorReply("ERR the outcome cannot be read"), "OK"]);
  assert.deepEqual([queue.heldBytes, queue.expectedBytes, queue.length], [0, 0, 0]);
});

test("reply queue: a command whose reply exceeds the size limit gets an error", () => {
  const written: RespReply[] = [];
  const writeReply = (reply: RespReply): void => void written.push(reply);
  const sink = {
    isWritable: true,
    writeReply,
    onDequeued: ignore,
    flushLater: ignore,
    onHeld: ignore,
  };
  const session = { server: { stats: { onReply: ignore } } } as unknown as RedisSession;
  const value = new Uint8Array(2 ** 20);
  new ReplyQueue(session, sink).add(false).resolve(Array.from({ length: 257 }, () => value));
  assert.ok(written[0] instanceof ErrorReply);
  assert.match(written[0].text, /more than 256 MiB/);
});
