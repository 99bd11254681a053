/**
 * Tests backup files on disk: round trips, corruption of every byte, and truncation at every
 * length.
 */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { test } from "node:test";
import { encodeRecord } from "../../../core/model/causality/record-codec.ts";
import { BackupError } from "./backup-error.ts";
import { decodeEntries } from "./backup-format.ts";
import { readBlocks } from "./backup-reader.ts";
import { BackupWriter } from "./backup-writer.ts";
import { verifyBackup, type VerifiedBackup } from "./verify-backup.ts";
import type { Manifest } from "./manifest.ts";
import { decodeManifest, encodeManifest } from "./manifest.ts";
import { PartitionCopy } from "./partition-copy.ts";
import {
  filesIn,
  keyRecord,
  newDirectory,
  SMALL_ID,
  valueOf,
  writeSmall,
} from "./small-backup.test.ts";

const FIXTURE = fileURLToPath(
  new URL("../../../../src/cli/backup/archive/fixtures/v1", import.meta.url),
);

function check(dir: string): Promise<VerifiedBackup> {
  return verifyBackup(dir, () => {});
}

async function recordsIn(dir: string, manifest: Manifest): Promise<ReadonlyMap<string, string>> {
  const records = new Map<string, string>();
  for await (const block of readBlocks(dir, manifest)) {
    assert.equal(block.kind, "block");
    if (block.kind !== "block") continue;
    for (const entry of decodeEntries(block.body, block.length)) {
      records.set(entry!.key, Buffer.from(entry!.record).toString("hex"));
    }
  }
  return records;
}

/** Returns the corrupt locations, or the error if the backup cannot be read at all. */
async function damageIn(dir: string): Promise<readonly string[]> {
  try {
    return (await check(dir)).damage.map(({ file, problem }) => `${file}: ${problem}`);
  } catch (error) {
    assert.ok(error instanceof BackupError, String(error));
    return [error.message];
  }
}

test("backup: golden bytes", async () => {
  const dir = newDirectory();
  await writeSmall(dir);
  assert.deepEqual(filesIn(dir), filesIn(FIXTURE));
  for (const name of filesIn(FIXTURE)) {
    const [ours, theirs] = [dir, FIXTURE].map((each) => fs.readFileSync(join(each, name)));
    assert.equal(ours!.toString("latin1"), theirs!.toString("latin1"), name);
  }
});

test("backup: the fixture decodes to its original records", async () => {
  const { manifest, entries, tombstones, damage, missing } = await check(FIXTURE);
  assert.deepEqual(
    { entries, tombstones, damage, missing },
    { entries: 4, tombstones: 1, damage: [], missing: [] },
  );
  const records = await recordsIn(FIXTURE, manifest);
  assert.deepEqual([...records.keys()], ["b/one", "b/\xff\x00", "b/gone", "b/two"]);
  assert.equal(records.get("b/two"), Buffer.from(encodeRecord(valueOf(4, 5))).toString("hex"));
});

test("backup: data can span several files, and swapped files are detected", async () => {
  const dir = newDirectory();
  const manifest = await writeSmall(dir, 100);
  assert.deepEqual(filesIn(dir), ["data-0001", "data-0002", "manifest.json"]);
  assert.deepEqual((await check(dir)).damage, []);
  assert.equal((await recordsIn(dir, manifest)).size, 4);
  fs.renameSync(join(dir, "data-0001"), join(dir, "other"));
  fs.renameSync(join(dir, "data-0002"), join(dir, "data-0001"));
  fs.renameSync(join(dir, "other"), join(dir, "data-0002"));
  const damage = await damageIn(dir);
  assert.equal(damage.filter((each) => each.includes("file header does not match")).length, 2);
});

test("backup: a change to any byte is detected", async () => {
  const dir = newDirectory();
  await writeSmall(dir);
  for (const name of filesIn(dir)) {
    const path = join(dir, name);
    const good = fs.readFileSync(path);
    for (let at = 0; at < good.length; at++) {
      const bad = Buffer.from(good);
      bad[at]! ^= 1 << (at % 8);
      fs.writeFileSync(path, bad);
      assert.notEqual((await damageIn(dir)).length, 0, `byte ${at} of ${name}`);
    }
    fs.writeFileSync(path, good);
  }
  assert.deepEqual(await damageIn(dir), []);
});

test("backup: any truncation or trailing byte is detected", async () => {
  const dir = newDirectory();
  await writeSmall(dir);
  for (const name of filesIn(dir)) {
    const path = join(dir, name);
    const good = fs.readFileSync(path);
    for (let length = 0; length < good.length; length++) {
      fs.writeFileSync(path, good.subarray(0, length));
      assert.notEqual((await damageIn(dir)).length, 0, `${length} bytes of ${name}`);
    }
    fs.writeFileSync(path, Buffer.concat([good, Buffer.of(0)]));
    assert.notEqual((await damageIn(dir)).length, 0, `one extra byte in ${name}`);
    fs.writeFileSync(path, good);
  }
});

test("backup: corruption is reported with its location, and later blocks are still read", async () => {
  const dir = newDirectory();
  await writeSmall(dir);
  const path = join(dir, "data-0001");
  const bytes = fs.readFileSync(path);
  bytes[24 + 12 + 5]! ^= 1;
  fs.writeFileSync(path, bytes);
  const { damage, entries } = await check(dir);
  assert.equal(entries, 1);
  assert.deepEqual(damage[0], {
    file: "data-0001",
    offset: 24,
    partition: null,
    problem: "checksum mismatch in 383 bytes of partition 2",
  });
  assert.deepEqual(damage[1], {
    file: null,
    offset: null,
    partition: 2,
    problem: "found 0 entries, expected 3",
  });
  assert.equal(damage.length, 2);
});

test("backup: a missing file is detected", async () => {
  const dir = newDirectory();
  await writeSmall(dir);
  fs.rmSync(join(dir, "data-0001"));
  assert.match((await damageIn(dir))[0]!, /data-0001: cannot open the file: ENOENT/);
});

test("backup: a data file from another backup is rejected", async () => {
  const [one, other] = [newDirectory(), newDirectory()];
  await writeSmall(one);
  const writer = await BackupWriter.create(
    other,
    SMALL_ID.map((byte) => byte + 1),
  );
  await writer.finish((files) => ({ ...manifestIn(one), id: "0203040506070809", files }));
  fs.copyFileSync(join(one, "data-0001"), join(other, "data-0001"));
  const files = manifestIn(one).files;
  const bytes = encodeManifest({ ...manifestIn(other), files });
  fs.writeFileSync(join(other, "manifest.json"), bytes);
  assert.match((await damageIn(other))[0]!, /the file header does not match the backup id/);
});

test("backup: an unfinished, missing or empty directory is rejected", async () => {
  const dir = newDirectory();
  await writeSmall(dir);
  fs.rmSync(join(dir, "manifest.json"));
  await assert.rejects(check(dir), /the backup was interrupted and has no manifest/);
  await assert.rejects(check(newDirectory()), /no such directory/);
  await assert.rejects(check(fs.mkdtempSync(newDirectory())), /the directory is empty/);
});

test("backup: the destination must be a new or empty directory", async () => {
  const dir = newDirectory();
  fs.mkdirSync(dir);
  await writeSmall(dir);
  const before = filesIn(dir);
  await assert.rejects(BackupWriter.create(dir, SMALL_ID), /already contains a backup/);
  assert.deepEqual(filesIn(dir), before);
  const incomplete = newDirectory();
  fs.mkdirSync(incomplete);
  fs.writeFileSync(join(incomplete, "data-0001.unfinished"), "");
  await assert.rejects(BackupWriter.create(incomplete, SMALL_ID), /contains an unfinished backup/);
  const other = newDirectory();
  fs.mkdirSync(other);
  fs.writeFileSync(join(other, "notes"), "");
  await assert.rejects(BackupWriter.create(other, SMALL_ID), /the directory is not empty/);
  await assert.rejects(BackupWriter.create(join(other, "notes"), SMALL_ID), /EEXIST|ENOTDIR/);
});

test("backup: missing parent directories are created", async () => {
  const dir = join(newDirectory(), "backups", "monday");
  await writeSmall(dir);
  assert.deepEqual(await damageIn(dir), []);
});

test("backup: a directory that cannot be created is an error, not a hang", async () => {
  const file = newDirectory();
  fs.writeFileSync(file, "");
  const parents = process.platform === "linux" ? [file, "/proc"] : [file];
  for (const parent of parents) {
    await assert.rejects(BackupWriter.create(join(parent, "x", "y"), SMALL_ID), {
      problem: "directory",
      message: /x: cannot create the directory \(E\w+\)$/,
    });
  }
});

test("backup: only one of two concurrent writers gets the directory", async () => {
  const dir = newDirectory();
  const started = await Promise.allSettled([
    BackupWriter.create(dir, SMALL_ID),
    BackupWriter.create(dir, SMALL_ID),
  ]);
  const reasons = started.flatMap((each) => (each.status === "rejected" ? [each.reason] : []));
  assert.equal(reasons.length, 1);
  assert.match(String(reasons[0]), /contains an unfinished backup/);
  for (const each of started) if (each.status === "fulfilled") await each.value.abort();
  assert.deepEqual(filesIn(dir), []);
});

test("backup: abort removes only the files that the writer created", async () => {
  const dir = newDirectory();
  const writer = await BackupWriter.create(dir, SMALL_ID, 100);
  const copy = new PartitionCopy(2, writer);
  for (const name of ["one", "two"]) {
    copy.add(keyRecord(name, valueOf(1, 300)));
    await copy.end();
  }
  fs.writeFileSync(join(dir, "notes"), "");
  assert.ok(filesIn(dir).includes("data-0002.unfinished"));
  await writer.abort();
  assert.deepEqual(filesIn(dir), ["notes"]);
});

test("backup: file system errors are wrapped, and other errors pass through", () => {
  const full = Object.assign(new Error("ENOSPC: no space left"), { code: "ENOSPC", errno: -28 });
  const caught = BackupError.fromSystemError("/mnt/x", full) as BackupError;
  assert.equal(caught.message, "/mnt/x: ENOSPC: no space left");
  assert.match(caught.hint, /free some disk space/);
  const bug = new TypeError("x is not a function");
  assert.equal(BackupError.fromSystemError("/mnt/x", bug), bug);
});

test("backup: a newer manifest version is reported as unusable, not as corrupt", async () => {
  const dir = newDirectory();
  fs.mkdirSync(dir);
  const manifest = manifestIn(FIXTURE);
  const problems = [];
  for (const version of [2, 0]) {
    fs.writeFileSync(join(dir, "manifest.json"), encodeManifest({ ...manifest, version }));
    const error: unknown = await check(dir).catch((reason: unknown) => reason);
    assert.ok(error instanceof BackupError);
    problems.push(error.problem);
  }
  assert.deepEqual(problems, ["directory", "damaged"]);
});

test("backup: a manifest field of the wrong type is named in the error", () => {
  const manifest = manifestIn(FIXTURE);
  const row = { node: "n1", partition: 1, bucket: "b", key: "k", encoding: "utf8", isSaved: true };
  const good = JSON.stringify({ ...manifest, damaged: { count: 1, rows: [row] } });
  let seen = 0;
  const tryAll = (at: object, block: string, root: object): void => {
    for (const [name, value] of Object.entries(at)) {
      const here = Array.isArray(at) ? `${block}[${name}]` : `${block}.${name}`;
      for (const wrong of [null, undefined, -1, 1e300, {}, "\u001b[31m", { toString: 1 }]) {
        if (typeof wrong === "string" && /findings|key$/.test(name)) continue;
        Object.assign(at, { [name]: wrong });
        const decoded = decodeManifest(encodeManifest(root as Manifest));
        assert.ok("problem" in decoded, `${here}: ${JSON.stringify(wrong)}`);
        assert.match(decoded.problem, /unsupported format version|is missing or invalid/);
        if (wrong === null) assert.ok(decoded.problem.includes(here), decoded.problem);
        seen++;
      }
      Object.assign(at, { [name]: value });
      if (typeof value === "object" && value !== null) tryAll(value, here, root);
    }
  };
  const manifestToChange = JSON.parse(good) as Manifest;
  assert.ok(!("problem" in decodeManifest(encodeManifest(manifestToChange))));
  tryAll(manifestToChange, "backup", manifestToChange);
  assert.ok(seen > 500, `${seen} changes`);
});

test("backup: a manifest that is inconsistent or points outside the directory is rejected", () => {
  const manifest = manifestIn(FIXTURE);
  const problemOf = (changes: Partial<Manifest>): string => {
    const decoded = decodeManifest(encodeManifest({ ...manifest, ...changes }));
    return "problem" in decoded ? decoded.problem : "";
  };
  assert.equal(problemOf({}), "");
  assert.match(problemOf({ version: 2 }), /version 2; this program reads version 1/);
  assert.match(problemOf({ id: "../../../etc" }), /field backup.id is missing or invalid/);
  const file = { name: "data-0001", bytes: 1, blocks: 1 };
  const outside = { ...file, name: "../data-0001" };
  assert.match(problemOf({ files: [outside] }), /file 1 has the unexpected name ..\/data-0001/);
  assert.match(problemOf({ files: [file, file] }), /file 2 has the unexpected name data-0001/);
  assert.match(problemOf({ partitions: manifest.partitions.slice(1) }), /lists 15 of 16/);
  const swapped = manifest.partitions.toReversed();
  assert.match(problemOf({ partitions: swapped }), /partition 0 is out of order/);
});

function manifestIn(dir: string): Manifest {
  const manifest = decodeManifest(fs.readFileSync(join(dir, "manifest.json")));
  assert.ok(!("problem" in manifest));
  return manifest;
}
