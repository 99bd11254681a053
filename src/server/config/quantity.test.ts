import assert from "node:assert/strict";
import { test } from "node:test";
import { DURATION, parseQuantity, formatQuantity, SIZE } from "./quantity.ts";

test("quantity: parses units into whole numbers and rejects anything else", () => {
  const sizes = { "64 MiB": 67_108_864, "1.5KiB": 1_536, "0 B": 0, "1 TiB": 1_099_511_627_776 };
  for (const [text, bytes] of Object.entries(sizes)) assert.equal(parseQuantity(text, SIZE), bytes);
  const times = {
    "500 ms": 500,
    "7 d": 604_800_000,
    "1.5 h": 5_400_000,
    "2min": 120_000,
    "2m": 120_000,
    "1.1s": 1_100,
  };
  for (const [text, ms] of Object.entries(times)) assert.equal(parseQuantity(text, DURATION), ms);
  for (const text of ["64 MB", "64", "1.3 B", "-1 B", "1e3 B", "64  MiB", "9000000 TiB", "1 s"]) {
    assert.equal(parseQuantity(text, SIZE), undefined, text);
  }
});

test("quantity: formatting is exact and round-trips", () => {
  assert.equal(formatQuantity(90_000, DURATION), "90 s");
  assert.equal(formatQuantity(0, DURATION), "0 ms");
  for (const bytes of [0, 1, 1_023, 1_024, 1_025, 16_777_216, 1_073_741_825]) {
    assert.equal(parseQuantity(formatQuantity(bytes, SIZE), SIZE), bytes);
  }
});
