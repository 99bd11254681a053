import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { Random } from "../random.ts";
import { sha256 } from "./sha256.ts";

test("sha256: matches node:crypto for every length from 0 to 200", () => {
  const random = new Random(1);
  for (let length = 0; length <= 200; length++) {
    const bytes = Uint8Array.from({ length }, () => random.integer(256));
    const expected = createHash("sha256").update(bytes).digest("hex");
    const digest = sha256(Buffer.from(bytes).toString("latin1"));
    assert.equal(Buffer.from(digest).toString("hex"), expected, `${length} bytes`);
  }
});
