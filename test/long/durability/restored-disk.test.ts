/**
 * Tests directories that are restored after tombstone GC. Deleted keys must stay deleted, and no
 * data may be destroyed. A cluster whose directories are all copied keeps all its rows.
 */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { open } from "gramme";
import { connect, type Store, text } from "gramme/client";
import { decodeIdentity, encodeIdentity } from "#src/core/cluster/identity/identity-codec.ts";
import { openDataDirectory } from "#src/server/disk/directory/data-directory.ts";
import { BootMarker } from "#src/server/disk/directory/boot-marker.ts";
import { copyDirectory } from "../../support/copy-directory.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

const ARGS = [
  ...SMALL_RESERVE,
  ...["--set", "tombstones.gcIntervalMs=200", "--set", "tombstones.gcEpochMs=100"],
];
const KEYS = 20;
const WITHIN_MS = 30_000;
const LONG_TIMEOUT = { retries: 50, timeoutMs: 10_000 } as const;

async function waitUntil(description: string, predicate: () => Promise<boolean>): Promise<void> {
  const end = performance.now() + WITHIN_MS;
  while (!(await predicate())) {
    assert.ok(performance.now() < end, `${description}: not within ${WITHIN_MS} ms`);
    await sleep(100);
  }
}

async function write(store: Store): Promise<void> {
  const texts = store.bucket("texts", text);
  for (let n = 0; n < KEYS; n++) await texts.put(`gone${n}`, "v", { ...LONG_TIMEOUT, w: "all" });
  for (let n = 0; n < KEYS; n++) await texts.put(`stays${n}`, "v", { ...LONG_TIMEOUT, w: "all" });
}

async function deleteAndCollect(cluster: DurableCluster, store: Store): Promise<void> {
  const texts = store.bucket("texts", text);
  // GC starts during the deletes, and it aborts a request that lasts for two of its short epochs.
  for (let n = 0; n < KEYS; n++) {
    await eventually("a delete", () => texts.delete(`gone${n}`, { ...LONG_TIMEOUT, w: "all" }));
  }
  await waitUntil("tombstones are collected", async () => {
    const nodes = await Promise.all(cluster.indices.map((index) => cluster.status(index)));
    const areGone = nodes.every(({ keys }) => keys <= KEYS + 64 + 1);
    return (
      areGone &&
      nodes.every(({ tombstones }) => tombstones.gcEpoch > 0 && tombstones.tombstones === 0)
    );
  });
}

async function verify(store: Store, gone: string | undefined): Promise<void> {
  const texts = store.bucket("texts", text);
  for (let n = 0; n < KEYS; n++) {
    assert.equal(await texts.get(`gone${n}`, { ...LONG_TIMEOUT, r: "all" }), gone, `gone${n}`);
    assert.equal(await texts.get(`stays${n}`, { ...LONG_TIMEOUT, r: "all" }), "v", `stays${n}`);
  }
}

/** Returns the reason for waiting from `gramme status`, or "" if the node is not waiting. */
async function waitingFor(cluster: DurableCluster, index: number): Promise<string> {
  const args = ["status", "--json", "--node", cluster.addresses[index]!];
  const { code, stdout } = await gramme(args);
  if (code !== 0) return "";
  const { nodes } = JSON.parse(stdout) as {
    readonly nodes: readonly {
      readonly id: string;
      readonly state: string;
      readonly restoreCheck: string;
    }[];
  };
  const { state, restoreCheck } = nodes.find(({ id }) => id === `n${index}`)!;
  return state === "waiting" ? restoreCheck : "";
}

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

/** Leaves n0 stopped, with a directory from before the deletes. */
async function restoreCopy(
  bootsSince = 1,
): Promise<{ cluster: DurableCluster; store: Store; gcEpoch: number }> {
  const cluster = await DurableCluster.start({ args: ARGS });
  const store = await cluster.connect();
  await write(store);
  assert.equal(await cluster.stop(0), 0);
  copyDirectory(cluster.directory(0), join(cluster.root, "backup"));
  await cluster.start(0);
  for (let boot = 1; boot < bootsSince; boot++) {
    assert.equal(await cluster.stop(0), 0);
    await cluster.start(0);
  }
  await cluster.connected();
  await deleteAndCollect(cluster, store);
  const { gcEpoch } = (await cluster.status(1)).tombstones;
  assert.ok(gcEpoch >= 2);
  assert.equal(await cluster.stop(0), 0);
  rmSync(cluster.directory(0), { recursive: true });
  copyDirectory(join(cluster.root, "backup"), cluster.directory(0));
  return { cluster, store, gcEpoch };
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
      (key) => first.bucket("texts", text).ownersOf(key)[0] === "n1",
    )!;
    await first.bucket("texts", text).put(name, "v");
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
    assert.equal(await kept.bucket("texts", text).get(name), "v");
    const both = { ...storage, trustRestoredData: true, discardRestoredData: true };
    const contradiction = open({ node: { ...copied, storage: both } });
    await assert.rejects(contradiction, /conflicts with trustRestoredData/);
    await kept.close();
    // The option is needed only once.
    const again = await open({ node: copied, connectTimeoutMs: 0 });
    assert.equal(await again.bucket("texts", text).get(name), "v");
    await again.close();
  } finally {
    rmSync(root, { recursive: true, force: true });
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
