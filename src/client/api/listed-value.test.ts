import assert from "node:assert/strict";
import { test } from "node:test";
import type { GetOptions } from "../request/call-options.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { readListedValue, type ListedRead, NEVER_SEEN } from "./listed-value.ts";
import { GONE } from "./scan.ts";

const NOT_ENOUGH = new GrammeError("QUORUM_NOT_MET", "a replica is down", { retryable: true });

/** Runs `readListedValue` with reads that return these results in order. */
async function valueFrom(
  finds: readonly (ListedRead<string> | GrammeError)[],
  options: GetOptions = {},
): Promise<{ readonly value: string | typeof GONE; readonly asked: readonly unknown[] }> {
  const asked: unknown[] = [];
  const value = await readListedValue<string>(options, async ({ r }) => {
    const found = finds[asked.push(r) - 1]!;
    if (found instanceof GrammeError) throw found;
    return found;
  });
  return { value, asked };
}

test("listed value: a value or a tombstone needs no second read", async () => {
  assert.deepEqual(await valueFrom(["v"]), { value: "v", asked: [undefined] });
  assert.deepEqual(await valueFrom([GONE]), { value: GONE, asked: [undefined] });
});

test("listed value: an unknown key is read from all replicas, with retries while one is down", async () => {
  assert.deepEqual(await valueFrom([NEVER_SEEN, "v"]), { value: "v", asked: [undefined, "all"] });
  const forgotten = await valueFrom([NEVER_SEEN, NEVER_SEEN]);
  assert.equal(forgotten.value, GONE);
  const late = await valueFrom([NEVER_SEEN, NOT_ENOUGH, "v"]);
  assert.deepEqual(late, { value: "v", asked: [undefined, "all", undefined] });
  assert.deepEqual(await valueFrom([NEVER_SEEN], { r: "one" }), { value: GONE, asked: ["one"] });
});
