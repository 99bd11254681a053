/** A short version of `npm run test:transactions`, with real processes and default settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FIRST_SEED } from "../../../support/seeds.ts";
import { runTransactions } from "./run-transactions.ts";

test("transactions: calls and restored moments are exact through a kill, a pause and a move", async (t) => {
  const lines: string[] = [];
  const problems = await runTransactions({
    nodes: 3,
    seed: FIRST_SEED,
    faults: ["kill", "pause", "move"].map((kind) => ({ kind, ms: 600 })),
    rate: 100,
    moments: 5,
    restores: 0,
    print: (line) => lines.push(line),
  });
  assert.equal(problems.length, 0, lines.join("\n"));
  t.diagnostic(lines.join("\n"));
});
