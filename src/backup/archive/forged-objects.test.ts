/** Anyone who can write to a location can forge a plain object. `verify` must report it. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { gzipSync } from "node:zlib";
import * as v from "valibot";
import { ByteWriter } from "../../core/base/bytes.ts";
import { decodeRecord, encodeRecord } from "../../core/model/causality/record-codec.ts";
import { EMPTY_RECORD } from "../../core/model/causality/record.ts";
import { temporaryDirectory } from "../../server/disk/temporary-directory.fixture.ts";
import { BackupError } from "../storage/backup-error.ts";
import { DirectoryStore } from "../storage/directory-store.ts";
import { Archive } from "./archive.ts";
import { manifestName, packName, segmentName } from "./chains.ts";
import { verifyBackup } from "./verify-backup.ts";

const BASE = { chain: 1, segment: 1 };
const [MANIFEST, PACK, SEGMENT] = [manifestName(BASE), packName(BASE, 1), segmentName(1, 1)];
const PROGRESS = { startedAt: "", partitions: [], damagedRows: [] };
const CLUSTER = { epoch: 1, strategy: "", replicas: 1, partitions: 1, nodes: [] };
const SOURCE = { program: "", finishedAt: "", cluster: CLUSTER, buckets: [], owners: "all" };
const COUNTS = { ...PROGRESS, ...SOURCE, packs: 1, lastSegment: 1, incompleteBuckets: [] };
const MIB = 1024 * 1024;
/** A body may have several gzip members. This one has 1 KiB, and expands to 1 MiB. */
const ZEROS = gzipSync(new Uint8Array(MIB));

/** A set with the member "a", whose dot has the unknown kind 9. */
const PART = Buffer.from("0113" + "010000000100000002030100" + "01000109026d61" + "00", "hex");

function compressed(write: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter();
  write(writer);
  return gzipSync(writer.view());
}

function header(value: object | string): Uint8Array {
  const text = typeof value === "string" ? value : JSON.stringify(value);
  return compressed((writer) => writer.blob(Buffer.from(text)));
}

/** Returns the start of a row, up to its record. */
function rowHead(key: string, recordBytes: number): Uint8Array {
  return compressed((writer) => {
    writer.varint(0);
    writer.binary(key);
    writer.varint(recordBytes);
  });
}

function repeated(member: Uint8Array, count: number): readonly Uint8Array[] {
  return Array.from({ length: count }, () => member);
}

/** Returns a valid backup without keys, and a function that replaces one of its objects. */
async function createBackup(t: TestContext) {
  const dir = temporaryDirectory(t);
  const archive = await Archive.openOrCreate(new DirectoryStore(dir), { clusterId: "shop" });
  const description = readFileSync(join(dir, "archive.json"), "utf8");
  const forge = (name: string, ...members: readonly Uint8Array[]): void => {
    const body = Buffer.concat(members);
    const hash = createHash("sha256").update(`${description}${name}\n`).update(body).digest();
    writeFileSync(join(dir, name), Buffer.concat([body, hash]));
  };
  forge(MANIFEST, header(COUNTS));
  forge(PACK, header(PROGRESS));
  const lists = { buckets: [], weakQuorums: [], holes: [], unread: [] };
  forge(SEGMENT, header({ time: 1, aheadUs: 0, cursor: "", ...lists }));
  const verify = async (): Promise<string> => {
    try {
      const result = await verifyBackup(archive);
      return "damage" in result ? result.damage[0]!.problem : "intact";
    } catch (error) {
      assert.ok(error instanceof BackupError && error.problem === "damaged", error as Error);
      return error.message;
    }
  };
  assert.equal(await verify(), "intact");
  return { dir, archive, forge, verify };
}

/** Returns a valid record whose context has over two million gaps. */
function gaps(): readonly Uint8Array[] {
  const count = 2 ** 21 + 1;
  const identity = new ByteWriter();
  identity.raw(Uint8Array.of(1, 0, 0, 0, 1, 0, 0, 0, 2, 1, 1));
  identity.varint(count);
  identity.raw(Buffer.alloc(2 * count, Uint8Array.of(2, 0)));
  identity.varint(0);
  const record = new ByteWriter();
  record.u8(1);
  record.blob(identity.view());
  return [rowHead("b/a", record.length), gzipSync(record.view())];
}

test("forged objects: lengths, counts and nesting are reported as damage", async (t) => {
  const pack = header(PROGRESS);
  assert.equal(decodeRecord(PART)?.dots[0]!.kind, 9);
  const hugeLength = compressed((writer) => writer.varint(2_000 * MIB));
  for (const [name, members, problem] of [
    [PACK, [pack, ...repeated(ZEROS, 100)], /malformed row/],
    [PACK, [pack, rowHead("b/a", 2_000 * MIB), ...repeated(ZEROS, 2_000)], /malformed row/],
    [PACK, [pack, rowHead("b/a", 9)], /malformed row/],
    [PACK, [pack, rowHead("b#/", 0)], /malformed row/],
    [PACK, [pack, rowHead("b/a", 0).subarray(0, -1)], /malformed/],
    [PACK, [pack, rowHead("b/a", PART.length), gzipSync(PART)], /malformed record/],
    [PACK, [pack, ...gaps()], /malformed record/],
    [PACK, [hugeLength, ...repeated(ZEROS, 2_000)], /malformed header/],
    [PACK, [header("[".repeat(100_000) + "]".repeat(100_000))], /invalid/],
    [MANIFEST, [header({ ...COUNTS, packs: 2 ** 31 })], /needs 2147483649 objects/],
    [MANIFEST, [header({ ...COUNTS, lastSegment: 1e11 })], /needs \d+ objects/],
    [MANIFEST, [header({ ...COUNTS, lastSegment: 2 ** 53 - 1 })], /invalid field lastSegment/],
    [segmentName(1, 1e11), [], /needs \d+ objects/],
  ] as const) {
    const { forge, verify } = await createBackup(t);
    forge(name, ...members);
    assert.match(await verify(), problem);
  }
});

test("forged objects: a flood of valid rows is read in small batches", async (t) => {
  const { archive, forge } = await createBackup(t);
  const rows = compressed((writer) => {
    for (let count = 0; count < 100_000; count++) {
      writer.varint(0);
      writer.binary("b/a");
      writer.blob(encodeRecord(EMPTY_RECORD));
    }
  });
  forge(PACK, header(PROGRESS), ...repeated(rows, 2_000));
  const { batches } = await archive.read(PACK, v.unknown());
  for await (const { length } of batches) return assert.ok(length < 100_000, `${length} rows`);
});

test("forged objects: a huge file and a link to a device are not read", async (t) => {
  const { dir, forge, verify } = await createBackup(t);
  truncateSync(join(dir, PACK), 3_000 * MIB);
  assert.match(await verify(), /too large/);
  forge(PACK, header(PROGRESS));
  symlinkSync("/dev/zero", join(dir, segmentName(1, 2)));
  assert.match(await verify(), /not a file/);
});

test("forged objects: many large manifests are not in memory together", async (t) => {
  const { dir, forge } = await createBackup(t);
  const large = header({ ...COUNTS, packs: 0, program: "x".repeat(8 * MIB) });
  for (let segment = 2; segment <= 24; segment++) forge(manifestName({ chain: 1, segment }), large);
  const program = `
    const { Archive } = await import("${import.meta.resolve("./archive.js")}");
    const { findRestorePoint } = await import("${import.meta.resolve("./chains.js")}");
    const { DirectoryStore } = await import("${import.meta.resolve("../storage/directory-store.js")}");
    const archive = await Archive.open(new DirectoryStore(process.argv[1]));
    console.log(String((await findRestorePoint(archive)).base.segment));`;
  const args = ["--max-old-space-size=96", "--input-type=module", "--eval", program, dir];
  assert.equal(execFileSync(process.execPath, args, { encoding: "utf8" }), "24\n");
});

test("forged objects: the missing objects of all manifests count together", async (t) => {
  const { forge, verify } = await createBackup(t);
  const lacking = header({ ...COUNTS, packs: 6_000 });
  for (const segment of [2, 3]) forge(manifestName({ chain: 1, segment }), lacking);
  assert.match(await verify(), /needs 12002 objects/);
});
