/** Runs a full version of `npm run test:transactions` as a test. Each needs a file of its own. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import type { Fault } from "../../../long/linearizability/transactions/faults.ts";
import {
  FULL_RUN,
  runTransactions,
} from "../../../long/linearizability/transactions/run-transactions.ts";
import { FIRST_SEED } from "../../../support/seeds.ts";

export async function assertFullRun(
  t: TestContext,
  nodes: number,
  faults: readonly Fault[],
): Promise<void> {
  const lines: string[] = [];
  const print = (line: string): void => void lines.push(line);
  const problems = await runTransactions({ ...FULL_RUN, nodes, seed: FIRST_SEED, faults, print });
  assert.equal(problems.length, 0, lines.join("\n"));
  t.diagnostic(lines.join("\n"));
}
