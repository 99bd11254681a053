/** Restores directories after tombstone GC. Deleted keys must stay deleted, and no data is lost. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "gramme";
import { copyDirectory } from "../../support/copy-directory.ts";
import { RunningProcess } from "../../support/clusters/cli.ts";
import type { DurableCluster } from "../../support/clusters/durable-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";
import { KEYS, restoreCopy, verify, waitingFor, waitUntil } from "./old-copy.ts";

/** The node cannot know that other replicas have its data, so it discards nothing on its own. */
async function waitsForTheOperator(
  cluster: DurableCluster,
  args: readonly string[],
): Promise<void> {
  const waiting = RunningProcess.watch([...cluster.argsOf(0), ...args]);
  await waitUntil("the node waits for the operator", async () =>
    /too old: it is from GC epoch \d+, .*2 of 2 other members.*--discard-restored-data.*--trust-restored-data/.test(
      await waitingFor(cluster, 0),
    ),
  );
  assert.equal(await waiting.stop("SIGTERM"), 0);
  assert.ok(!existsSync(join(cluster.directory(0), "log.quarantine-1")));
}

for (const args of [[], ["--restored"]]) {
  const how = args.length === 0 ? "without --restored" : "with --restored";
  test(`restored disk: deleted keys stay deleted with an old copy ${how}`, async () => {
    const { cluster, store } = await restoreCopy();
    try {
      await waitsForTheOperator(cluster, args);
      await cluster.start(0, [...args, "--discard-restored-data"]);
      const aside = join(cluster.directory(0), "log.quarantine-1");
      assert.match(cluster.stderrOf(0), /too old: .* moved to .*log\.quarantine-1/s);
      assert.ok(existsSync(join(aside, "..", "log")) && existsSync(aside));
      assert.deepEqual((await cluster.status(0)).storage!.quarantined, [aside]);
      await cluster.connected();
      await verify(store, undefined);
      await waitUntil(
        "the node has recovered its data",
        async () => (await cluster.status(0)).keys >= KEYS,
      );
      // The check runs only once. The next start is a normal one.
      assert.equal(await cluster.stop(0), 0);
      await cluster.start(0);
      assert.equal((await cluster.status(0)).storage!.boot, "clean");
      await cluster.connected();
      await verify(store, undefined);
      await store.close();
    } finally {
      await cluster.end();
    }
  });
}

test("restored disk: --trust-restored-data keeps all rows, including deleted ones", async () => {
  const { cluster, store } = await restoreCopy();
  try {
    await cluster.start(0, ["--trust-restored-data"]);
    assert.match(cluster.stderrOf(0), /The restored data of n0 was accepted/);
    assert.deepEqual((await cluster.status(0)).storage!.quarantined, []);
    await cluster.connected();
    await verify(store, "v");
    await store.close();
  } finally {
    await cluster.end();
  }
});

test("restored disk: an embedded member waits until it is aborted or its data is trusted", async () => {
  const root = mkdtempSync(join(tmpdir(), "gramme-restored-"));
  const dir = join(root, "n1");
  const [own, other] = (await freePorts(2)).map(at);
  const peers = [{ id: "n2", address: other! }];
  const member = { id: "n1", listen: own!, peers, replicas: 1, request: { r: 1, w: 1 } } as const;
  const storage = { reserveBytes: 65_536 };
  try {
    // Without this option, an empty node serves nothing until it has met n2.
    const alone = { ...member, dataDir: dir, storage: { ...storage, trustRestoredData: true } };
    const first = await open({ node: alone, connectTimeoutMs: 0 });
    const name = Array.from({ length: 64 }, (_, n) => `k${n}`).find(
      (key) => first.ownersOf(key)[0] === "n1",
    )!;
    await first.put(name, "v");
    await first.close();
    copyDirectory(dir, `${dir}-copy`);
    const copied = { ...member, dataDir: `${dir}-copy`, storage };
    const events: string[] = [];
    const stopped = new AbortController();
    const opening = open({
      node: copied,
      signal: stopped.signal,
      onEvent: (event) => {
        if (event.kind === "restore-check-waiting") events.push(event.reason);
      },
    });
    await waitUntil("the node waits", async () => events.length > 0);
    assert.match(
      events[0]!,
      /1 of 1 other members that have .*: 0 verified responded; no response from n2 \(.*ECONNREFUSED/,
    );
    stopped.abort();
    await assert.rejects(opening, {
      code: "OPEN_FAILED",
      message: /aborted while waiting for other nodes/,
    });
    const kept = await open({
      node: { ...copied, storage: { ...storage, trustRestoredData: true } },
      connectTimeoutMs: 0,
    });
    assert.equal(await kept.get(name), "v");
    const both = { ...storage, trustRestoredData: true, discardRestoredData: true };
    const contradiction = open({ node: { ...copied, storage: both } });
    await assert.rejects(contradiction, /conflicts with trustRestoredData/);
    await kept.close();
    // The option is needed only once.
    const again = await open({ node: copied, connectTimeoutMs: 0 });
    assert.equal(await again.get(name), "v");
    await again.close();
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
});
