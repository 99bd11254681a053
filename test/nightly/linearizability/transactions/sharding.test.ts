/** Takes all buckets of the bank and the lists out of their group, while transactions use them. */
import { test } from "node:test";
import { BUCKETS } from "../../../long/linearizability/transactions/faults.ts";
import { assertFullRun } from "./full-run.ts";

const FAULTS = BUCKETS.map(() => ({ kind: "shard", ms: 0 }));

for (const nodes of [3, 5]) {
  test(`transactions: none fails while ${nodes} nodes shard a group, bucket by bucket`, (t) =>
    assertFullRun(t, nodes, FAULTS));
}
