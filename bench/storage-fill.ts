/**
 * Writes a million 100-byte rows and then kills itself with SIGKILL. `storage.ts` measures the
 * startup time that follows.
 */
import { keyOf } from "#src/core/model/ring/key.ts";
import { openEngine } from "#src/server/disk/open-engine.ts";
import { STORAGE_DEFAULTS } from "#src/server/disk/storage-settings.ts";

const KEYS = 1_000_000;
const PARTITIONS = 256;
const WRITES_PER_TICK = 2_000;
/** Time for the engine to write hint files, as on a node that has run for a while. */
const REST_MS = 3_000;

const path = process.argv[2]!;
const opened = await openEngine(path, { ...STORAGE_DEFAULTS, dir: path, sync: "never" });
let completed = 0;
let written = 0;
const engine = opened.start({
  completed: () => {
    completed++;
  },
  failed: (problem) => {
    throw new Error(problem);
  },
});
const row = new Uint8Array(100).fill(65);

function turn(): void {
  for (let i = 0; i < WRITES_PER_TICK && written < KEYS; i++) {
    const key = keyOf("bench", `key:${String(written).padStart(12, "0")}`);
    engine.write([{ partition: written % PARTITIONS, key, row }], written++);
  }
  engine.flush();
  if (completed < KEYS) setImmediate(turn);
  else setTimeout(() => process.kill(process.pid, "SIGKILL"), REST_MS);
}

turn();
