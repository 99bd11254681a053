import assert from "node:assert/strict";
import { mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ensureDirectory } from "../../server/disk/directory/ensure-directory.ts";
import { createAuthority } from "../tls/certificate-store.ts";
import { createDirectory } from "./create-directory.ts";

test("create directory: returns the topmost new directory, and rejects a file", (t) => {
  const root = mkdtempSync(join(tmpdir(), "gramme-directory-"));
  t.after(() => rmSync(root, { recursive: true }));
  const path = join(root, "a", "b");
  assert.equal(createDirectory(path), join(root, "a"));
  assert.ok(statSync(path).isDirectory());
  assert.equal(createDirectory(path), undefined);
  writeFileSync(join(root, "file"), "");
  assert.throws(() => createDirectory(join(root, "file")), { code: "EEXIST" });
});

test("create directory: a path under /proc is an error, not a hang", (t) => {
  if (process.platform !== "linux") return t.skip("only Linux has /proc");
  assert.throws(() => createDirectory("/proc/x/y"), { syscall: "mkdir", path: "/proc/x" });
  assert.throws(() => ensureDirectory("/proc/x/y"), { name: "DirectoryError" });
  assert.throws(() => createAuthority("/proc/x/y", "shop", 1), { syscall: "mkdir" });
});
