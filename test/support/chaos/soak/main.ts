/**
 * Entry point of `npm run soak`. Exits with 1 if the run fails, and with 2 if it cannot start. See
 * docs/internals/chaos-testing.md for the flags.
 */
import { spawn } from "node:child_process";
import { mkdirSync, mkdtempSync } from "node:fs";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { ChaosCluster } from "../chaos-cluster.ts";
import { type FaultKind, SOAK_KINDS } from "../fault-plan.ts";
import { SOAK_DISK, soakRun } from "./soak-run.ts";

const CLEANUP_MAIN = fileURLToPath(new URL("./cleanup-main.js", import.meta.url));
const RESULTS = resolve(".gramme/soak");

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "120" },
    seed: { type: "string", default: `${1 + (Date.now() % 1_000_000)}` },
    rate: { type: "string", default: "780" },
    "fault-seconds": { type: "string", default: "60" },
    faults: { type: "string" },
    sync: { type: "string", default: "always" },
  },
});
const { sync } = values;
if (sync !== "always" && sync !== "never") refuse(`--sync must be always or never, not ${sync}`);
const kinds = values.faults?.split(",").map(kindOf);
const options = {
  seed: Math.ceil(positive("seed")),
  minutes: positive("minutes"),
  perSecond: positive("rate"),
  intervalMs: positive("fault-seconds") * 1_000,
  kinds: kinds ?? SOAK_KINDS.filter((kind) => sync === "always" || kind.startsWith("power-cut")),
  sync,
} as const;

for (const name of ChaosCluster.removeStale()) {
  console.log(`removed ${name}, left behind by an earlier run`);
}
spawn(process.execPath, [CLEANUP_MAIN, `${process.pid}`], {
  detached: true,
  stdio: ["pipe", "ignore", "inherit"],
});
const reason = ChaosCluster.skipReason(SOAK_DISK);
if (reason !== undefined) refuse(`this machine cannot run a soak: ${reason}`);

mkdirSync(RESULTS, { recursive: true });
const folder = mkdtempSync(`${RESULTS}/${options.seed}-`);
console.log(`seed ${options.seed}; the report, the plots and the logs go to ${folder}`);
const { hasPassed, text } = await soakRun({ ...options, folder });
// A run that has ended early may still have the timers of a fault.
process.stdout.write(`\n${text}`, () => process.exit(hasPassed ? 0 : 1));

function positive(flag: "seed" | "minutes" | "rate" | "fault-seconds"): number {
  const number = Number(values[flag]);
  if (number > 0 && Number.isFinite(number)) return number;
  return refuse(`--${flag} must be a positive number, not ${values[flag]}`);
}

function kindOf(name: string): FaultKind {
  const kind = SOAK_KINDS.find((each) => each === name);
  return kind ?? refuse(`--faults has the unknown kind ${name}; use ${SOAK_KINDS.join(", ")}`);
}

function refuse(problem: string): never {
  console.error(problem);
  process.exit(2);
}
