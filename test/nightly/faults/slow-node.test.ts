/** A real node that is stopped for 90 % of the time, with default settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { startCluster } from "../../support/clusters/process-cluster.ts";
import { gramme } from "../../support/clusters/cli.ts";

const WAIT_MS_MAX = 90_000;

test("status names a node that responds slowly", async () => {
  const nodes = await startCluster({ isDurable: false });
  const pid = nodes.pids[2]!;
  const ended = new AbortController();
  const throttling = (async () => {
    while (!ended.signal.aborted) {
      process.kill(pid, "SIGSTOP");
      await sleep(180);
      process.kill(pid, "SIGCONT");
      await sleep(20);
    }
  })();
  try {
    const until = performance.now() + WAIT_MS_MAX;
    for (let status = ""; !status.includes('"node-slow n2"');) {
      assert.ok(performance.now() < until, status);
      await sleep(4_000);
      status = (await gramme(["status", "--json", "--node", nodes.addresses[0]!])).stdout;
    }
  } finally {
    ended.abort();
    await throttling;
    await nodes.end();
  }
});
