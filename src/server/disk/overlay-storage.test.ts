import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { type OverlayId, overlayIdOfKey } from "../../core/kademlia/overlay-id.ts";
import type { PersistedRecord } from "../../core/kademlia/record-store.ts";
import { keyOf } from "../../core/model/ring/key.ts";
import { DirectoryLockedError } from "./directory-error.ts";
import { NodeStorage } from "./node-storage.ts";
import { openEngine } from "./open-engine.ts";
import { OverlayStorage } from "./overlay-storage.ts";
import { STORAGE_DEFAULTS, type StorageSettings } from "./storage-settings.ts";
import { temporaryDirectory } from "./temporary-directory.test.ts";

/** An encoded record, from the record codec's example. */
const RECORD = Uint8Array.from(Buffer.from("01110100000001000000020301000100010100026869", "hex"));
const EVENTS = { completed: () => {}, failed: (problem: string) => assert.fail(problem) };

function settingsFor(context: TestContext): StorageSettings {
  return { ...STORAGE_DEFAULTS, reserveBytes: 65_536, dir: join(temporaryDirectory(context), "d") };
}

function idOf(key: string): OverlayId {
  return overlayIdOfKey(keyOf("test", key));
}

/** Runs one boot, and returns the records and the findings of its start. */
async function boot(
  settings: StorageSettings,
  use: (storage: OverlayStorage) => void = () => {},
): Promise<readonly [readonly PersistedRecord[], string]> {
  const storage = await OverlayStorage.open(settings, "open");
  try {
    const records = storage.start(EVENTS);
    use(storage);
    return [records, storage.findings];
  } finally {
    await storage.close();
  }
}

test("overlay storage: keeps the node id and locks the directory", async (context) => {
  const settings = settingsFor(context);
  const first = await OverlayStorage.open(settings, "open");
  assert.match(first.node, /^[0-9a-f]{40}$/);
  await assert.rejects(OverlayStorage.open(settings, "open"), DirectoryLockedError);
  await first.close();
  await boot(settings, ({ node }) => assert.equal(node, first.node));
});

test("overlay storage: replaces an invalid id file only if there are no rows", async (context) => {
  const settings = settingsFor(context);
  await boot(settings);
  const file = join(settings.dir, "overlay-node");
  rmSync(file);
  await assert.rejects(boot(settings), /missing, invalid or unreadable; .* restore that file/);
  writeFileSync(file, "invalid");
  await assert.rejects(boot(settings), /missing, invalid or unreadable/);
  assert.equal(readFileSync(file, "utf8"), "invalid");
  rmSync(join(settings.dir, "log"), { recursive: true });
  await boot(settings, ({ node }) => assert.equal(readFileSync(file, "utf8"), `${node} open\n`));
});

for (const engine of ["log", "lmdb"] as const) {
  test(`overlay storage: ${engine} keeps records, and TTLs run during downtime`, async (context) => {
    context.mock.timers.enable({ apis: ["Date"], now: 1_000_000 });
    const settings = { ...settingsFor(context), engine };
    await boot(settings, (storage) => {
      storage.save({ keyId: idOf("live"), bytes: RECORD, remainingMs: 9_000 }, 1);
      storage.save({ keyId: idOf("expired"), bytes: RECORD, remainingMs: 5_000 }, 2);
      storage.save({ keyId: idOf("invalid"), bytes: RECORD.slice(0, 5), remainingMs: 9_000 }, 3);
      storage.save({ keyId: idOf("removed"), bytes: RECORD, remainingMs: 9_000 }, 4);
      storage.remove(idOf("removed"));
    });
    context.mock.timers.setTime(1_005_000);
    const live = { keyId: idOf("live"), bytes: RECORD, remainingMs: 4_000 };
    assert.deepEqual(await boot(settings), [[live], "unreadable records discarded: 1"]);
    context.mock.timers.setTime(1_004_000);
    assert.deepEqual(await boot(settings), [[{ ...live, remainingMs: 5_000 }], ""]);
  });
}

test("overlay storage: rejects another overlay, engine or format", async (context) => {
  const settings = settingsFor(context);
  await boot(settings);
  await assert.rejects(OverlayStorage.open(settings, "lab"), /overlay open, not to lab/);
  await assert.rejects(boot({ ...settings, engine: "rocksdb" }), /use --engine log/);
  const opened = await openEngine(join(settings.dir, "log"), settings);
  const engine = opened.start(EVENTS);
  engine.write([{ partition: 0, key: keyOf("overlay", idOf("a")), row: Uint8Array.of(2) }], 1);
  await new Promise<void>((resolve) => engine.close(resolve));
  await opened.close();
  await assert.rejects(boot(settings), /format 2.*upgrade gramme/);
});

test("overlay storage: overlay and cluster nodes reject each other's directory", async (context) => {
  const [overlay, cluster] = [settingsFor(context), settingsFor(context)];
  const owner = { clusterId: "test", nodeId: "n0", layout: "layout" };
  await boot(overlay);
  await assert.rejects(NodeStorage.open(overlay, owner), /belongs to a Kademlia overlay node/);
  await (await NodeStorage.open(cluster, owner)).close(true);
  await assert.rejects(boot(cluster), /belongs to a cluster node/);
  for (const copy of [0, 1]) rmSync(join(cluster.dir, `identity-${copy}`), { force: true });
  await assert.rejects(boot(cluster), /stored rows, but its file overlay-node is missing/);
});
