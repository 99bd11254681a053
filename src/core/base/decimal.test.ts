import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "./bytes.ts";
import {
  addDecimals,
  addExtended,
  type Decimal,
  decimalText,
  parseDecimal,
  readDecimal,
  writeDecimal,
} from "./decimal.ts";
import { utf8Encode } from "./utf8.ts";

const parse = (text: string): Decimal | undefined => parseDecimal(utf8Encode(text));

test("decimal: parses C's notations within the range of a double", () => {
  const valid = ["+1.50", "-0", ".5e1", "0x1.8p1", "9007199254740993", "5e-324"];
  assert.deepEqual(valid.map(parse), [1.5, 0, 5, 3, "9007199254740993", 5e-324]);
  for (const text of ["", ".", " 1", "1e", "0x", "inf", "1e309", "1e-401", "1e9999999999"]) {
    assert.equal(parse(text), undefined, text);
  }
});

test("decimal: adds exactly, or rounds like a long double", () => {
  assert.equal(addDecimals(0.1, 0.2), 0.3);
  assert.equal(addDecimals(Number.MAX_SAFE_INTEGER, 2), "9007199254740993");
  assert.equal(decimalText(addDecimals(1e21, 1e-7, -1)), "999999999999999999999.9999999");
  assert.equal(addExtended(1000.1, 0), "1000.09999999999999998");
  assert.equal(addExtended(1e30, 1), "1000000000000000000024696061952");
});

test("decimal: each value has one encoding", () => {
  const decoded = (value: Decimal): Decimal | undefined => {
    const writer = new ByteWriter();
    writeDecimal(writer, value);
    const reader = new ByteReader(writer.finish());
    const read = readDecimal(reader);
    return reader.finished ? read : undefined;
  };
  for (const value of [0, -0.1, "-9007199254740993"]) assert.equal(decoded(value), value);
  for (const value of [Infinity, "1", "09007199254740993", "x"]) {
    assert.equal(decoded(value), undefined);
  }
});
