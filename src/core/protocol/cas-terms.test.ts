import assert from "node:assert/strict";
import { test } from "node:test";
import { ABSENT, sinceBytes, termsAfter, termsBytes, termsIn } from "./cas-terms.ts";
import { versionBytes, versionIn } from "./cas-terms.ts";

const VERSION = { change: 2 ** 52 + 7, counter: 300 };
const FIRST = termsBytes({ operation: 9, since: 0, expected: VERSION });

test("terms: what was written is read, and nothing else is", () => {
  assert.deepEqual(termsIn(FIRST), { operation: 9, since: 0, expected: VERSION });
  assert.deepEqual(termsIn(new Uint8Array(0))?.operation, 0);
  assert.deepEqual(termsIn(versionBytes(ABSENT))?.expected, ABSENT);
  assert.deepEqual(versionIn(versionBytes(VERSION)), VERSION);
  assert.equal(versionIn(FIRST), undefined);
  for (let end = 1; end < FIRST.length; end++) {
    const cut = termsIn(FIRST.slice(0, end));
    assert.ok(cut === undefined || cut.expected === undefined, `${end} bytes`);
  }
  assert.equal(termsIn(Uint8Array.of(...FIRST, 0)), undefined);
  assert.equal(termsIn(sinceBytes(7)), undefined);
});

test("terms: another try says since when the operation may have been done", () => {
  const sinceAfter = (told: Uint8Array, terms = FIRST): number | undefined =>
    termsIn(termsAfter(terms, told))?.since;
  assert.equal(sinceAfter(sinceBytes(320)), 320);
  // No answer came: no earlier than what it was made in view of.
  assert.equal(sinceAfter(new Uint8Array(0)), 300);
  const blind = termsBytes({ operation: 9, since: 0, expected: undefined });
  assert.equal(sinceAfter(new Uint8Array(0), blind), 1);
  const second = termsAfter(FIRST, sinceBytes(320));
  assert.equal(sinceAfter(sinceBytes(400), second), 320);
});
