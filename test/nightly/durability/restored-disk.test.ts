/** Tests the restore check with missing members, rolled-back disks and moved clusters. */
import assert from "node:assert/strict";
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Store } from "gramme/client";
import { decodeIdentity, encodeIdentity } from "#src/core/cluster/identity/identity-codec.ts";
import { openDataDirectory } from "#src/server/disk/directory/data-directory.ts";
import { BootMarker } from "#src/server/disk/directory/boot-marker.ts";
import { copyDirectory } from "../../support/copy-directory.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { DurableCluster } from "../../support/clusters/durable-cluster.ts";
import {
  ARGS,
  deleteAndCollect,
  restoreCopy,
  verify,
  waitingFor,
  waitUntil,
  write,
} from "../../long/durability/old-copy.ts";

test("restored disk: the check finds members through seeds and the addresses they report", async () => {
  const { cluster, store } = await restoreCopy();
  try {
    await store.close();
    const [address, seed] = cluster.addresses;
    const own = ["--id", "n0", "--listen", address!, "--data-dir", cluster.directory(0)];
    const search = ["--peers", "n0,n1,n2", "--seeds", seed!, ...SMALL_RING];
    const found = await RunningProcess.start([
      "start",
      ...own,
      ...search,
      ...ARGS,
      "--discard-restored-data",
    ]);
    try {
      assert.match(found.stderr, /moved to .*log\.quarantine-1/);
    } finally {
      await found.stop("SIGTERM");
    }
  } finally {
    await cluster.end();
  }
});

test("restored disk: a node that reaches too few members waits, reports why, and can be stopped", async () => {
  const { cluster, store } = await restoreCopy();
  try {
    await store.close();
    await cluster.stop(2);
    for (const signal of ["SIGKILL", "SIGTERM"] as const) {
      const waiting = RunningProcess.watch(cluster.argsOf(0));
      let reason = "";
      await waitUntil("the node waits", async () => {
        reason = await waitingFor(cluster, 0);
        return reason.includes("no response from n2");
      });
      assert.match(
        reason,
        /2 of 2 other members that have .*: 1 verified responded; no response from n2 .*--trust-restored-data/,
      );
      assert.match(waiting.stderr, /waiting: the restored data must be checked/);
      // The last call of n1 may have come before n0 had started.
      await waitUntil("n1 reports why n0 is not connected", async () => {
        const { problem } = (await cluster.status(1)).peers.find(({ id }) => id === "n0")!;
        return /UNSETTLED: n0 is checking its restored data|waiting for the peer to connect|lost/.test(
          problem,
        );
      });
      const { stderr } = await gramme(["get", "stays1", "--node", cluster.addresses[0]!]);
      assert.match(stderr, /QUORUM_NOT_MET/);
      const large = ["put", "large", "x".repeat(2_000), "--node", cluster.addresses[0]!];
      assert.match((await gramme(large)).stderr, /QUORUM_NOT_MET/);
      assert.equal(await waiting.stop(signal), signal === "SIGTERM" ? 0 : null);
      assert.ok(existsSync(join(cluster.directory(0), "log")));
      assert.ok(!existsSync(join(cluster.directory(0), "log.quarantine-1")));
      const inspected = await gramme(["inspect", cluster.directory(0)]);
      assert.match(inspected.stdout, /restored data: the next start runs the restore check/);
    }
    await cluster.start(2);
    await cluster.start(0, ["--discard-restored-data"]);
    assert.match(cluster.stderrOf(0), /moved to .*log\.quarantine-1/);
  } finally {
    await cluster.end();
  }
});

test("restored disk: a rollback that peers detect triggers the check at the next start", async () => {
  // With only one boot since the copy, the next boot would be indistinguishable from it.
  const { cluster, store } = await restoreCopy(2);
  try {
    await store.close();
    await matchIdentityToDirectory(cluster.directory(0));
    // A restarted peer has forgotten the later boot of n0, and sends it the GC epoch.
    assert.equal(await cluster.stop(1), 0);
    await cluster.start(1);
    assert.equal(await RunningProcess.watch(cluster.argsOf(0)).ended(), 5);
    const waiting = RunningProcess.watch(cluster.argsOf(0));
    await waitUntil("the node waits for the operator", async () =>
      /too old: it is from GC epoch 0, /.test(await waitingFor(cluster, 0)),
    );
    assert.equal(await waiting.stop("SIGTERM"), 0);
  } finally {
    await cluster.end();
  }
});

/** Simulates a rollback of the whole disk: the identity files match the directory's fingerprint. */
async function matchIdentityToDirectory(path: string): Promise<void> {
  const directory = await openDataDirectory(path);
  const { fingerprint: dirFingerprint } = new BootMarker(directory);
  await new Promise<void>((done) => directory.close(() => done()));
  for (const file of ["identity-0", "identity-1"].map((name) => join(path, name))) {
    const copy = decodeIdentity(readFileSync(file));
    assert.ok(typeof copy === "object");
    writeFileSync(
      file,
      encodeIdentity({ ...copy, identity: { ...copy.identity, dirFingerprint } }),
    );
  }
}

test("restored disk: a client that connects while the data is discarded reaches the node", async () => {
  const { cluster, store } = await restoreCopy();
  const stores: Store[] = [];
  try {
    await store.close();
    const running = RunningProcess.watch([...cluster.argsOf(0), "--discard-restored-data"]);
    let isDone = false;
    const coming = (async () => {
      while (!isDone) {
        const connected = connect([cluster.addresses[0]!], { reconnectDelayMsMax: 100 });
        void connected.then(
          (each) => stores.push(each),
          () => {},
        );
        await sleep(10);
      }
    })();
    await waitUntil("the node is ready", async () => /^ready /m.test(running.log));
    isDone = true;
    await coming;
    await waitUntil("the node serves all clients", async () => {
      const seen = await Promise.all(stores.map((each) => each.status()));
      return seen.every((nodes) => nodes.find(({ id }) => id === "n0")!.state === "running");
    });
    await Promise.all(stores.map((each) => each.close()));
    assert.equal(await running.stop("SIGTERM"), 0);
  } finally {
    await cluster.end();
  }
});

test("restored disk: a cluster that is moved by copying all directories keeps all rows", async () => {
  const cluster = await DurableCluster.start({ args: ARGS });
  try {
    const store = await cluster.connect();
    await write(store);
    await deleteAndCollect(cluster, store);
    await store.close();
    for (const index of cluster.indices) assert.equal(await cluster.stop(index), 0);
    for (const index of cluster.indices) {
      const directory = cluster.directory(index);
      copyDirectory(directory, `${directory}-copy`);
      renameSync(directory, `${directory}-original`);
      renameSync(`${directory}-copy`, directory);
    }
    await cluster.startAll();
    for (const index of cluster.indices) {
      const { storage } = await cluster.status(index);
      assert.deepEqual([storage!.boot, storage!.quarantined], ["copied", []]);
    }
    await cluster.connected();
    const moved = await cluster.connect();
    await verify(moved, undefined);
    await moved.close();
  } finally {
    await cluster.end();
  }
});
