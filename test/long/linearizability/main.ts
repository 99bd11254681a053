/**
 * Entry point of `npm run test:linearizability`. Runs each schedule on each cluster size, and exits
 * with 1 if any run finds a problem. See docs/internals/chaos-testing.md.
 */
import { parseArgs } from "node:util";
import { goProgram } from "../../support/programs.ts";
import { integer, NODES_MIN, refuse } from "./flags.ts";
import { runSchedule } from "./run-schedule.ts";
import { SCHEDULES } from "./schedules.ts";

const NAMES = Object.keys(SCHEDULES).join();
const { values } = parseArgs({
  options: {
    schedule: { type: "string", default: NAMES },
    nodes: { type: "string", default: "3,5" },
    rounds: { type: "string" },
    jobs: { type: "string", default: "2" },
  },
});

const { skip } = goProgram();
if (skip !== false) refuse(`the check ${skip}`);
const sizes = values.nodes.split(",").map((size) => integer("--nodes", size, NODES_MIN));
const runs = values.schedule.split(",").flatMap((name) => {
  const schedule = SCHEDULES[name] ?? refuse(`--schedule must be among ${NAMES} (got ${name})`);
  const rounds = integer("--rounds", values.rounds ?? `${schedule.rounds}`, 1);
  return (schedule.spares > 0 ? [NODES_MIN] : sizes).map((nodes) => ({ name, nodes, rounds }));
});
await Promise.all(Array.from({ length: integer("--jobs", values.jobs, 1) }, work));

async function work(): Promise<void> {
  for (let run = runs.shift(); run !== undefined; run = runs.shift()) {
    const { isClean, text } = await runSchedule(run.name, run.nodes, run.rounds);
    console.log(text);
    if (!isClean) process.exitCode = 1;
  }
}
