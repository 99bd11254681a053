import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import { parseSipKey } from "../../base/hashes/siphash.ts";
import type { CausalContext } from "./context.ts";
import { EMPTY_CONTEXT, createEntry } from "./context.ts";
import { openContext, sealContext } from "./sealed-context.ts";
import { scaled } from "../../base/sweep-size.fixture.ts";

const SECRET = parseSipKey(Uint8Array.from({ length: 16 }, (_, index) => index));
const OTHER_SECRET = parseSipKey(Uint8Array.from({ length: 16 }, (_, index) => index + 1));
const KEY = "carts/user:7";
const A = { high: -7, low: 8, epoch: 3 };
const B = { high: 1, low: 2, epoch: 2 ** 48 - 1 };
const CONTEXT = [createEntry(A, 5, [7, 9]), createEntry(B, Number.MAX_SAFE_INTEGER)];

test("sealed context: round-trips with the same secret and key", () => {
  for (const context of [EMPTY_CONTEXT, CONTEXT, [createEntry(A, 1)], bigContext(256)]) {
    const token = sealContext(SECRET, KEY, context);
    assert.deepEqual(openContext(SECRET, KEY, token, 256), context);
  }
});

test("sealed context: the same context gives the same token", () => {
  assert.deepEqual(sealContext(SECRET, KEY, CONTEXT), sealContext(SECRET, KEY, CONTEXT));
});

test("sealed context: a token with one entry is 21 bytes", () => {
  // 8 bytes of MAC, 1 of version, 1 of count and 11 for the entry.
  assert.equal(sealContext(SECRET, KEY, [createEntry(A, 1)]).length, 21);
});

test("sealed context: is rejected with a different key or secret", () => {
  const token = sealContext(SECRET, KEY, CONTEXT);
  for (const key of ["carts/user:8", "carts/user:", "carts/user:77", "Carts/user:7", ""]) {
    assert.equal(openContext(SECRET, key, token, 256), undefined, key);
  }
  assert.equal(openContext(OTHER_SECRET, KEY, token, 256), undefined);
});

test("sealed context: is rejected after any bit flip, truncation or extension", () => {
  const token = sealContext(SECRET, KEY, CONTEXT);
  for (let bit = 0; bit < token.length * 8; bit++) {
    const changed = token.slice();
    changed[bit >> 3]! ^= 1 << (bit & 7);
    assert.equal(openContext(SECRET, KEY, changed, 256), undefined, `bit ${bit}`);
  }
  for (let length = 0; length < token.length; length++) {
    assert.equal(openContext(SECRET, KEY, token.slice(0, length), 256), undefined, `${length}`);
  }
  const grown = new Uint8Array(token.length + 1);
  grown.set(token);
  assert.equal(openContext(SECRET, KEY, grown, 256), undefined);
});

test("sealed context: key bytes cannot be moved into the token", () => {
  // The MAC covers the token followed by the key, so the boundary between them must be unambiguous.
  const token = sealContext(SECRET, "ab/cd", CONTEXT);
  const grown = Uint8Array.of(...token, 5, ...new TextEncoder().encode("ab/cd"));
  for (const key of ["", "d", "cd", "/cd", "b/cd"]) {
    assert.equal(openContext(SECRET, key, grown, 256), undefined);
    const partly = grown.slice(0, grown.length - key.length);
    assert.equal(openContext(SECRET, key, partly, 256), undefined);
  }
});

test("sealed context: is rejected with too many entries, even if the MAC is valid", () => {
  const token = sealContext(SECRET, KEY, bigContext(9));
  assert.equal(openContext(SECRET, KEY, token, 9)?.length, 9);
  assert.equal(openContext(SECRET, KEY, token, 8), undefined);
});

test("sealed context: rejects random bytes without throwing", () => {
  const random = new Random("tokens");
  for (let round = 0; round < scaled(20_000); round++) {
    const token = Uint8Array.from({ length: random.integer(40) }, () => random.integer(256));
    assert.equal(openContext(SECRET, KEY, token, 256), undefined);
  }
});

function bigContext(entries: number): CausalContext {
  return Array.from({ length: entries }, (_, index) =>
    createEntry({ high: index - 4, low: 3 - index, epoch: index + 1 }, index + 1),
  );
}
