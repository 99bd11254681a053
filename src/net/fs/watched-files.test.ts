import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type ReloadEvent, WatchedFiles } from "./watched-files.ts";

test("watched files: a failed reload keeps the value, is reported once, and is repeated", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "gramme-watched-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, "file");
  writeFileSync(path, "a");
  const events: ReloadEvent[] = [];
  let isReadable = true;
  const file = new WatchedFiles({
    subject: "tokens",
    paths: [path],
    load: () => (isReadable ? readFileSync(path, "utf8") : assert.fail("too many open files")),
    summarize: (next, previous) => `${previous} to ${next}`,
    onReload: (event) => events.push(event),
  });
  writeFileSync(path, "bb");
  assert.equal(file.get(Infinity), "a");
  isReadable = false;
  assert.deepEqual([file.get(), file.get()], ["a", "a"]);
  isReadable = true;
  assert.deepEqual([file.get(), file.get()], ["bb", "bb"]);
  assert.deepEqual(events, [
    { kind: "reload-failed", subject: "tokens", problem: "too many open files" },
    { kind: "reloaded", subject: "tokens", summary: "a to bb" },
  ]);
});
