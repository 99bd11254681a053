/** Measures transactions of one key, on three node processes with default settings. */
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { connect } from "gramme/client";
import type { ContentionCounts } from "./contention-client.ts";
import { type Nodes, startNodes } from "./nodes.ts";

const CLIENT = fileURLToPath(new URL("./contention-client.js", import.meta.url));
const WARM_UP_MS = 3_000;
const MEASURED_MS = 3_000;
/** The cases alternate, because the nodes get faster as their code is compiled. */
const ROUNDS = 3;
const CASES = [
  { processes: 1, callers: 50 },
  { processes: 5, callers: 10 },
  { processes: 1, callers: 1 },
];

/** Yields one line for each kind of bucket, round and case. */
export async function* benchContention(): AsyncGenerator<string> {
  const dir = await mkdtemp(join(tmpdir(), "gramme-contention-"));
  let nodes: Nodes | undefined = undefined;
  try {
    nodes = await startNodes(dir);
    const store = await connect(nodes.addresses);
    await store.bucket("linearizable").configure({ mode: "linearizable" });
    await store.close();
    for (const bucket of ["default", "linearizable"]) {
      for (const { processes, callers } of Array.from({ length: ROUNDS }, () => CASES).flat()) {
        const result = await measure(nodes.addresses[0]!, bucket, processes, callers);
        yield `${bucket}, ${processes} × ${callers} callers: ${result}`;
      }
    }
  } finally {
    await nodes?.stop();
    await rm(dir, { recursive: true, force: true });
  }
}

async function measure(
  address: string,
  bucket: string,
  processes: number,
  callers: number,
): Promise<string> {
  const from = Date.now() + WARM_UP_MS;
  const args = [CLIENT, address, bucket, callers, from, from + MEASURED_MS].map(String);
  const all = await Promise.all(
    Array.from({ length: processes }, async () => {
      const { stdout } = await promisify(execFile)(process.execPath, args);
      return JSON.parse(stdout) as ContentionCounts;
    }),
  );
  const commits = all.reduce((sum, each) => sum + each.commits, 0);
  const runs = all.reduce((sum, each) => sum + each.runs, 0);
  const longestMs = Math.max(...all.map((each) => each.longestMs));
  const rate = Math.round((1_000 * commits) / MEASURED_MS);
  return `${rate}/s, ${(runs / commits).toFixed(1)} runs each, longest ${longestMs} ms`;
}
