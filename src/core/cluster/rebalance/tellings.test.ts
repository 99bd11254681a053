import assert from "node:assert/strict";
import { test } from "node:test";
import { Tellings } from "./tellings.ts";

test("tellings: what is new is told at once, what was said before when it is due again", () => {
  const tellings = new Tellings(250);
  tellings.again(1_000);
  assert.equal(tellings.nextAt, 1_000, "nothing was ever said");
  tellings.done(1_000, false);
  assert.equal(tellings.nextAt, Number.POSITIVE_INFINITY);
  tellings.again(1_010);
  tellings.again(1_020);
  assert.equal(tellings.nextAt, 1_250);
  tellings.soon(1_030);
  assert.equal(tellings.nextAt, 1_030);
});
