/** Corrupts the files of a database that is not running. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** Returns a text that RocksDB cannot compress, and that no other seed gives. */
export function noise(seed: string, length: number): string {
  const hash = createHash("shake256", { outputLength: length }).update(seed);
  return hash.digest("base64").slice(0, length);
}

/** Flips a bit in every copy of the start of `text` that follows `before`. Inodes are kept. */
export function corruptText(directory: string, text: string, before = ""): void {
  const start = before + text.slice(0, 16);
  let copies = 0;
  for (const name of readdirSync(directory)) {
    const bytes = readFileSync(join(directory, name));
    for (let at = bytes.indexOf(start); at >= 0; at = bytes.indexOf(start, at)) {
      bytes[at + before.length]! ^= 1;
      writeFileSync(join(directory, name), bytes);
      copies++;
    }
  }
  assert.ok(copies > 0, `no file in ${directory} contains ${start}`);
}
