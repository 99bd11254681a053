import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualDisk, pattern } from "./manual-disk.fixture.ts";

const SEEDS = Array.from({ length: 200 }, (_, seed) => seed);

test("disk crash: a kill keeps completed appends and a prefix of the pending ones", () => {
  const lengths = new Set<number>();
  for (const seed of SEEDS) {
    const manual = new ManualDisk(seed);
    manual.append("log", "abc");
    manual.settle();
    manual.append("log", "def");
    manual.append("log", "ghi");
    manual.disk.kill();
    manual.settle();
    assert.deepEqual(manual.answers, ["append log: done"]);
    const text = manual.text("log");
    assert.ok("abcdefghi".startsWith(text) && text.length >= 3, text);
    lengths.add(text.length);
  }
  assert.equal(lengths.size, 7);
});

test("disk crash: data left by a killed process is not durable until it is synced", () => {
  let lost = 0;
  for (const seed of SEEDS) {
    const manual = new ManualDisk(seed);
    manual.append("log", "abc");
    manual.settle();
    manual.disk.kill();
    assert.equal(manual.text("log"), "abc");
    if (seed % 2 === 0) manual.sync("log");
    manual.settle();
    manual.disk.crash();
    if (manual.text("log") === "abc") continue;
    assert.equal(seed % 2, 1);
    lost++;
  }
  assert.ok(lost > 20, `${lost} lost`);
});

test("disk crash: each unsynced sector is kept, lost or torn", () => {
  const bytes = pattern(5000);
  const outcomes = new Set<string>();
  for (const seed of SEEDS) {
    const manual = new ManualDisk(seed);
    manual.put("log", bytes.subarray(0, 700));
    manual.append("log", bytes.subarray(700));
    manual.settle();
    manual.disk.crash();
    const left = manual.bytes("log");
    assert.deepEqual(left.subarray(0, 700), bytes.subarray(0, 700));
    assert.ok(left.length <= 5000);
    if (left.length < 5000) outcomes.add("shorter");
    let isAnyLost = false;
    for (let from = 700; from < left.length; from = (Math.floor(from / 512) + 1) * 512) {
      const sector = left.subarray(from, (Math.floor(from / 512) + 1) * 512);
      const kept = sector.findIndex((byte, index) => byte !== bytes[from + index]);
      if (kept === -1 && isAnyLost) outcomes.add("overtook");
      if (kept === -1) continue;
      isAnyLost = true;
      outcomes.add(kept === 0 ? "lost" : "torn");
      assert.ok(
        sector.subarray(kept).every((byte) => byte === 0),
        "the rest is zeros",
      );
    }
    if (left.length === 5000 && !isAnyLost) outcomes.add("whole");
    if (left.length === 700) outcomes.add("nothing");
  }
  const all = ["lost", "nothing", "overtook", "shorter", "torn", "whole"];
  assert.deepEqual([...outcomes].toSorted(), all);
});

test("disk crash: a file that was never synced may disappear", () => {
  const outcomes = new Set<string>();
  for (const seed of SEEDS) {
    const manual = new ManualDisk(seed);
    manual.put("old", "x");
    manual.append("new", "abc");
    manual.settle();
    manual.disk.crash();
    assert.equal(manual.text("old"), "x");
    outcomes.add(manual.names().join());
    assert.equal(manual.count("directory-entry-lost"), manual.names().length === 1 ? 1 : 0);
  }
  assert.deepEqual([...outcomes].toSorted(), ["new,old", "old"]);
});

test("disk crash: an unlinked file may reappear until a later sync of any file", () => {
  const back = new Map<string, number>();
  for (const seed of SEEDS) {
    for (const synced of ["none", "before", "other", "same", "queued"]) {
      const manual = new ManualDisk(seed);
      manual.put("log", "abc");
      if (synced === "before") manual.sync("other");
      manual.remove("log");
      if (synced === "queued") manual.sync("log");
      manual.settle();
      if (synced === "other") manual.sync("unrelated");
      if (synced === "same") manual.sync("log");
      manual.settle();
      manual.disk.crash();
      assert.match(manual.text("log"), /^(abc)?$/);
      const times = manual.names().includes("log") ? 1 : 0;
      assert.equal(manual.count("removal-undone"), times);
      back.set(synced, (back.get(synced) ?? 0) + times);
    }
  }
  assert.equal(back.get("other"), 0);
  assert.equal(back.get("same"), 0);
  assert.equal(back.get("queued"), 0);
  assert.ok(back.get("none")! > 50);
  assert.ok(back.get("before")! > 50, "the sync was requested before the removal completed");
});

test("disk crash: an unlinked file and its replacement never both survive", () => {
  const outcomes = new Set<string>();
  for (const seed of SEEDS) {
    const manual = new ManualDisk(seed);
    manual.put("log", "old");
    manual.remove("log");
    manual.append("log", "new");
    manual.settle();
    manual.disk.crash();
    const outcome = manual.names().length === 0 ? "none" : manual.text("log").replaceAll("\0", "");
    outcomes.add(outcome);
    assert.equal(manual.count("removal-undone"), outcome === "old" ? 1 : 0);
  }
  for (const outcome of ["none", "old", "new"]) assert.ok(outcomes.has(outcome), outcome);
  const manual = new ManualDisk();
  manual.put("log", "old");
  manual.remove("log");
  manual.put("log", "new");
  manual.disk.crash();
  assert.equal(manual.text("log"), "new");
});

test("disk crash: a truncation may be undone until the file is synced", () => {
  const outcomes = new Set<string>();
  for (const seed of SEEDS) {
    const manual = new ManualDisk(seed);
    manual.put("log", "abcdef");
    manual.remove("log", 2);
    manual.append("log", "XY");
    manual.settle();
    manual.disk.crash();
    outcomes.add(manual.text("log").replaceAll("\0", "."));
  }
  const expected = ["ab", "ab..", "ab..ef", "abX", "abX.", "abXY", "abXYef", "abXdef", "abcdef"];
  for (const outcome of outcomes) assert.ok(expected.includes(outcome), outcome);
  for (const outcome of ["abcdef", "abXYef", "ab", "abXY"]) assert.ok(outcomes.has(outcome));
  for (const seed of SEEDS) {
    const manual = new ManualDisk(seed);
    manual.put("log", "abcdef");
    manual.remove("log", 2);
    manual.sync("log");
    manual.settle();
    manual.disk.crash();
    assert.equal(manual.text("log"), "ab");
  }
});

test("disk crash: pending operations never complete, and the disk works afterwards", () => {
  const manual = new ManualDisk();
  manual.append("log", "abc");
  manual.sync("log");
  manual.remove("log");
  const late = [...manual.waiting];
  manual.disk.crash();
  for (const { ticket } of late) manual.disk.complete(ticket);
  assert.deepEqual(manual.answers, []);
  manual.put("next", "life");
  assert.equal(manual.text("next"), "life");
});

test("disk crash: a garbled sector can destroy synced data", () => {
  const manual = new ManualDisk();
  const bytes = pattern(2000);
  manual.put("log", bytes);
  manual.disk.faults.arm("sector-garbled");
  manual.disk.crash();
  const left = [...manual.bytes("log")];
  const changed = left.flatMap((byte, at) => (byte === bytes[at] ? [] : [at >> 9]));
  assert.equal(new Set(changed).size, 1);
  assert.equal(left.length, 2000);
  assert.equal(manual.count("sector-garbled"), 1);
});
