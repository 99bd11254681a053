/** The memory, disk and CPU time per key of each engine, on one node without a memory limit. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { bytes, connect } from "#src/client/index.ts";
import { RunningProcess } from "../../test/support/clusters/cli.ts";
import { freePorts } from "../../test/support/ports.ts";
import { cpuMicroseconds, diskBytes, ioCounter } from "../stores/processes.ts";
import { BUCKET, metricOf } from "./cluster.ts";
import { inParallel, plainKey, randomBelow, randomValue, tupleKey } from "./data-set.ts";

/** The number of plain keys, and of tuple keys. */
const KEYS = 200_000;
const CALLERS = 512;
const OPTIONS = { timeoutMs: 30_000 };
const SMALL_RESERVE = ["--set", "storage.reserveBytes=65536"];

export async function compareEngines({ dir }: { readonly dir: string }): Promise<object> {
  const results: Record<string, object> = {};
  for (const engine of ["memory", "log", "rocksdb", "lmdb"]) {
    results[engine] = await measure(engine, join(dir, `engine-${engine}`));
    console.error(engine, results[engine]);
  }
  return results;
}

async function measure(engine: string, dir: string): Promise<object> {
  const [address, http] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const isDurable = engine !== "memory";
  const storage = isDurable
    ? ["--data-dir", dir, "--engine", engine, ...SMALL_RESERVE]
    : ["--memory"];
  const args = ["--listen", address!, "--http", http!, ...storage, "--max-memory", "512MiB"];
  const node = await RunningProcess.start(["start", ...args]);
  const pid = node.process.pid!;
  try {
    await using store = await connect([address!]);
    const bucket = store.bucket(BUCKET, bytes, { conflicts: "newest" });
    const perKey = async (run: (index: number) => Promise<unknown>): Promise<[number, number]> => {
      const memory = (): Promise<number> => metricOf(http!, "gramme_memory_row_bytes");
      const [cpuBefore, memoryBefore] = [cpuMicroseconds([pid]), await memory()];
      await inParallel(KEYS, CALLERS, run);
      const used = [cpuMicroseconds([pid]) - cpuBefore, (await memory()) - memoryBefore];
      return [Math.round(used[0]! / KEYS), Math.round(used[1]! / KEYS)];
    };
    const [, plainBytes] = await perKey((at) => bucket.put(plainKey(at), randomValue(), OPTIONS));
    const [putMicroseconds, tupleBytes] = await perKey((at) =>
      bucket.put(tupleKey(at), randomValue(), OPTIONS),
    );
    const [getMicroseconds] = await perKey(() => bucket.get(plainKey(randomBelow(KEYS)), OPTIONS));
    const writtenBytes = Math.round(ioCounter(pid, "write_bytes") / (2 * KEYS));
    await node.stop();
    const onDisk = isDurable ? Math.round(diskBytes(dir) / (2 * KEYS)) : 0;
    return { plainBytes, tupleBytes, onDisk, writtenBytes, putMicroseconds, getMicroseconds };
  } finally {
    await node.stop();
    rmSync(dir, { recursive: true, force: true });
  }
}
