/** Entry point of `npm run test:queues`. See docs/internals/chaos-testing.md. */
import { randomInt } from "node:crypto";
import { parseArgs } from "node:util";
import { integer, NODES_MIN } from "../linearizability/flags.ts";
import { FAULT_KINDS, runJobs } from "./run-jobs.ts";

const FAULT_MS = { min: 200, max: 4_000, long: 30_000 };
/** It has no common factor with the number of kinds, so several kinds get a long fault. */
const LONG_FAULT_EVERY = 11;
const EXAMPLES = 10;

const { values } = parseArgs({
  options: {
    nodes: { type: "string", default: "5" },
    jobs: { type: "string", default: "100000" },
    faults: { type: "string", default: "50" },
    control: { type: "boolean", default: false },
  },
});
const { committed, failures, wrong } = await runJobs({
  nodes: integer("--nodes", values.nodes, NODES_MIN),
  jobs: integer("--jobs", values.jobs, 1),
  faults: Array.from({ length: integer("--faults", values.faults, 0) }, (_, index) => ({
    kind: FAULT_KINDS[index % FAULT_KINDS.length]!,
    ms:
      (index + 1) % LONG_FAULT_EVERY === 0 ? FAULT_MS.long : randomInt(FAULT_MS.min, FAULT_MS.max),
  })),
  isControl: values.control,
  print: console.log,
});
console.log(`${committed} jobs, and ${wrong.length} wrong results. The workers have reported:`);
console.log([...failures].map(([type, count]) => `  ${type}: ${count}`).join("\n"));
for (const line of wrong.slice(0, EXAMPLES)) console.log(line);
process.exitCode = wrong.length > 0 ? 1 : 0;
