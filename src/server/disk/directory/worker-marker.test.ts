import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { claimForWorkers } from "./worker-marker.ts";

test("worker marker: is replaced until a worker has an identity or an engine", (t) => {
  for (const file of ["identity-0", "worker-1/identity-1", "worker-2/log/segment"]) {
    const dir = mkdtempSync(join(tmpdir(), "gramme-marker-"));
    t.after(() => rmSync(dir, { recursive: true }));
    for (const workers of [4, 1, 2, 3]) {
      claimForWorkers(dir, workers);
      assert.deepEqual(readdirSync(dir), workers === 1 ? [] : [`workers-${workers}`]);
    }
    mkdirSync(dirname(join(dir, file)), { recursive: true });
    writeFileSync(join(dir, file), "");
    for (const workers of [1, 2, 4]) {
      assert.throws(() => claimForWorkers(dir, workers), /written with --workers 3/);
    }
  }
});
