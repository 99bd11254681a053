import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { callOf, NAMED_PARTS_MAX } from "../commands/command.ts";
import { HDEL, HGET } from "../commands/hashes.ts";
import { commandNamed } from "../commands/table.ts";
import { keyOf } from "../model/keys/key.ts";
import { type AtomicBatch, commandItem } from "../protocol/atomic-batch.ts";
import { checkBody } from "../protocol/request-body.ts";
import { type ClientRequest, clientRequest, commandRequest } from "../protocol/requests.ts";
import { readRequest } from "./request-decoder.ts";
import { writeRequest } from "./request-codec.ts";

const key = keyOf("b", "k");
const FIELD = Uint8Array.of(1);
const [READ, WRITE] = [callOf(HGET, [FIELD]), callOf(HDEL, [FIELD])];

function encode(request: ClientRequest): Uint8Array {
  const writer = new ByteWriter();
  writeRequest(writer, request);
  return writer.finish();
}

function decode(bytes: Uint8Array): ClientRequest {
  return readRequest(new ByteReader(bytes))!;
}

function batchOf(batch: Partial<AtomicBatch>): ClientRequest {
  return clientRequest({ operation: "batch", key, body: { checks: [], items: [], ...batch } });
}

test("request codec: a malformed body fails its request, and not its connection", () => {
  for (const operation of ["query", "mutate", "range", "batch"] as const) {
    const bytes = encode(clientRequest({ operation, key, value: Uint8Array.of(1, 63) }));
    assert.match(checkBody(decode(bytes))!, /cannot be decoded/);
    assert.deepEqual(encode(decode(bytes)), bytes);
  }
});

test("request codec: the body of a forwarded request outlives its frame", () => {
  const bytes = encode({ ...commandRequest(key, WRITE), forwarded: true });
  const { body } = decode(bytes);
  bytes.fill(0);
  assert.deepEqual(body, WRITE);
});

test("request body: a command cannot be sent with the other operation", () => {
  for (const request of [
    clientRequest({ operation: "query", key, body: WRITE }),
    clientRequest({ operation: "mutate", key, body: READ }),
    batchOf({ items: [commandItem(key, READ)] }),
    batchOf({ preview: { key, query: WRITE } }),
  ]) {
    assert.match(checkBody(decode(encode(request)))!, /needs the operation/);
  }
});

test("request body: the items of a batch share the limit on members, also without the codec", () => {
  const most = commandItem(key, callOf(HDEL, new Array<Uint8Array>(NAMED_PARTS_MAX).fill(FIELD)));
  assert.equal(checkBody(batchOf({ items: [most] })), undefined);
  const request = batchOf({ items: [most, commandItem(key, WRITE)] });
  assert.match(checkBody(request)!, /^a request may name at most/);
  assert.match(checkBody(decode(encode(request)))!, /cannot be decoded/);
});

test("request body: a batch refuses the commands that can work long without writing", () => {
  for (const name of ["setbit", "bitfield", "xautoclaim"]) {
    const items = [commandItem(key, callOf(commandNamed(name)!, []))];
    assert.match(checkBody(batchOf({ items }))!, /send it on its own/);
  }
});
