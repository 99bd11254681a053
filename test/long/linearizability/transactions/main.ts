/** Entry point of `npm run test:transactions`. See docs/internals/chaos-testing.md. */
import { parseArgs } from "node:util";
import { Random } from "#src/core/base/random.ts";
import { among, integer, NODES_MIN } from "../flags.ts";
import { DEFAULT_KINDS, FAULTS, LONG_MS, planFaults } from "./faults.ts";
import { FULL_RUN, runTransactions } from "./run-transactions.ts";

const { values } = parseArgs({
  options: {
    nodes: { type: "string", default: "3,5" },
    faults: { type: "string", default: "50" },
    kinds: { type: "string", default: DEFAULT_KINDS.join() },
    "long-ms": { type: "string", default: `${LONG_MS}` },
    rate: { type: "string", default: `${FULL_RUN.rate}` },
    seed: { type: "string", default: `${Date.now() % 1_000_000}` },
  },
});
const sizes = values.nodes.split(",").map((size) => integer("--nodes", size, NODES_MIN));
const seed = integer("--seed", values.seed, 0);
const rate = integer("--rate", values.rate, 1);
const faults = planFaults(
  new Random(seed),
  integer("--faults", values.faults, 1),
  among("--kinds", values.kinds, Object.keys(FAULTS)),
  integer("--long-ms", values["long-ms"], 0),
);

// The handlers of "exit" end the processes and unmount the disks.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(1));
let hasFailed = false;
for (const nodes of sizes) {
  const plan = { ...FULL_RUN, nodes, seed, faults, rate, print: console.log };
  if ((await runTransactions(plan)).length > 0) hasFailed = true;
}
// A fault that did not finish may still be waiting.
process.exit(hasFailed ? 1 : 0);
