/**
 * A consumer mirrors a bucket into SQLite, while it and the nodes are killed, a disk is wiped, and
 * the cluster grows and shrinks. `GRAMME_MIRROR_WRITES` sets the number of writes.
 */
import assert from "node:assert/strict";
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type DynamoBucket, GrammeError, text } from "gramme/client";
import { GrowingCluster, output } from "../../support/clusters/growing-cluster.ts";
import { MIRROR_PROGRAM, openMirror } from "../../support/sqlite-mirror.ts";

const WRITES = Number(process.env["GRAMME_MIRROR_WRITES"] ?? 20_000);
const KEYS = WRITES / 20;
const IN_FLIGHT = Math.min(256, WRITES / 1_000);
const CATCH_UP_WITHIN_MS = 60_000 + WRITES / 5;

/** Puts, deletes and atomic batches on random keys. Returns how many were acknowledged. */
async function write(bucket: DynamoBucket<string>, count: number): Promise<number> {
  let acknowledged = 0;
  const work = async (): Promise<void> => {
    while (acknowledged < count) {
      const [draw, name] = [Math.random(), `k${Math.floor(Math.random() * KEYS)}`];
      const value = String(draw);
      const items = [1, 2].map((part) => ({ type: "put", key: [name, part], value }) as const);
      try {
        if (draw < 0.1) await bucket.delete(name);
        else if (draw < 0.12) await bucket.atomicBatch(items);
        else await bucket.put(name, value);
        acknowledged++;
      } catch (error) {
        assert.ok(GrammeError.is(error) && error.code !== "INVALID_ARGUMENT", String(error));
        await sleep(50);
      }
    }
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, work));
  return acknowledged;
}

test(
  "changes: a mirror in SQLite ends equal to the bucket",
  { timeout: 300_000 + WRITES },
  async (t) => {
    const cluster = await GrowingCluster.start(3, 5);
    const path = join(cluster.root, "mirror.db");
    const db = openMirror(path);
    let consumer!: ChildProcess;
    const startConsumer = (): void => {
      const args = [path, ...cluster.addresses.slice(0, 3)];
      consumer = fork(MIRROR_PROGRAM, args, { execArgv: ["--no-warnings"] });
    };
    const killConsumer = async (): Promise<void> => {
      assert.equal(consumer.exitCode, null, "the consumer has failed");
      consumer.kill("SIGKILL");
      await once(consumer, "exit");
    };
    t.after(async () => {
      consumer?.kill("SIGKILL");
      db.close();
      await cluster.end();
    });
    await using store = await connect(cluster.addresses.slice(0, 3));
    const bucket = store.bucket("mirrored", text, { conflicts: "newest" });
    await bucket.configure({ journal: { retentionMs: 3_600_000, maxBytes: 2 ** 31 } });
    const restart = async (index: number, isWiped = false): Promise<void> => {
      await cluster.running(index).stop("SIGKILL");
      if (isWiped) rmSync(join(cluster.root, `n${index}`), { recursive: true });
      await cluster.start(index);
    };
    const grow = async (): Promise<void> => {
      for (const index of [3, 4]) await output(cluster.launch(index), /^join-waiting /m);
      await cluster.apply([3, 4].flatMap((at) => ["--add", `n${at}=${cluster.addresses[at]}`]));
    };
    const shrink = async (): Promise<void> => {
      await cluster.apply(["--remove", "n3", "--remove", "n4"]);
      await Promise.all([3, 4].map((index) => cluster.ended(index)));
    };
    // The consumer is down while the last members leave, so it must find their journals elsewhere.
    const steps: readonly (() => unknown)[] = [
      startConsumer,
      () => restart(1),
      () => killConsumer().then(startConsumer),
      () => restart(2, true),
      () => Promise.all([restart(0), killConsumer().then(startConsumer)]),
      grow,
      killConsumer,
      shrink,
      startConsumer,
      () => restart(1),
    ];
    let writes = 0;
    for (const step of steps) {
      const written = write(bucket, WRITES / steps.length);
      await sleep(20);
      writes += (await Promise.all([written, step()]))[0];
    }

    const rowsOf = db.prepare("SELECT key, value FROM rows");
    for (const end = performance.now() + CATCH_UP_WITHIN_MS; ; await sleep(1_000)) {
      assert.equal(consumer.exitCode, null, "the consumer has failed");
      const stored = new Map<string, string>();
      for await (const { key, value } of bucket.scan({ r: "all" })) stored.set(String(key), value);
      const mirrored = new Map(rowsOf.all().map(({ key, value }) => [String(key), String(value)]));
      const keys = new Set([...stored.keys(), ...mirrored.keys()]);
      const differing = [...keys].filter((key) => stored.get(key) !== mirrored.get(key));
      if (differing.length === 0) return t.diagnostic(`${writes} writes, ${stored.size} keys`);
      assert.ok(
        performance.now() < end,
        `${differing.length} keys differ, such as ${differing[0]}`,
      );
    }
  },
);
