import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32c } from "../../base/hashes/crc32c.ts";
import type { AppendResult } from "../../storage/disk.ts";
import { encodeIdentity } from "./identity-codec.ts";
import { LONE_COPY_EPOCH_SKIP, IDENTITY_FILES, IdentityFile } from "./identity-file.ts";
import type { NodeIdentity } from "./identity.ts";
import { ScriptedDisk } from "./scripted-disk.fixture.ts";

function identity(leaseEnd: number): NodeIdentity {
  return {
    clusterId: "c1",
    nodeId: "n1",
    actor: { high: 1, low: 2 },
    generation: 5,
    leaseEnd,
    bootFloor: 0,
    isClean: false,
    isVerified: true,
    hasLaterGcEpoch: false,
    dirFingerprint: "7/1",
    rows: undefined,
    layout: "",
  };
}

function write(disk: ScriptedDisk, file: IdentityFile, leaseEnd: number): AppendResult | undefined {
  let results: AppendResult | undefined;
  file.write(identity(leaseEnd), (result) => (results = result));
  assert.equal(results, undefined, "the callback must be asynchronous");
  disk.run();
  return results;
}

/** Returns `leaseEnd` as written, without the skip that is added for a lone copy. */
function leaseEndOn(disk: ScriptedDisk): number | string {
  const { stored } = new IdentityFile(disk);
  return stored.kind === "found" ? stored.identity.leaseEnd % LONE_COPY_EPOCH_SKIP : stored.kind;
}

test("an empty disk has no identity, and a write stores it in both files", () => {
  const disk = new ScriptedDisk();
  const file = new IdentityFile(disk);
  assert.deepEqual(file.stored, { kind: "nothing" });
  assert.equal(write(disk, file, 10), "done");
  assert.deepEqual(
    disk.calls,
    ["identity-1", "identity-0"].flatMap((name) => [
      `remove ${name}`,
      `append ${name}`,
      `sync ${name}`,
    ]),
  );
  assert.deepEqual(new IdentityFile(disk).stored, { kind: "found", identity: identity(10) });
});

test("a crash at any step leaves either the old or the new state", () => {
  for (let steps = 0; steps < 7; steps++) {
    const disk = new ScriptedDisk();
    write(disk, new IdentityFile(disk), 10);
    let isDone = false;
    new IdentityFile(disk).write(identity(20), () => (isDone = true));
    for (let i = 0; i < steps; i++) disk.step();
    const after = disk.crash();
    const found = leaseEndOn(after);
    assert.ok(found === 20 || (found === 10 && !isDone), `${found} after ${steps} steps`);
    assert.equal(isDone, steps >= 6);
    // The remaining state accepts another write, which survives the next crash.
    assert.equal(write(after, new IdentityFile(after), 30), "done");
    assert.equal(leaseEndOn(after.crash()), 30);
  }
});

test("a completed write survives the loss of either copy", () => {
  const losses: ((disk: ScriptedDisk, name: string) => void)[] = [
    (disk, name) => disk.files.delete(name),
    (disk, name) => disk.files.set(name, new Uint8Array()),
    (disk, name) =>
      disk.files.set(
        name,
        disk.files.get(name)!.map((byte) => byte ^ 1),
      ),
    (disk, name) => disk.files.set(name, disk.files.get(name)!.subarray(0, 20)),
    (disk, name) => disk.unreadable.add(name),
  ];
  for (const lose of losses) {
    for (const name of IDENTITY_FILES) {
      const disk = new ScriptedDisk();
      for (const leaseEnd of [10, 20, 30]) write(disk, new IdentityFile(disk), leaseEnd);
      lose(disk, name);
      assert.equal(leaseEndOn(disk), 30);
      const file = new IdentityFile(disk);
      disk.unreadable.clear();
      write(disk, file, 40);
      assert.equal(leaseEndOn(disk), 40);
    }
  }
});

test("an old copy next to a corrupted one skips epochs so that none is reused", () => {
  const disk = new ScriptedDisk();
  write(disk, new IdentityFile(disk), 100_000);
  const earlier = disk.files.get("identity-0")!;
  write(disk, new IdentityFile(disk), 900_000);
  disk.files.set("identity-0", earlier).set("identity-1", new Uint8Array(earlier.length));
  const withSkippedEpochs = { kind: "found", identity: identity(100_000 + LONE_COPY_EPOCH_SKIP) };
  assert.deepEqual(new IdentityFile(disk).stored, withSkippedEpochs);
  disk.files.delete("identity-1");
  assert.deepEqual(
    new IdentityFile(disk).stored,
    withSkippedEpochs,
    "a boot crashed after removing the corrupted copy",
  );
});

test("a crash while one copy is corrupted never restores an older state", () => {
  for (let steps = 0; steps < 7; steps++) {
    const disk = new ScriptedDisk();
    for (const leaseEnd of [10, 20]) write(disk, new IdentityFile(disk), leaseEnd);
    const current = disk.files.get("identity-0")!;
    disk.files.set("identity-0", Uint8Array.of(9));
    disk.durable.set("identity-0", Uint8Array.of(9));
    assert.ok(current.length > 1);
    new IdentityFile(disk).write(identity(30), () => {});
    for (let i = 0; i < steps; i++) disk.step();
    const found = leaseEndOn(disk.crash());
    assert.ok(found === 20 || found === 30, `${found} after ${steps} steps`);
  }
});

test("unreadable files load as damaged and can be overwritten", () => {
  for (const name of IDENTITY_FILES) {
    for (const bytes of [new Uint8Array(), Uint8Array.of(1, 2, 3), new Uint8Array(5000)]) {
      const disk = new ScriptedDisk();
      disk.files.set(name, bytes);
      const file = new IdentityFile(disk);
      assert.deepEqual(file.stored, { kind: "damaged" });
      assert.equal(write(disk, file, 10), "done");
      assert.equal(leaseEndOn(disk), 10);
    }
  }
  const misplaced = new ScriptedDisk();
  misplaced.files.set("identity-0", encodeIdentity({ copy: 1, identity: identity(10) }));
  assert.equal(leaseEndOn(misplaced), "damaged");
});

test("a full disk keeps the stored identity, and a later write can succeed", () => {
  for (const written of [0, 1]) {
    const disk = new ScriptedDisk();
    const file = new IdentityFile(disk);
    write(disk, file, 10);
    let results: AppendResult | undefined;
    file.write(identity(20), (result) => (results = result));
    if (written === 1) for (let i = 0; i < 3; i++) disk.step();
    disk.faults.set("append", "full");
    disk.run();
    assert.equal(results, "full");
    assert.equal(leaseEndOn(disk.crash()), written === 0 ? 10 : 20);
    assert.equal(write(disk, file, 30), "done");
    assert.equal(leaseEndOn(disk.crash()), 30);
  }
});

test("a disk error reaches all waiting callers and blocks further writes", () => {
  for (const call of ["remove", "append", "sync"] as const) {
    const disk = new ScriptedDisk();
    const file = new IdentityFile(disk);
    disk.faults.set(call, { problem: "broken" });
    const results: AppendResult[] = [];
    for (const leaseEnd of [10, 20, 30]) {
      file.write(identity(leaseEnd), (result) => results.push(result));
    }
    // The first write started before the others were queued, so a remove fault hits it at once.
    disk.run();
    assert.deepEqual(results, [
      { problem: "broken" },
      { problem: "broken" },
      { problem: "broken" },
    ]);
    const calls = disk.calls.length;
    assert.throws(() => file.write(identity(40), () => {}), /disk that failed/);
    assert.equal(disk.calls.length, calls);
  }
});

test("writes queued during a write are coalesced into the last one", () => {
  const disk = new ScriptedDisk();
  const file = new IdentityFile(disk);
  const results: string[] = [];
  for (const leaseEnd of [10, 20, 30]) {
    file.write(identity(leaseEnd), (result) => results.push(`${leaseEnd} ${result as string}`));
  }
  file.write(identity(40), () => file.write(identity(50), () => results.push("50 done")));
  disk.run();
  assert.deepEqual(results, ["10 done", "20 done", "30 done", "50 done"]);
  assert.equal(disk.calls.filter((call) => call.startsWith("sync")).length, 6);
  assert.equal(leaseEndOn(disk), 50);
});

test("a copy of a later version is reported and never overwritten", () => {
  const disk = new ScriptedDisk();
  write(disk, new IdentityFile(disk), 10);
  const bytes = encodeIdentity({ copy: 4, identity: identity(10) });
  disk.files.set("identity-0", laterVersion(bytes));
  const file = new IdentityFile(disk);
  assert.deepEqual(file.stored, { kind: "newer", version: 4 });
  assert.throws(() => file.write(identity(20), () => {}), /later version/);
});

function laterVersion(bytes: Uint8Array): Uint8Array {
  const end = bytes.length - 4;
  const later = bytes.slice();
  later[4] = 4;
  new DataView(later.buffer).setUint32(end, crc32c(later, 0, end, 0));
  return later;
}
