/** Restarts every node under constant load, each as soon as the previous one is ready. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type Bucket, connect, GrammeError } from "#src/client/index.ts";
import { RunningProcess } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";

const EVERY_MS = 5;
/** A request that a stopping node drops still fails, but one that waits for a busy CPU does not. */
const TIMEOUT_MS = 30_000;

test("cluster: no operation fails in either kind of bucket during a rolling restart", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "gramme-rolling-"));
  const ports = await freePorts(3);
  const peers = ports.map((port, index) => `n${index}=${at(port)}`).join(",");
  const args = ports.map((port, index) => {
    const own = [
      "--id",
      `n${index}`,
      "--data-dir",
      join(directory, `n${index}`),
      "--listen",
      at(port),
    ];
    return ["start", ...own, "--peers", peers];
  });
  const nodes = await Promise.all(args.map((each) => RunningProcess.start(each)));
  t.after(async () => {
    await Promise.all(nodes.map((node) => node.stop()));
    rmSync(directory, { recursive: true, force: true });
  });
  const store = await connect(ports.map(at), { requestTimeoutMs: TIMEOUT_MS });
  const buckets: readonly Bucket<unknown>[] = [store, store.bucket("rolling")];
  const failures: string[] = [];
  const open = new Set<Promise<void>>();
  let count = 0;
  const one = async (number: number): Promise<void> => {
    const key = `k${number % 100}`;
    const bucket = buckets[Math.floor(number / 2) % 2]!;
    try {
      if (number % 2 === 0) await bucket.put(key, `${number}`);
      else await bucket.get(key);
    } catch (error) {
      if (!(error instanceof GrammeError)) throw error;
      failures.push(error.message);
    }
  };
  const timer = setInterval(() => {
    const asked: Promise<void> = one(count++).finally(() => open.delete(asked));
    open.add(asked);
  }, EVERY_MS);
  try {
    for (const [index, each] of args.entries()) {
      assert.equal(await nodes[index]!.stop(), 0);
      nodes[index] = await RunningProcess.start(each);
      assert.match(nodes[index].readyLine, /connected to 2 of 2 peers\.$/);
    }
    clearInterval(timer);
    await Promise.all(open);
    assert.deepEqual(failures, []);
    assert.ok(count > 100);
    t.diagnostic(`${count} operations`);
  } finally {
    clearInterval(timer);
    await store.close();
  }
});
