/** Measures how long an embedded store takes to open, and how long it blocks the event loop. */
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import type { OpeningRun, OpeningTimes } from "./opening-process.ts";
import { duration, table } from "./report.ts";
import { withDataDirectory } from "./stores/comparison.ts";

export const KEY_KINDS = ["empty", "plain", "tuples"] as const;

/** Each open runs in a new process, so that it loads the modules. */
export async function benchOpening(kinds: readonly string[], keys: number): Promise<string> {
  const rows: string[][] = [];
  for (const kind of kinds) {
    await withDataDirectory(async (dataDir) => {
      const store = { dataDir, keys: kind === "empty" ? 0 : keys, hasTuples: kind === "tuples" };
      if (store.keys > 0) runProcess({ ...store, isLoad: true });
      for (const after of [store.keys > 0 ? "a kill" : "nothing", "a close"]) {
        const times = JSON.parse(runProcess({ ...store, isLoad: false })) as OpeningTimes;
        const { openMs, openCpuMs, closeMs, gapMs, turnMs } = times;
        rows.push([kind, after, ...[openMs, openCpuMs, closeMs, gapMs, turnMs].map(duration)]);
      }
    });
  }
  const times = ["Import and open", "Its CPU time", "Close", "Longest gap", "Longest CPU time"];
  return table(["Keys", "After", ...times], rows);
}

function runProcess(run: OpeningRun): string {
  const program = fileURLToPath(new URL("opening-process.js", import.meta.url));
  const args = [program, JSON.stringify(run)];
  const { status, signal, stdout, stderr } = spawnSync(process.execPath, args, {
    encoding: "utf8",
  });
  if (run.isLoad ? signal !== "SIGKILL" : status !== 0) throw new Error(`a run failed: ${stderr}`);
  return stdout;
}
