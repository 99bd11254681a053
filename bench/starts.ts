/**
 * Measures a store with many tuple keys in one group: its start after a kill and after a close, and
 * then its heap and its longest turn under inserts. Each build gets a store with the same rows.
 */
import { spawnSync } from "node:child_process";
import { rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { duration, table } from "./report.ts";
import type { StartFigures, StartRun } from "./starts-process.ts";
import { withDataDirectory } from "./stores/comparison.ts";

const INSERTS_MAX = 300_000;
const MIB = 1024 * 1024;

type Figures = Readonly<Record<"killed" | "closed", StartFigures>>;

const ROWS: readonly (readonly [string, (figures: Figures) => number, (n: number) => string])[] = [
  ["CPU time of a start after a kill", ({ killed }) => killed.startCpuMs, duration],
  ["CPU time of a start after a close", ({ closed }) => closed.startCpuMs, duration],
  ["Longest turn of both", (f) => Math.max(f.killed.startTurnMs, f.closed.startTurnMs), duration],
  ["Longest wait for progress", (f) => Math.max(f.killed.silentMs, f.closed.silentMs), duration],
  ["CPU time of 1,000 inserts", ({ closed }) => 1_000 * closed.insertCpuMs, duration],
  ["Longest turn under inserts", ({ closed }) => closed.insertTurnMs, duration],
  ["Heap after a full collection", ({ closed }) => closed.heapBytes, mebibytes],
  ["Heap and array buffers", ({ closed }) => closed.heapBytes + closed.bufferBytes, mebibytes],
  ["Rows and indexes in the memory budget", ({ closed }) => closed.estimatedBytes, mebibytes],
];

/** The inserts bring the store to `keys`. `baseline` is the root of another built checkout. */
export function benchStarts(keys: number, hasTtls: boolean, baseline?: string): Promise<string> {
  return withDataDirectory(async (dir) => {
    const own = new URL("../bundle/index.js", import.meta.url).href;
    const other = baseline && pathToFileURL(resolve(baseline, "dist/bundle/index.js")).href;
    const stored = keys - Math.min(INSERTS_MAX, keys >> 1);
    const builds = (other === undefined ? [own] : [own, other]).map((bundle): Figures => {
      const run = { dataDir: join(dir, "store"), bundle, keys, stored, hasTtls };
      for (const step of ["create", "fill"] as const) runProcess({ ...run, step });
      const [killed, closed] = (["close", "insert"] as const).map(
        (step) => JSON.parse(runProcess({ ...run, step })) as StartFigures,
      );
      rmSync(run.dataDir, { recursive: true });
      return { killed: killed!, closed: closed! };
    });
    const rows = ROWS.map(([name, read, format]) => {
      const [one, base] = builds.map(read);
      const compared = base === undefined ? [] : [format(base), (one! / base).toFixed(2)];
      return [name, format(one!), ...compared];
    });
    const heads = other === undefined ? [] : ["Baseline", "Ratio"];
    return table([`${keys.toLocaleString("en")} keys`, "This build", ...heads], rows, 1);
  });
}

function mebibytes(bytes: number): string {
  return `${Math.round(bytes / MIB)} MiB`;
}

function runProcess(run: StartRun): string {
  const program = fileURLToPath(new URL("starts-process.js", import.meta.url));
  const args = ["--expose-gc", program, JSON.stringify(run)];
  const { status, signal, stdout, stderr } = spawnSync(process.execPath, args, {
    encoding: "utf8",
  });
  if (run.step === "close" ? status !== 0 : signal !== "SIGKILL") {
    throw new Error(`the step ${run.step} failed: ${stderr}`);
  }
  console.error(`The step ${run.step} has ended.`);
  return stdout;
}
