import { create, type DescMessage, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../core/base/bytes.ts";
import { ReceiptSchema } from "./generated/gramme/v1/call_pb.ts";
import { KV } from "./generated/gramme/v1/kv_pb.ts";
import { type ResponseEncoder, writeDelete, writeGet, writePut } from "./fast-path-encoder.ts";

function compare<Schema extends DescMessage, Result extends MessageInitShape<Schema>>(
  schema: Schema,
  write: ResponseEncoder<Result>,
  result: Result,
): void {
  const writer = new ByteWriter();
  write(writer, result, (bytes) => writer.raw(bytes));
  assert.deepEqual(writer.finish(), toBinary(schema, create(schema, result)));
  assert.equal(
    Object.keys(result).length,
    schema.fields.length,
    "the schema has a field that this test does not cover",
  );
}

test("fast path encoder: produces the same bytes as the generic encoder", () => {
  for (const size of [0, 1, 127, 128, 70_000, 2 ** 20]) {
    const counts = { needed: 2, answered: 3, stored: 4, hinted: size % 5, siblings: 2 * size };
    const receipt = { coordinator: "n".repeat(1 + (size % 64)), epoch: size, ...counts };
    assert.equal(
      Object.keys(receipt).length,
      ReceiptSchema.fields.length,
      "the schema has a field that this test does not cover",
    );
    const fencingToken = BigInt(size) * 2n ** 20n;
    const version = size === 0 ? "" : "0123456789abcdef";
    const context = new Uint8Array(10 + size).fill(7);
    const value = new Uint8Array(size).fill(200);
    for (const values of [[], [value], [value, context]]) {
      compare(KV.method.get.output, writeGet, { values, context, receipt, fencingToken, version });
    }
    compare(KV.method.put.output, writePut, { context, receipt, fencingToken, version });
    compare(KV.method.delete.output, writeDelete, { existed: size > 0 });
  }
});
