import assert from "node:assert/strict";
import { readdirSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { openEngine } from "./open-engine.ts";
import { STORAGE_DEFAULTS } from "./resolved-storage.ts";
import { temporaryDirectory } from "./temporary-directory.fixture.ts";

const RESERVE_BYTES = 1024 * 1024;

test("openEngine: reallocates a sparse reserve file", async (t) => {
  const dir = temporaryDirectory(t);
  const reserve = join(dir, "reserve");
  writeFileSync(reserve, "");
  truncateSync(reserve, RESERVE_BYTES);
  const settings = { ...STORAGE_DEFAULTS, dir, reserveBytes: RESERVE_BYTES };
  const opened = await openEngine(dir, settings);
  const { size, blocks } = statSync(reserve);
  assert.equal(size, RESERVE_BYTES);
  assert.ok(blocks * 512 >= RESERVE_BYTES);
  await opened.close();
});

test("openEngine: a new log takes little space with the default settings", async (t) => {
  const dir = temporaryDirectory(t);
  const opened = await openEngine(dir, { ...STORAGE_DEFAULTS, dir });
  const sizes = readdirSync(dir).map((name) => statSync(join(dir, name)).size);
  await opened.close();
  assert.deepEqual(sizes, [RESERVE_BYTES]);
});

test("openEngine: reports the progress of a recovery until it has ended", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const dir = temporaryDirectory(t);
  const steps: string[] = [];
  const settings = { ...STORAGE_DEFAULTS, dir };
  const opening = openEngine(dir, settings, undefined, ({ step }) => steps.push(step));
  t.mock.timers.tick(3_000);
  const opened = await opening;
  t.mock.timers.tick(10_000);
  await opened.close();
  assert.deepEqual(steps, ["sort"]);
});
