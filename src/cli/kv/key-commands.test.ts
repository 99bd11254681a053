import assert from "node:assert/strict";
import { test } from "node:test";
import { formatAcks } from "./key-commands.ts";

test("key commands: a receipt lists the fallbacks that counted toward the quorum", () => {
  const receipt = { needed: 2, stored: ["n2"] };
  assert.equal(
    formatAcks({ ...receipt, hinted: ["n1"] }),
    "acknowledged by n2 and a fallback for n1 (needed 2)",
  );
  assert.equal(
    formatAcks({ ...receipt, stored: ["n1", "n2"], hinted: ["n1"] }),
    "acknowledged by n1 n2 (needed 2)",
  );
});
