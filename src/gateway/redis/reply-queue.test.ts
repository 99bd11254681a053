import assert from "node:assert/strict";
import { test } from "node:test";
import { copyTransient } from "../../core/base/bytes.ts";
import { ReplyQueue } from "./reply-queue.ts";
import type { RespReply } from "../../core/commands/reply.ts";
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
