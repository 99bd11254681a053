/** Tests the objects of an archive: their bytes, their integrity checks and their encryption. */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import * as v from "valibot";
import { keyOf } from "../../core/model/keys/key.ts";
import { DirectoryStore } from "../storage/directory-store.ts";
import { Archive } from "./archive.ts";
import {
  type ArchivedRow,
  type DecodedObject,
  decodeObject as decode,
  encodeObject,
  type ObjectContent,
} from "./object-codec.ts";

const KEY = new Uint8Array(32).fill(7);
const SOURCE = { clusterId: "shop" };
const ROWS = [{ key: keyOf("b", "\xff\x00"), record: Buffer.from("secret ".repeat(100)), time: 9 }];
const CONTENT = { header: { n: 1 }, rows: ROWS };
const HEADER = v.object({ n: v.number() });
/** Objects that earlier builds wrote under the label "golden". zlib's output may change. */
const GOLDEN = [
  [
    undefined,
    "H4sIAAAAAAAEA2OvVspTsjKs5WRJ0v/PsIe1ODW5KLVEYZQaDYIhlwoAyW2ltMwCAABbytbOiBId/QO+pjmFa9DSU9GsNuJwwnLJnDSH11b1Pw==",
  ],
  [
    KEY,
    "RLDqCOjatHgU2Zbha+fWtXyXuW/Mu5W4YJu40lC6xbwmrd13t+3FOHfFkoUDSxEUZsaUwj4SPp+GGkF5TNCPZzBu14oj1dmhZU2CPp4FPoYppkGQAb35/kEFDL1zPivsDwo=",
  ],
] as const;

const root = fs.mkdtempSync(join(tmpdir(), "gramme-archive-"));
after(() => fs.rmSync(root, { recursive: true, force: true }));

let made = 0;

function newStore(): DirectoryStore {
  return new DirectoryStore(join(root, String(made++), "backup"));
}

async function contentOf({ header, batches }: DecodedObject): Promise<ObjectContent> {
  const rows: ArchivedRow[] = [];
  for await (const batch of batches) rows.push(...batch);
  return { header, rows };
}

/** Returns undefined for a damaged object. */
function decodeObject(label: string, bytes: Uint8Array, key?: Uint8Array): Promise<unknown> {
  return decode(label, bytes, key, (problem) => new Error(problem)).then(contentOf, () => {});
}

test("archive: rows of any size pass the borders between batches", async () => {
  const rows = Array.from({ length: 3_000 }, (_, at) => {
    const record = Buffer.alloc(at % 1_000 === 0 ? 600_000 : at % 700, at);
    return { key: keyOf("b", "k".repeat(1 + (at % 500))), record };
  });
  const content = { header: "h".repeat(300_000), rows };
  assert.deepEqual(await decodeObject("a", await encodeObject("a", content, undefined)), content);
});

test("archive: golden objects decode to their content", async () => {
  for (const [key, text] of GOLDEN) {
    assert.deepEqual(await decodeObject("golden", Buffer.from(text, "base64"), key), CONTENT);
  }
});

test("archive: an object is compressed, and any change to it is detected", async () => {
  for (const key of [undefined, KEY]) {
    const good = Buffer.from(await encodeObject("a", CONTENT, key));
    assert.ok(good.length < 150, `${good.length} bytes`);
    assert.deepEqual(await decodeObject("a", good, key), CONTENT);
    assert.equal(await decodeObject("b", good, key), undefined);
    assert.equal(await decodeObject("a", good, new Uint8Array(32)), undefined);
    assert.equal(await decodeObject("a", Buffer.concat([good, Buffer.of(0)]), key), undefined);
    for (let at = 0; at < good.length; at++) {
      assert.equal(await decodeObject("a", good.with(at, good[at]! ^ 1), key), undefined);
      assert.equal(await decodeObject("a", good.subarray(0, at), key), undefined);
    }
  }
});

test("archive: an object is invalid under another name, source or archive", async () => {
  const [store, other] = [newStore(), newStore()];
  const archive = await Archive.openOrCreate(store, SOURCE, KEY);
  const second = await Archive.openOrCreate(other, SOURCE, KEY);
  await archive.write("a", CONTENT);
  assert.deepEqual(await contentOf(await archive.read("a", HEADER)), CONTENT);
  await assert.rejects(archive.read("a", v.object({ n: v.string() })), /has an invalid field n/);
  await assert.rejects(archive.read("b", HEADER), /b is missing/);
  const bytes = (await store.get("a"))!;
  await Promise.all([store.create("b", bytes), other.create("a", bytes)]);
  await assert.rejects(archive.read("b", HEADER), /b fails its integrity check/);
  await assert.rejects(second.read("a", HEADER), /a fails its integrity check/);
  const path = join(store.location, "archive.json");
  fs.writeFileSync(path, fs.readFileSync(path, "utf8").replace("shop", "shoe"));
  await assert.rejects((await Archive.open(store, KEY)).read("a", HEADER), { problem: "damaged" });
});

test("archive: a missing, wrong or needless key is not reported as damage", async () => {
  const [plain, encrypted] = [newStore(), newStore()];
  await Archive.openOrCreate(plain, SOURCE);
  await Archive.openOrCreate(encrypted, SOURCE, KEY);
  for (const [store, key, message] of [
    [plain, KEY, /is not encrypted$/],
    [encrypted, undefined, /is encrypted$/],
    [encrypted, new Uint8Array(32), /is encrypted with another key$/],
  ] as const) {
    await assert.rejects(Archive.open(store, key), { problem: "usage", message });
  }
});

test("archive: a newer version is unusable, and a malformed description is damage", async () => {
  for (const [text, problem] of [
    ['{"version":2}', "storage"],
    ['{"version":1}', "damaged"],
    ['{"version":1,"id":"1","clusterId":"\\u001b"}', "damaged"],
    ["{", "damaged"],
  ]) {
    const store = newStore();
    await store.create("archive.json", Buffer.from(text!));
    await assert.rejects(Archive.open(store), { problem });
  }
});

test("archive: the location must be empty or hold a backup of the same source", async () => {
  const [store, used] = [newStore(), newStore()];
  await assert.rejects(Archive.open(store), /not a backup/);
  await Archive.openOrCreate(store, SOURCE);
  await Archive.openOrCreate(store, SOURCE);
  const bucket = Archive.openOrCreate(store, { ...SOURCE, bucket: "b" });
  await assert.rejects(bucket, /of cluster shop, not of bucket b of cluster shop/);
  await used.create("notes", Buffer.of(1));
  await assert.rejects(Archive.openOrCreate(used, SOURCE), /the location is not empty/);
  const parents = [join(used.location, "notes"), ...(fs.existsSync("/proc") ? ["/proc"] : [])];
  for (const parent of parents) {
    const unusable = new DirectoryStore(join(parent, "x", "y"));
    await assert.rejects(Archive.openOrCreate(unusable, SOURCE), { problem: "storage" });
  }
});

test("archive: only one of two concurrent writers stores an object", async () => {
  const store = newStore();
  const archive = await Archive.openOrCreate(store, SOURCE);
  const writes = [1, 2].map((n) => archive.write("a", { header: { n }, rows: [] }));
  const ends = await Promise.allSettled(writes);
  const { header } = await archive.read("a", HEADER);
  assert.equal(ends[header.n - 1]!.status, "fulfilled");
  await assert.rejects(writes[2 - header.n]!, /another process has written a/);
  assert.deepEqual(fs.readdirSync(store.location).sort(), ["a", "archive.json"]);
});

test("archive: a location takes only the embedded store of its first backup", async () => {
  const store = newStore();
  const open = (storageId?: string): Promise<Archive> =>
    Archive.openOrCreate(store, { ...SOURCE, storageId }, undefined);
  await open("first");
  await assert.rejects(open("second"), /holds a backup of another data directory/);
  await open("first");
  // A store that has grown into a cluster has no storage ID.
  await open(undefined);
});
