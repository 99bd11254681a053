/** Corrupts the keys in the pages of an LMDB file, which have no checksums. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { lmdbEngine } from "#src/server/disk/engines/lmdb-engine.ts";
import type { EngineDatabase } from "#src/server/disk/engines/storage-engine.ts";

const KEYS = Array.from({ length: 300 }, (_, index) => `m-key-${1_000 + index}`);
const PAGE_ENTRIES = 7;

/** Pages through a range as a scan does. Returns undefined if the database reports an error. */
function scan(
  database: EngineDatabase,
  [from, to]: readonly [string, string],
  reverse: boolean,
): string[] | undefined {
  const keys: string[] = [];
  try {
    while (from < to && keys.length <= KEYS.length) {
      const range = { gte: Buffer.from(from), lt: Buffer.from(to), reverse, limit: PAGE_ENTRIES };
      const page = Array.from(database.entries(range), ({ key }) => Buffer.from(key).toString());
      keys.push(...page);
      if (page.length < PAGE_ENTRIES) break;
      if (reverse) to = page.at(-1)!;
      else from = `${page.at(-1)!}\0`;
    }
  } catch (error) {
    assert.match(String(error), /corrupt page/);
    return undefined;
  }
  return keys;
}

test("lmdb: a range fails rather than skip intact rows", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "gramme-lmdb-"));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const value = new Uint8Array(100);
  const intact = await lmdbEngine.open(directory);
  await intact.write(KEYS.map((key) => ({ type: "put", key: Buffer.from(key), value })));
  assert.deepEqual(scan(intact, ["m", "n"], false), KEYS);
  assert.deepEqual(scan(intact, ["m", "n"], true), KEYS.toReversed());
  await intact.close();

  const path = join(directory, "data.mdb");
  const file = readFileSync(path);
  // The first key of a leaf page has a second copy in the branch page.
  const copies = KEYS.slice(100, 170).flatMap((key) =>
    [...new Set([file.indexOf(key), file.lastIndexOf(key)])].map((at) => ({ key, at })),
  );
  const ranges = KEYS.slice(90, 180).flatMap((key) => [["m", key] as const, [key, "n"] as const]);
  let failures = 0;
  for (const [index, { key, at }] of copies.entries()) {
    for (const letter of ["a", "z"]) {
      writeFileSync(path, Buffer.from(file).fill(letter, at, at + 1));
      const database = await lmdbEngine.open(directory);
      for (const range of ranges.filter((_, each) => each % 15 === index % 15)) {
        const expected = KEYS.filter((each) => each >= range[0] && each < range[1] && each !== key);
        for (const reverse of [false, true]) {
          const found = scan(database, range, reverse);
          if (found === undefined) failures++;
          else {
            const missing = expected.filter((each) => !found.includes(each));
            assert.deepEqual(missing, [], `${key} starts with ${letter}, in ${range.join(" to ")}`);
          }
        }
      }
      await database.close();
    }
  }
  assert.ok(failures > 0);
});
