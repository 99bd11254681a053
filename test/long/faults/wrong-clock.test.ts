/** One of three real nodes with default settings has a clock that is wrong by two days. */
import assert from "node:assert/strict";
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { text } from "gramme/client";
import { Redis } from "ioredis";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import { grammeJson } from "../../support/clusters/cli.ts";
import { DurableCluster } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

const HOUR_MS = 3_600_000;
const PATIENT = { timeoutMs: 20_000 };
const PRELOAD = new URL("../../support/faults/shifted-clock.js", import.meta.url).href;
const KEYS = Array.from({ length: 30 }, (_, index) => `k${index}`);

test("wrong clock: one node of three destroys no key and no journal, and is reported", async (t) => {
  const [redisPort, httpPort] = (await freePorts(2)) as [number, number];
  const cluster = await DurableCluster.start();
  t.after(() => cluster.end());
  const file = join(cluster.root, "offset");
  const shift = (ms: number): void => {
    writeFileSync(`${file}.new`, `${ms}`);
    renameSync(`${file}.new`, file);
  };
  const restart = async (): Promise<void> => {
    await cluster.stop(2);
    const env = { NODE_OPTIONS: `--import=${PRELOAD}`, CLOCK_OFFSET_FILE: file };
    await cluster.start(2, ["--redis", at(redisPort), "--http", at(httpPort)], env);
    await cluster.connected();
  };
  const expectProblems = (...ids: string[]): Promise<void> =>
    eventually("the clock problems", async () => {
      const status = await grammeJson(["status", "--node", cluster.addresses[0]!]);
      const { problems } = status["cluster"] as ClusterView;
      const found = problems.filter(({ code }) => code === "clock-wrong").map(({ id }) => id);
      assert.deepEqual(found, ids);
    });
  shift(0);
  await restart();

  await using db = await cluster.connect();
  const leases = db.bucket("leases", text);
  await leases.configure({ journal: { retentionMs: HOUR_MS } });
  using opened = leases.changes();
  const cursor = await opened.start();
  await Promise.all(KEYS.map((key) => leases.put(key, key, { ...PATIENT, ttlMs: HOUR_MS })));

  for (const [hours, restarts] of [
    [48, false],
    [-48, false],
    [48, true],
  ] as const) {
    shift(hours * HOUR_MS);
    if (restarts) await restart();
    assert.deepEqual(await Promise.all(KEYS.map((key) => leases.get(key, PATIENT))), KEYS);
    await Promise.all(KEYS.map((key) => leases.put(key, key, { ...PATIENT, ttlMs: HOUR_MS })));

    const redis = new Redis(at(redisPort));
    t.after(() => redis.disconnect());
    await eventually("the Redis commands", async () => {
      await redis.set("absolute", "v", "PXAT", Date.now() + HOUR_MS);
      await redis.set("relative", "v");
      await redis.pexpire("relative", HOUR_MS);
      for (const key of ["absolute", "relative"]) {
        assert.equal(Math.round((await redis.pttl(key)) / HOUR_MS), 1, key);
      }
    });
    redis.disconnect();

    await expectProblems("clock-wrong n2");
    await eventually("the metric and the log line", async () => {
      const metrics = await (await fetch(`http://${at(httpPort)}/metrics`)).text();
      const seconds = Number(/^gramme_clock_offset_seconds (\S+)/m.exec(metrics)?.[1]);
      assert.equal(Math.round(seconds / 3_600), hours);
      assert.ok(cluster.running(2).entries.some((entry) => entry["code"] === "clock-wrong"));
    });
  }
  shift(0);
  await expectProblems();

  let count = 0;
  for await (const change of leases.changes({ cursor })) {
    assert.equal(change.type, "put");
    if (++count === 4 * KEYS.length) break;
  }
});
