import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { openOverlay } from "./index.ts";
import { OverlayStore } from "./overlay/overlay-store.ts";
import { startOverlay } from "./overlay/start-overlay.ts";
import { FileDisk } from "./server/disk/file-disk.ts";
import { temporaryDirectory } from "./server/disk/temporary-directory.test.ts";

test("openOverlay: names an invalid or ineffective setting in the error", async () => {
  const [listen, seeds] = ["127.0.0.1:0", ["127.0.0.1:7500"]];
  const wrong: readonly [object, RegExp][] = [
    [{}, /seeds: at least one seed is required when listen is not set/],
    [{ listen: "here" }, /listen: .*"here"/],
    [{ listen: "0.0.0.0:7500" }, /listen: other nodes cannot connect to a wildcard/],
    [{ listen, port: 1 }, /port: there is no such setting/],
    [{ listen, name: "a/b" }, /name: .*"a\/b"/],
    [{ listen, seeds: "db1:7500" }, /seeds: must be a list/],
    [{ listen, seeds: ["db1"] }, /seeds\[0\]: /],
    [{ listen, seeds: ["db1:0"] }, /seeds\[0\]: cannot connect to port 0/],
    [{ listen, kademlia: { replicas: 17 } }, /kademlia\.replicas: .*17/],
    [{ listen, kademlia: { recordsMax: -1 } }, /kademlia\.recordsMax: .*-1/],
    [{ listen, kademlia: { speed: 9 } }, /kademlia\.speed/],
    [{ listen, kademlia: { k: 2 } }, /kademlia\.replicas: must not exceed k, which is 2/],
    [{ listen, kademlia: { alpha: 2.5 } }, /kademlia\.alpha: must be an integer from 1 to 32/],
    [
      { listen, kademlia: { recordTtlMs: 1_000, republishIntervalMs: 1_000 } },
      /greater than republishIntervalMs/,
    ],
    [{ listen, storage: { engine: "lmdb" } }, /storage\.engine: requires a data directory/],
    [{ listen, storage: { restored: true } }, /storage\.restored: applies only to a cluster/],
    [{ seeds, dataDir: "somewhere" }, /dataDir: has no effect without listen/],
    [{ seeds, advertise: "db1:7500" }, /advertise: has no effect without listen/],
  ];
  for (const [options, message] of wrong) {
    await assert.rejects(openOverlay(options), (error: Error) => {
      assert.equal((error as { code?: string }).code, "INVALID_ARGUMENT", error.stack);
      assert.match(error.message, message);
      return true;
    });
  }
});

test("openOverlay: a node restores its ID from its data directory", async (context) => {
  const settings = { listen: "127.0.0.1:0", dataDir: temporaryDirectory(context) };
  const first = await openOverlay(settings);
  const { id } = first.status();
  await assert.rejects(openOverlay(settings), /OPEN_FAILED: .* is in use by this process/);
  await first.close();
  await using second = await openOverlay(settings);
  assert.equal(second.status().id, id);
});

test("overlay: a disk failure stops the node, and the write is not acknowledged", async (context) => {
  const storage = { reserveBytes: 65_536 };
  const settings = { listen: "127.0.0.1:0", dataDir: temporaryDirectory(context), storage };
  const errors: unknown[] = [];
  const host = await startOverlay(settings, undefined, (error) => errors.push(error));
  await using store = new OverlayStore(host);
  context.mock.method(
    FileDisk.prototype,
    "append",
    (...[, , onDone]: Parameters<FileDisk["append"]>) => {
      setImmediate(() => onDone({ problem: "the disk is broken" }));
    },
  );
  await assert.rejects(store.put("key", "value", { w: 1, retries: 0 }), {
    code: "OUTCOME_UNKNOWN",
  });
  assert.match(errors.join(), /^DiskFailureError: .*the disk is broken/);
  assert.deepEqual(host.reasons, ["the node has stopped"]);
});

test("openOverlay: onFatal receives a disk failure", async (context) => {
  let onFatal!: (error: Error) => void;
  const failure = new Promise<Error>((resolve) => (onFatal = resolve));
  const dataDir = temporaryDirectory(context);
  await using store = await openOverlay({ listen: "127.0.0.1:0", dataDir, onFatal });
  context.mock.method(
    FileDisk.prototype,
    "append",
    (...[, , onDone]: Parameters<FileDisk["append"]>) => {
      setImmediate(() => onDone({ problem: "the disk is broken" }));
    },
  );
  await assert.rejects(store.put("key", "value", { w: 1, retries: 0 }));
  assert.equal((await failure).name, "DiskFailureError");
});

test("overlay: a node that holds an expired record stops cleanly", async () => {
  const [listen, errors] = ["127.0.0.1:0", [] as unknown[]];
  await using first = await openOverlay({ listen });
  const seeds = [first.status().address];
  const host = await startOverlay({ listen, seeds }, undefined, (error) => errors.push(error));
  await using second = new OverlayStore(host);
  await using client = await openOverlay({ seeds, kademlia: { recordTtlMs: 1_000 } });
  await client.put("key", "value", { w: 2 });
  await sleep(1_100);
  await second.close();
  assert.deepEqual(errors, []);
});
