import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { LAYOUT_NODES_MAX } from "../../../core/model/ring/layout.ts";
import type { AppendResult, Disk } from "../../../core/storage/disk.ts";
import { AddressFile } from "./address-file.ts";
import { FileDisk } from "../file-disk.ts";

/** Runs `work` in a temporary directory. */
async function inFolder(work: (folder: string) => Promise<void>): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), "gramme-addresses-"));
  try {
    await work(folder);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

async function opened<T>(folder: string, use: (file: AddressFile) => T): Promise<T> {
  const disk = new FileDisk(folder);
  const file = new AddressFile(disk);
  const result = use(file);
  await file.close();
  await new Promise<void>((resolve) => {
    disk.close(() => resolve());
  });
  return result;
}

function storeAddresses(pairs: Readonly<Record<string, string>>): (file: AddressFile) => void {
  return (file) => {
    for (const [member, address] of Object.entries(pairs)) file.storeAddress(member, address);
  };
}

const stored = (folder: string): Promise<readonly string[]> =>
  opened(folder, ({ addresses }) => addresses);

test("address file: stored addresses are available after a restart", async () => {
  await inFolder(async (folder) => {
    assert.deepEqual(await stored(folder), []);
    await opened(folder, storeAddresses({ n2: "db2:7400" }));
    await opened(folder, storeAddresses({ n3: "[::1]:7400" }));
    await opened(folder, storeAddresses({ n2: "db9:7400" }));
    assert.deepEqual(await stored(folder), ["[::1]:7400", "db9:7400"]);
    await opened(folder, storeAddresses({ n2: "db9:7400" }));
    const text = readFileSync(join(folder, "addresses-1"), "utf8");
    assert.match(text, /^gramme addresses 3\nn3 \[::1\]:7400\nn2 db9:7400\nsum [0-9a-f]{8}\n$/);
  });
});

test("address file: keeps the IP address of a name, and drops removed members", async () => {
  await inFolder(async (folder) => {
    await opened(folder, (file) => file.storeAddress("n2", "db2:7400", "10.0.0.2:7400"));
    await opened(folder, (file) => file.storeAddress("n3", "db3:7400", "10.0.0.3:7400"));
    await opened(folder, (file) => file.dropAddresses(["n3"]));
    assert.deepEqual(await stored(folder), ["db2:7400"]);
    assert.deepEqual(await opened(folder, ({ endpoints }) => endpoints), [
      { endpoint: "10.0.0.2:7400", advertised: "db2:7400" },
    ]);
  });
});

test("address file: falls back to the previous file if one is corrupt, and to no addresses if both are", async () => {
  await inFolder(async (folder) => {
    await opened(folder, storeAddresses({ n2: "db2:7400" }));
    await opened(folder, storeAddresses({ n3: "db3:7400" }));
    const file = join(folder, "addresses-0");
    const bytes = readFileSync(file);
    for (let at = 0; at < bytes.length; at++) {
      const corrupted = Buffer.from(bytes);
      corrupted[at]! ^= 4;
      writeFileSync(file, corrupted);
      assert.deepEqual(await stored(folder), ["db2:7400"], `byte ${at}`);
    }
    for (let length = 0; length < bytes.length; length++) {
      writeFileSync(file, bytes.subarray(0, length));
      assert.deepEqual(await stored(folder), ["db2:7400"], `${length} bytes`);
    }
    writeFileSync(join(folder, "addresses-1"), "");
    assert.deepEqual(await stored(folder), []);
    await opened(folder, storeAddresses({ n4: "db4:7400" }));
    assert.deepEqual(await stored(folder), ["db4:7400"]);
  });
});

test("address file: evicts the oldest address at the limit", async () => {
  await inFolder(async (folder) => {
    await opened(folder, (file) => {
      for (let n = 0; n <= LAYOUT_NODES_MAX; n++) file.storeAddress(`n${n}`, `db${n}:7400`);
      assert.equal(file.addresses.length, LAYOUT_NODES_MAX);
      assert.equal(file.addresses[0], "db1:7400");
    });
  });
});

test("address file: writes one file at a time and tolerates a full disk", async () => {
  const calls: string[] = [];
  const answers: ((result: AppendResult) => void)[] = [];
  const later = (what: string, result: (result: AppendResult) => void): void => {
    calls.push(what);
    answers.push(result);
  };
  const disk: Disk = {
    list: () => [],
    read: () => new Uint8Array(0),
    resize: () => assert.fail("the file is never resized"),
    append: (file, _pieces, result) => later(`append ${file}`, result),
    sync: (file, result) => later(`sync ${file}`, result as (result: AppendResult) => void),
    remove: (file, _from, result) =>
      later(`remove ${file}`, result as (result: AppendResult) => void),
  };
  const file = new AddressFile(disk);
  for (const n of [1, 2, 3]) file.storeAddress("n2", `db${n}:7400`);
  answers.shift()!("done");
  answers.shift()!("full");
  answers.shift()!("done");
  answers.shift()!("done");
  const closed = file.close();
  file.storeAddress("n2", "db4:7400");
  answers.shift()!("done");
  await closed;
  assert.deepEqual(calls, [
    "remove addresses-1",
    "append addresses-1",
    "remove addresses-0",
    "append addresses-0",
    "sync addresses-0",
  ]);
});
