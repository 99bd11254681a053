import assert from "node:assert/strict";
import { test } from "node:test";
import { CURSOR_BYTES_MAX } from "../storage/page-limits.ts";
import { ByteWriter } from "../base/bytes.ts";
import { keyOf } from "../model/keys/key.ts";
import type { BulkResponse, BulkRequest, KeyRecord } from "./bulk-codec.ts";
import {
  decodeBulkResponse,
  decodeBulkRequest,
  encodeBulk,
  MERGE_RECORDS_MAX,
} from "./bulk-codec.ts";

const HEAD_BYTES = 5;
const ROW: KeyRecord = { key: keyOf("b", "k"), record: Uint8Array.of(1, 2) };

/** Encodes a message and decodes it as a request or a response. */
function again(frame: BulkRequest | BulkResponse): BulkRequest | BulkResponse | undefined {
  const writer = new ByteWriter();
  encodeBulk(writer, frame);
  const { bytes, length } = writer;
  const kind = bytes[HEAD_BYTES - 1]!;
  const request = decodeBulkRequest(kind, bytes, HEAD_BYTES, length);
  return request ?? decodeBulkResponse(kind, bytes, HEAD_BYTES, length);
}

test("bulk codec: limits the position size in requests and responses", () => {
  const request = (position: Uint8Array): BulkRequest => {
    return {
      kind: "keys-request",
      id: 1,
      epoch: 1,
      partitions: [3],
      isHinted: false,
      withTuples: false,
      withValues: false,
      position,
      prefix: "b",
      limit: 1,
    };
  };
  const response = (next: Uint8Array): BulkResponse => {
    return {
      kind: "rows-response",
      id: 1,
      isStrict: false,
      msSinceSkip: undefined,
      next,
      damaged: [],
      records: [{ ...ROW, value: undefined }],
    };
  };
  for (const frame of [request, response]) {
    const longest = frame(new Uint8Array(CURSOR_BYTES_MAX));
    assert.deepEqual(again(longest), longest);
    assert.equal(again(frame(new Uint8Array(CURSOR_BYTES_MAX + 1))), undefined);
  }
});

test("bulk codec: rejects a partition beyond the maximum partition count", () => {
  const request = {
    kind: "rows-request",
    id: 1,
    epoch: 1,
    message: { kind: "stream-close", id: 7 },
  } as const;
  assert.notEqual(again({ ...request, partition: 16_383 }), undefined);
  assert.equal(again({ ...request, partition: 16_384 }), undefined);
});

test("bulk codec: a merge request needs 1 to MERGE_RECORDS_MAX records", () => {
  const request = (count: number): BulkRequest => {
    const records = new Array<KeyRecord>(count).fill(ROW);
    return { kind: "merge-request", id: 1, epoch: 1, records };
  };
  assert.equal(again(request(0)), undefined);
  assert.deepEqual(again(request(MERGE_RECORDS_MAX)), request(MERGE_RECORDS_MAX));
  assert.equal(again(request(MERGE_RECORDS_MAX + 1)), undefined);
});

test("bulk codec: does not decode a response as a request", () => {
  const writer = new ByteWriter();
  encodeBulk(writer, { kind: "bulk-rejected", id: 1, reason: "busy", epoch: 1 });
  const kind = writer.bytes[HEAD_BYTES - 1]!;
  assert.equal(decodeBulkRequest(kind, writer.bytes, HEAD_BYTES, writer.length), undefined);
  assert.notEqual(decodeBulkResponse(kind, writer.bytes, HEAD_BYTES, writer.length), undefined);
});
