import assert from "node:assert/strict";
import { test } from "node:test";
import { UNREADABLE } from "../../../core/storage/disk.ts";
import { ManualDisk, pattern } from "./manual-disk.fixture.ts";

/** Returns the sectors in which two files differ. */
function changed(left: Uint8Array, right: Uint8Array): number[] {
  const sectors = new Set<number>();
  for (let at = 0; at < Math.max(left.length, right.length); at++) {
    if (left[at] !== right[at]) sectors.add(Math.floor(at / 512));
  }
  return [...sectors];
}

test("disk damage: rot flips durable bits in the requested sector", () => {
  const manual = new ManualDisk();
  const bytes = pattern(1300);
  manual.put("log", bytes);
  assert.deepEqual(manual.disk.damage.rot("log", 2), { file: "log", sector: 2 });
  assert.deepEqual(changed(manual.bytes("log"), bytes), [2]);
  manual.disk.crash();
  assert.deepEqual(changed(manual.bytes("log"), bytes), [2]);
  assert.equal(manual.count("sector-rotted"), 1);
});

test("disk damage: random rot only affects files with durable bytes", () => {
  for (let seed = 0; seed < 50; seed++) {
    const manual = new ManualDisk(seed);
    manual.put("a", pattern(1000));
    manual.put("b", pattern(600));
    manual.append("c", pattern(2000));
    manual.append("b", pattern(900));
    manual.settle();
    const place = manual.disk.damage.rot()!;
    assert.ok(place.file === "a" || place.file === "b");
    const before = new Uint8Array(place.file === "a" ? 1000 : 1500);
    before.set(pattern(place.file === "a" ? 1000 : 600));
    if (place.file === "b") before.set(pattern(900), 600);
    assert.deepEqual(changed(manual.bytes(place.file), before), [place.sector]);
    assert.deepEqual(manual.bytes("c"), pattern(2000));
  }
});

test("disk damage: does nothing without durable bytes or for a missing sector", () => {
  const manual = new ManualDisk();
  manual.append("log", "abc");
  manual.settle();
  const { damage } = manual.disk;
  assert.equal(damage.rot(), undefined);
  assert.equal(damage.breakSector(), undefined);
  assert.equal(damage.truncate(), undefined);
  assert.equal(damage.lose(), undefined);
  manual.sync("log");
  manual.settle();
  assert.equal(damage.rot("log", 1), undefined);
  assert.equal(damage.rot("other"), undefined);
  assert.equal(manual.faults.size, 0);
});

test("disk damage: a broken sector is unreadable until it is removed and rewritten", () => {
  const manual = new ManualDisk();
  manual.put("log", pattern(2048));
  manual.disk.damage.breakSector("log", 2);
  assert.deepEqual(manual.disk.read("log", 0, 1024), pattern(1024));
  assert.equal(manual.disk.read("log", 1023, 2), UNREADABLE);
  assert.equal(manual.disk.read("log", 1500, 10), UNREADABLE);
  assert.deepEqual(manual.disk.read("log", 1536, 512), pattern(2048).subarray(1536));
  manual.disk.crash();
  assert.equal(manual.disk.read("log", 0, 2048), UNREADABLE);
  manual.remove("log", 1100);
  manual.append("log", pattern(10));
  manual.settle();
  assert.equal(manual.disk.read("log", 1024, 100), UNREADABLE);
  manual.remove("log", 1024);
  manual.append("log", pattern(100));
  manual.settle();
  assert.deepEqual(manual.disk.read("log", 1024, 100), pattern(100));
  assert.equal(manual.count("sector-broken"), 1);
  assert.equal(manual.count("read-failed"), 4);
});

test("disk damage: a sector that breaks during a read stays broken", () => {
  const manual = new ManualDisk();
  manual.put("log", pattern(2048));
  manual.disk.faults.arm("sector-broken");
  assert.deepEqual(manual.disk.read("log", 2048, 10), new Uint8Array(0));
  assert.equal(manual.disk.read("log", 600, 10), UNREADABLE);
  assert.equal(manual.disk.read("log", 600, 10), UNREADABLE);
  assert.deepEqual(manual.disk.read("log", 0, 512), pattern(512));
});

test("disk damage: a truncated file stays truncated after a crash", () => {
  for (let seed = 0; seed < 20; seed++) {
    const manual = new ManualDisk(seed);
    manual.put("log", "abcdef");
    manual.append("log", "ghi");
    manual.settle();
    assert.equal(manual.disk.damage.truncate("log", 4), "log");
    assert.equal(manual.text("log"), "abcd");
    manual.disk.crash();
    assert.equal(manual.text("log"), "abcd");
    manual.disk.damage.truncate();
    assert.ok(manual.text("log").length < 4);
    assert.equal(manual.count("file-truncated"), 2);
  }
});

test("disk damage: a lost file stays lost after a crash", () => {
  for (let seed = 0; seed < 20; seed++) {
    const manual = new ManualDisk(seed);
    manual.put("log", "old");
    manual.remove("log");
    manual.put("log", "abc");
    assert.equal(manual.disk.damage.lose(), "log");
    manual.disk.crash();
    assert.deepEqual(manual.names(), []);
    assert.equal(manual.count("file-lost"), 1);
  }
});

test("disk damage: a misdirected write overwrites another sector instead of its target", () => {
  const cached = new Set<string>();
  for (let seed = 0; seed < 100; seed++) {
    const manual = new ManualDisk(seed);
    const other = pattern(1024, 1);
    const bytes = pattern(2048, 2);
    manual.put("other", other);
    manual.put("log", bytes.subarray(0, 700));
    manual.append("log", bytes.subarray(700));
    manual.disk.faults.arm("write-misdirected");
    manual.sync("log");
    manual.settle();
    assert.deepEqual(manual.answers, ["append log: done", "sync log: done"]);
    manual.disk.crash();
    const left = manual.bytes("log");
    const victims = changed(manual.bytes("other"), other);
    const own = changed(left, bytes);
    assert.equal(left.length, 2048);
    const target = victims.length === 1 ? "other" : "same";
    assert.equal(own.length, target === "other" ? 1 : 2);
    const moved = own.find((sector) => {
      const stayed = left.subarray(Math.max(700, sector * 512), (sector + 1) * 512);
      return sector > 0 && stayed.every((byte) => byte === 0);
    });
    assert.ok(moved !== undefined, "the target sector keeps its previous contents");
    const victim = target === "other" ? victims[0]! : own.find((sector) => sector !== moved)!;
    const found = manual.bytes(target === "other" ? "other" : "log");
    const written = bytes.subarray(moved * 512, (moved + 1) * 512);
    assert.deepEqual(found.subarray(victim * 512, (victim + 1) * 512), written);
    assert.deepEqual(
      left.subarray(512, 700),
      victim === 1 && target === "same" ? written.subarray(0, 188) : bytes.subarray(512, 700),
    );
    cached.add(target);
    assert.equal(manual.count("write-misdirected"), 1);
  }
  assert.equal(cached.size, 2);
});

test("disk damage: a misdirected write stays armed until another sector exists", () => {
  const manual = new ManualDisk();
  manual.disk.faults.arm("write-misdirected");
  manual.put("log", "abc");
  manual.sync("log");
  manual.settle();
  assert.equal(manual.text("log"), "abc");
  assert.equal(manual.count("write-misdirected"), 0);
  manual.put("next", "defg");
  assert.equal(manual.count("write-misdirected"), 1);
  assert.equal(manual.text("log"), "def");
  assert.equal(manual.text("next"), "\0\0\0\0");
});
