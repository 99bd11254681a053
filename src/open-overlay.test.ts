import assert from "node:assert/strict";
import { test } from "node:test";
import { openOverlay } from "./index.ts";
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
    [{ listen, config: { replicas: 17 } }, /config\.replicas: .*17/],
    [{ listen, config: { recordsMax: -1 } }, /config\.recordsMax: .*-1/],
    [{ listen, config: { speed: 9 } }, /config\.speed/],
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
