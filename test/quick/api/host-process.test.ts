/** An embedded store shares its process with an application. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import v8 from "node:v8";
import { at, freePorts } from "../../support/ports.ts";

test("an embedded store sets no flag of V8", async (t) => {
  const setFlags = t.mock.method(v8, "setFlagsFromString", () => {});
  syncBuiltinESMExports();
  const { open } = await import("gramme");
  const dataDir = mkdtempSync(join(tmpdir(), "gramme-host-process-"));
  t.after(() => rmSync(dataDir, { recursive: true }));
  const [port] = (await freePorts(1)) as [number];
  const member = { node: { id: "n0", listen: at(port) } };
  for (const options of [{ memory: true } as const, { dataDir }, member]) {
    await using store = await open(options);
    await Promise.all(Array.from({ length: 1_000 }, (_, key) => store.put(`${key}`, key)));
  }
  assert.equal(setFlags.mock.callCount(), 0);
  const { applyHeapPolicy } = await import("#src/cli/node/heap-policy.ts");
  applyHeapPolicy();
  assert.ok(setFlags.mock.callCount() > 0, "the test would not notice a flag");
});
