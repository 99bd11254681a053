/** Runs `gramme inspect` on data directories that the tests write and then corrupt. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { keyOf } from "#src/core/model/keys/key.ts";
import { LogEngine } from "#src/core/storage/log-engine/log-engine.ts";
import type { LogEngineOptions } from "#src/core/storage/log-engine/options.ts";
import type { RecoveredSegments } from "#src/core/storage/log-engine/recovery.ts";
import { recoverSegments } from "#src/core/storage/log-engine/recovery.ts";
import { openDataDirectory } from "#src/server/disk/directory/data-directory.ts";
import type { StoreMark } from "#src/core/storage/store-mark.ts";
import { FileDisk } from "#src/server/disk/file-disk.ts";
import { NodeStorage } from "#src/server/disk/node-storage.ts";
import { STORAGE_DEFAULTS } from "#src/server/disk/resolved-storage.ts";
import { gramme } from "../../support/clusters/cli.ts";

const OPTIONS: LogEngineOptions = {
  segmentBytes: 4096,
  reserveBytes: 1024,
  reserveBytesMin: 1024 * 1024,
  tailCacheBytes: 4096,
  chunkBytes: 1024,
  savedIndexKeysMin: Infinity,
  sync: "always",
  hashSecret: { high: 1, low: 2 },
  newStoreId: Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8),
};
const ROW = new Uint8Array(100).fill(7);
const HEAD_BYTES = 30;
const RECORD_BYTES = 28 + "b/key 000".length + ROW.length;

const root = fs.mkdtempSync(join(tmpdir(), "gramme-inspect-"));
after(() => fs.rmSync(root, { recursive: true, force: true }));

let made = 0;

/** Creates the directory of a node that stored `rows` rows and shut down cleanly. */
async function stored(rows = 100, known?: StoreMark): Promise<string> {
  const dir = join(root, String(made++));
  const directory = await openDataDirectory(dir);
  const identity = {
    clusterId: "c1",
    nodeId: "n1",
    actor: { high: 0x1234_5678, low: -2 },
    generation: 7,
    leaseEnd: 30_001,
    bootFloor: 10_001,
    isClean: true,
    isVerified: true,
    hasLaterGcEpoch: false,
    dirFingerprint: directory.fingerprint,
    rows: known,
    layout: "",
  };
  await new Promise((done) => directory.identityFile.write(identity, done));
  await fill(join(dir, "log"), rows);
  await new Promise((done) => directory.close(done));
  return dir;
}

async function fill(path: string, rows: number): Promise<void> {
  const disk = new FileDisk(path);
  const log = await new Promise<RecoveredSegments | { problem: string }>((done) => {
    recoverSegments(disk, OPTIONS, done);
  });
  if ("problem" in log) throw new Error(log.problem);
  let completed: () => void = () => {};
  const engine = new LogEngine(disk, OPTIONS, log, {
    completed: () => completed(),
    failed: (problem) => assert.fail(problem),
  });
  for (let i = 0; i < rows; i++) {
    const written = new Promise<void>((done) => (completed = done));
    const key = keyOf("b", `key ${String(i).padStart(3, "0")}`);
    engine.write([{ partition: i % 4, key, row: ROW }], i);
    engine.flush();
    await written;
  }
  await new Promise<void>((done) => engine.close(done));
  await new Promise((done) => disk.close(done));
}

function segmentPath(dir: string, number: number): string {
  return join(dir, "log", `segment-${String(number).padStart(10, "0")}.log`);
}

function corrupt(path: string, at: number): void {
  const bytes = fs.readFileSync(path);
  bytes[at]! ^= 0xff;
  fs.writeFileSync(path, bytes);
}

/** Lists every file in a directory with its size and hash. */
function state(dir: string): readonly string[] {
  return fs
    .readdirSync(dir, { recursive: true, encoding: "utf8" })
    .filter((name) => fs.statSync(join(dir, name)).isFile())
    .map((name) => {
      const bytes = fs.readFileSync(join(dir, name));
      return `${name} ${bytes.length} ${createHash("sha256").update(bytes).digest("hex")}`;
    })
    .toSorted();
}

interface Report {
  readonly verdict: string;
  readonly engine: string | null;
  readonly identity: Record<string, unknown>;
  readonly keys: readonly Record<string, unknown>[] | null;
  readonly log: {
    readonly segments: readonly Record<string, number | string | boolean | null>[];
    readonly manifests: readonly Record<string, unknown>[];
    readonly totals: Record<string, number>;
    readonly findings: Record<string, number>;
    readonly loss: { readonly segment: number } | null;
    readonly check: Record<string, number> | null;
  };
}

/** Runs `inspect --json` and asserts that the directory is unchanged. */
async function inspected(dir: string, code: number, ...args: string[]): Promise<Report> {
  const before = state(dir);
  const ended = await gramme(["inspect", dir, "--json", ...args]);
  assert.equal(ended.code, code, ended.stderr + ended.stdout);
  assert.deepEqual(state(dir), before, "inspect changed the directory");
  return JSON.parse(ended.stdout) as Report;
}

test("inspect: distinguishes a node's original directory from a copy", async () => {
  const dir = join(root, String(made++));
  const settings = { ...STORAGE_DEFAULTS, reserveBytes: 65_536, dir };
  const owner = { clusterId: "c1", nodeId: "n1", layout: "1 replicas on n1" };
  for (let boots = 0; boots < 3; boots++) {
    const storage = await NodeStorage.open(settings, owner);
    const engine = storage.engine({
      completed: () => {},
      failed: (problem) => assert.fail(problem),
    });
    await new Promise<void>((closed) => engine.close(closed));
    await storage.close(true);
    assert.equal((await inspected(dir, 0)).identity["isOriginalDirectory"], true);
  }
  assert.doesNotMatch((await gramme(["inspect", dir])).stdout, /this directory is a copy/);
  const copy = join(root, String(made++));
  fs.cpSync(dir, copy, { recursive: true });
  assert.equal((await inspected(copy, 0)).identity["isOriginalDirectory"], false);
  assert.match((await gramme(["inspect", copy])).stdout, /this directory is a copy/);
});

test("inspect: reports rows that are older than the identity file", async () => {
  const dir = await stored(3, { store: OPTIONS.newStoreId, writes: 4 });
  const { code, stdout } = await gramme(["inspect", dir]);
  assert.equal(code, 0);
  assert.match(stdout, /the rows are older than the identity.*the next start uses a new actor/);
  const same = await stored(3, { store: OPTIONS.newStoreId, writes: 3 });
  assert.match((await gramme(["inspect", same])).stdout, / clean shutdown/);
});

test("inspect: reports every field for an intact store", async () => {
  const dir = await stored();
  const report = await inspected(dir, 0, "--check", "--keys", "--limit", "3");
  assert.deepEqual(Object.keys(report), [
    "directory",
    "engine",
    "verdict",
    "identity",
    "log",
    "keys",
  ]);
  assert.equal(report.verdict, "good");
  assert.equal(report.engine, "log");
  assert.deepEqual(report.identity, {
    state: "found",
    clusterId: "c1",
    nodeId: "n1",
    actor: "12345678fffffffe",
    generation: 7,
    leaseEnd: 30_001,
    bootFloor: 10_001,
    isClean: true,
    isVerified: true,
    isOriginalDirectory: true,
    hasMatchingRows: null,
  });
  const { segments, totals, findings, loss, check } = report.log;
  assert.ok(segments.length >= 3);
  assert.deepEqual(Object.keys(segments[0]!), [
    "number",
    "state",
    "bytes",
    "liveBytes",
    "records",
    "keys",
    "damagedKeys",
    "first",
    "isIndexed",
  ]);
  assert.equal(totals["keys"], 100);
  assert.equal(totals["keyAndRowBytes"], 100 * (RECORD_BYTES - 28));
  assert.deepEqual(findings, { tornBytes: 0, damagedRows: 0, lostRegions: 0 });
  assert.equal(loss, null);
  assert.equal(check!["records"], 100);
  assert.equal(check!["damagedRows"], 0);
  const unread = await inspected(dir, 0);
  assert.equal(unread.log.check, null);
  assert.equal(unread.keys, null);
  const records = unread.log.segments.map((segment) => segment["records"]);
  assert.deepEqual(
    records,
    segments.map((segment) => segment["records"]),
  );
  assert.deepEqual(report.keys, [
    ...["key 000", "key 004", "key 008"].map((key) => ({
      bucket: "b",
      key,
      encoding: "utf8",
      partition: 0,
      rowBytes: 100,
      segment: 1,
      state: "good",
    })),
  ]);
});

test("inspect: reports corruption in the text output and the exit code", async () => {
  const dir = await stored();
  const whole = await gramme(["inspect", dir]);
  assert.equal(whole.code, 0);
  assert.match(whole.stdout, /node n1 of cluster c1/);
  assert.match(whole.stdout, / clean shutdown/);
  assert.match(whole.stdout, /SEGMENT +STATE +BYTES/);
  assert.match(whole.stdout, /100 keys/);
  assert.match(whole.stdout, /no problems that affect startup/);
  corrupt(segmentPath(dir, 2), HEAD_BYTES + RECORD_BYTES - 1);
  const damaged = await gramme(["inspect", dir, "--keys"]);
  assert.equal(damaged.code, 6);
  assert.match(damaged.stdout, /damaged: the rows of 1 key cannot be read/);
  assert.match(damaged.stdout, /b\/"key \d+" +- +2 +damaged/);
});

test("inspect: reports a torn tail without treating it as corruption or removing it", async () => {
  const dir = await stored(10);
  // A clean shutdown records the durable length, so these extra bytes count as an unfinished write.
  fs.appendFileSync(segmentPath(dir, 1), new Uint8Array(50).fill(1));
  const report = await inspected(dir, 0, "--check");
  assert.equal(report.log.findings["tornBytes"], 50);
  assert.match((await gramme(["inspect", dir])).stdout, /50 bytes of an incomplete write/);
});

test("inspect: --check finds corruption that a segment index hides", async () => {
  const dir = await stored();
  const disk = new FileDisk(join(dir, "log"));
  const log = await new Promise<RecoveredSegments>((done) => {
    recoverSegments(disk, OPTIONS, (each) => done(each as RecoveredSegments));
  });
  const engine = new LogEngine(disk, OPTIONS, log, { completed: () => {}, failed: assert.fail });
  while (engine.work(1 << 20)) await new Promise((next) => setImmediate(next));
  await new Promise<void>((done) => engine.close(done));
  await new Promise((done) => disk.close(done));
  corrupt(segmentPath(dir, 1), HEAD_BYTES + 3);
  corrupt(segmentPath(dir, 1), HEAD_BYTES + 3 * RECORD_BYTES - 1);
  const unread = await inspected(dir, 0);
  assert.equal(unread.log.segments[0]!["isIndexed"], true);
  const report = await inspected(dir, 6, "--check");
  assert.equal(report.log.check!["damagedRows"], 2);
  assert.equal(report.log.check!["corruptRegions"], 1);
  assert.equal(report.log.totals["damagedKeys"], 2);
});

test("inspect: --accept-losses requires --yes and leaves a healthy store", async () => {
  const dir = await stored();
  corrupt(segmentPath(dir, 2), HEAD_BYTES + 3);
  assert.equal((await inspected(dir, 6)).log.loss!.segment, 2);
  const before = state(dir);
  const asked = await gramme(["inspect", dir, "--accept-losses"]);
  assert.equal(asked.code, 2);
  assert.match(asked.stdout, /makes the remaining records authoritative/);
  assert.match(asked.stderr, /add --yes/);
  assert.deepEqual(state(dir), before);
  const accepted = await gramme(["inspect", dir, "--accept-losses", "--yes", "--json"]);
  assert.equal(accepted.code, 0, accepted.stderr);
  assert.match(accepted.stderr, /accepted the loss of records before byte \d+ of segment 2/);
  const report = JSON.parse(accepted.stdout) as Report;
  assert.equal(report.log.loss, null);
  assert.equal(report.log.totals["keys"], 99);
  assert.equal(report.identity["isClean"], false, "the next start must raise its boot floor");
  assert.equal((await inspected(dir, 0, "--check")).verdict, "good");
  const again = await gramme(["inspect", dir, "--accept-losses", "--yes"]);
  assert.match(again.stderr, /nothing to accept/);
});

test("inspect: rejects a missing, empty or locked directory without creating files", async () => {
  const nowhere = join(root, "nowhere");
  const missing = await gramme(["inspect", nowhere]);
  assert.equal(missing.code, 5);
  assert.match(missing.stderr, /nowhere: it does not exist/);
  assert.equal(fs.existsSync(nowhere), false);
  fs.mkdirSync(nowhere);
  assert.match((await gramme(["inspect", nowhere])).stderr, /it contains no node data/);
  assert.deepEqual(fs.readdirSync(nowhere), []);

  const dir = await stored(3);
  const holder = await openDataDirectory(dir);
  const held = await gramme(["inspect", dir]);
  assert.equal(held.code, 5);
  assert.match(
    held.stderr,
    new RegExp(`in use by process ${process.pid}, .*; stop that node first`),
  );
  await new Promise((done) => holder.close(done));
  assert.equal((await gramme(["inspect", dir])).code, 0);
  assert.equal((await gramme(["inspect"])).code, 2);
});

test("inspect: reports a corrupt identity, a copied directory and another engine's data", async () => {
  const dir = await stored(3);
  const copy = join(root, "copy");
  fs.cpSync(dir, copy, { recursive: true });
  assert.equal((await inspected(copy, 0)).identity["isOriginalDirectory"], false);
  for (const file of ["identity-0", "identity-1"]) corrupt(join(dir, file), 20);
  assert.equal((await inspected(dir, 6)).identity["state"], "damaged");
  fs.renameSync(join(copy, "log"), join(copy, "rocksdb"));
  const other = await inspected(copy, 0);
  assert.equal(other.engine, "rocksdb");
  assert.equal(other.log, null);
  assert.equal((await gramme(["inspect", copy, "--check"])).code, 2);
});
