import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { claimForProcesses } from "./process-marker.ts";

test("process marker: is replaced until a process has an identity or an engine", (t) => {
  for (const file of ["identity-0", "process-1/identity-1", "process-2/log/segment"]) {
    const dir = mkdtempSync(join(tmpdir(), "gramme-marker-"));
    t.after(() => rmSync(dir, { recursive: true }));
    for (const processes of [4, 1, 2, 3]) {
      claimForProcesses(dir, processes);
      assert.deepEqual(readdirSync(dir), processes === 1 ? [] : [`processes-${processes}`]);
    }
    mkdirSync(dirname(join(dir, file)), { recursive: true });
    writeFileSync(join(dir, file), "");
    for (const processes of [1, 2, 4]) {
      assert.throws(() => claimForProcesses(dir, processes), /written with --processes 3/);
    }
  }
});
