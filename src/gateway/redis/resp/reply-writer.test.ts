import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../../core/base/bytes.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import {
  ErrorReply,
  DoubleReply,
  NullArray,
  OK,
  type RespReply,
  VerbatimReply,
} from "../../../core/commands/reply.ts";
import { type RespVersion, writeReply } from "./reply-writer.ts";

function written(reply: RespReply, protocol: RespVersion): string {
  const writer = new ByteWriter(1);
  writeReply(writer, reply, protocol);
  return bytesToBinary(writer.finish());
}

test("reply writer: encodes every reply type in RESP2 and RESP3", () => {
  const bytes = Uint8Array.of(0xff, 13, 10);
  const replies: readonly [RespReply, string, string?][] = [
    [OK, "+OK\r\n"],
    [new ErrorReply("ERR no\r\n+OK"), "-ERR no  +OK\r\n"],
    [bytes, "$3\r\n\xff\r\n\r\n"],
    ["né", "$3\r\nn\xc3\xa9\r\n"],
    ["", "$0\r\n\r\n"],
    [7, ":7\r\n"],
    [-12, ":-12\r\n"],
    [2n ** 62n, ":4611686018427387904\r\n"],
    [null, "$-1\r\n", "_\r\n"],
    [new NullArray(), "*-1\r\n", "_\r\n"],
    [[1, null], "*2\r\n:1\r\n$-1\r\n", "*2\r\n:1\r\n_\r\n"],
    [new Map([["a", 1]]), "*2\r\n$1\r\na\r\n:1\r\n", "%1\r\n$1\r\na\r\n:1\r\n"],
    [new Set(["a"]), "*1\r\n$1\r\na\r\n", "~1\r\n$1\r\na\r\n"],
    [new DoubleReply(1.5), "$3\r\n1.5\r\n", ",1.5\r\n"],
    [new DoubleReply(-Infinity), "$4\r\n-inf\r\n", ",-inf\r\n"],
    [new VerbatimReply("a\nb"), "$3\r\na\nb\r\n", "=7\r\ntxt:a\nb\r\n"],
  ];
  for (const [reply, two, three = two] of replies) {
    assert.deepEqual([written(reply, 2), written(reply, 3)], [two, three]);
  }
});
