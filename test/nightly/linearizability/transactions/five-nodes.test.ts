/** The full version of `npm run test:transactions` on five nodes. */
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { planFaults } from "../../../long/linearizability/transactions/faults.ts";
import { skipReason } from "../../../support/faults/small-disks.ts";
import { FIRST_SEED } from "../../../support/seeds.ts";
import { assertFullRun } from "./full-run.ts";

test("transactions: five nodes are exact through 50 faults", { skip: skipReason() }, (t) =>
  assertFullRun(t, 5, planFaults(new Random(FIRST_SEED), 50)),
);
