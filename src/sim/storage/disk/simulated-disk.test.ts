import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Decode, utf8Encode } from "../../../core/base/utf8.ts";
import { UNREADABLE } from "../../../core/storage/disk.ts";
import { ManualDisk, pattern } from "./manual-disk.fixture.ts";
import { FAST_LATENCY } from "./disk-latency.ts";

test("simulated disk: an append becomes readable when it completes", () => {
  const manual = new ManualDisk();
  manual.append("log", "one ");
  manual.disk.append("log", [utf8Encode("two "), utf8Encode("three")], (callback) =>
    assert.equal(callback, "done"),
  );
  assert.deepEqual(manual.answers, []);
  assert.deepEqual(manual.disk.list(), []);
  assert.equal(manual.text("log"), "");
  manual.settle(1);
  assert.equal(manual.text("log"), "one ");
  manual.settle(1);
  assert.equal(manual.text("log"), "one two three");
  assert.deepEqual(manual.disk.list(), [{ name: "log", bytes: 13 }]);
});

test("simulated disk: a read stops at the end of the file and returns a copy", () => {
  const manual = new ManualDisk();
  manual.put("log", "abcdef");
  assert.equal(utf8Decode(manual.disk.read("log", 4, 10) as Uint8Array), "ef");
  assert.deepEqual(manual.disk.read("log", 6, 1), new Uint8Array(0));
  assert.deepEqual(manual.disk.read("log", 99, 1), new Uint8Array(0));
  assert.deepEqual(manual.disk.read("none", 0, 1), new Uint8Array(0));
  const before = manual.bytes("log");
  manual.remove("log", 2);
  manual.append("log", "XYZ");
  manual.settle();
  manual.disk.damage.rot("log");
  assert.equal(utf8Decode(before), "abcdef");
});

test("simulated disk: lists files sorted by name", () => {
  const manual = new ManualDisk();
  for (const name of ["b", "a", "10", "9"]) manual.put(name, name);
  assert.deepEqual(manual.names(), ["10", "9", "a", "b"]);
});

test("simulated disk: completes a file's operations in request order", () => {
  const manual = new ManualDisk(3, { ...FAST_LATENCY, syncMsMean: 50, appendMsMean: 5 });
  for (let i = 0; i < 20; i++) {
    manual.append("log", String(i % 10));
    if (i % 5 === 4) manual.sync("log");
  }
  const tickets = manual.waiting.map(({ ticket }) => ticket);
  assert.ok(
    tickets.every((ticket, index) => ticket === index + 1),
    "the tickets are also due in request order",
  );
  manual.settle();
  const asked = Array.from({ length: 20 }, (_, i) =>
    i % 5 === 4 ? ["append log: done", "sync log: done"] : ["append log: done"],
  );
  assert.deepEqual(manual.answers, asked.flat());
  assert.equal(manual.text("log"), "01234567890123456789");
});

test("simulated disk: a sync makes all earlier appends durable", () => {
  const manual = new ManualDisk();
  manual.append("log", "before");
  manual.sync("log");
  manual.append("log", " after");
  manual.settle(1);
  assert.equal(manual.disk.durable("log"), undefined);
  manual.settle();
  assert.equal(manual.text("log"), "before after");
  assert.equal(utf8Decode(manual.disk.durable("log")!), "before");
});

test("simulated disk: a sync of a missing file succeeds", () => {
  const manual = new ManualDisk();
  manual.sync("none");
  manual.settle();
  assert.deepEqual(manual.answers, ["sync none: done"]);
  assert.deepEqual(manual.disk.list(), []);
});

test("simulated disk: a removal truncates or unlinks the file", () => {
  const manual = new ManualDisk();
  manual.put("log", "abcdef");
  manual.remove("log", 4);
  assert.equal(manual.text("log"), "abcdef");
  manual.settle();
  assert.equal(manual.text("log"), "abcd");
  manual.remove("log", 4);
  manual.remove("log", 9);
  manual.append("log", "XY");
  manual.settle();
  assert.equal(manual.text("log"), "abcdXY");
  manual.remove("log");
  manual.remove("none");
  manual.settle();
  assert.deepEqual(manual.names(), []);
  assert.deepEqual(manual.answers.slice(-2), ["remove log: done", "remove none: done"]);
});

test("simulated disk: rejects a whole append when full, until a removal frees space", () => {
  const manual = new ManualDisk();
  manual.disk.capacityBytes = 10;
  manual.append("a", "123456");
  manual.append("b", "12345");
  manual.append("c", "1234");
  manual.settle();
  assert.deepEqual(manual.answers.toSorted(), [
    "append a: done",
    "append b: full",
    "append c: done",
  ]);
  assert.deepEqual(manual.names(), ["a", "c"]);
  manual.remove("a", 2);
  manual.settle();
  manual.append("b", "1234");
  manual.settle();
  assert.equal(manual.text("b"), "1234");
  manual.disk.capacityBytes = Infinity;
  manual.append("b", "567890");
  manual.settle();
  assert.equal(manual.text("b"), "1234567890");
  assert.equal(manual.count("append-rejected"), 1);
});

test("simulated disk: slowdowns and stalls add latency and are counted", () => {
  const latency = { ...FAST_LATENCY, appendMs: 1, appendMsMean: 0, syncMs: 2, syncMsMean: 0 };
  const manual = new ManualDisk(1, { ...latency, stallRate: 1, stallMsMax: 1000 });
  manual.append("log", "x");
  assert.equal(manual.waiting[0]!.dueAt, 1);
  manual.disk.slowdown = 10;
  manual.append("other", "x");
  assert.equal(manual.waiting.at(-1)!.dueAt, 10);
  manual.disk.slowdown = 1;
  manual.sync("third");
  assert.equal(manual.waiting.length, 3);
  assert.ok(manual.waiting.some(({ dueAt }) => dueAt > 2 && dueAt < 1002 && dueAt !== 10));
  assert.equal(manual.count("disk-slowed"), 1);
  assert.equal(manual.count("disk-stalled"), 1);
});

test("simulated disk: a failed append stores a prefix, and the next append follows it", () => {
  const lengths = new Set<number>();
  for (let seed = 0; seed < 50; seed++) {
    const manual = new ManualDisk(seed);
    manual.put("log", "ab");
    manual.disk.faults.arm("append-failed");
    manual.append("log", "cd");
    manual.append("log", "!");
    manual.settle();
    assert.deepEqual(manual.answers, [
      "append log: could not append 2 bytes to log",
      "append log: done",
    ]);
    assert.match(manual.text("log"), /^ab(cd?)?!$/);
    lengths.add(manual.text("log").length);
    assert.equal(manual.count("append-failed"), 1);
  }
  assert.deepEqual(lengths, new Set([3, 4, 5]));
});

test("simulated disk: a sync after a failed one succeeds without the dropped bytes", () => {
  const manual = new ManualDisk();
  manual.put("log", "durable ");
  manual.append("log", "forgotten ");
  manual.disk.faults.arm("sync-failed");
  manual.sync("log");
  manual.append("log", "late");
  manual.sync("log");
  manual.settle();
  assert.deepEqual(
    manual.answers.filter((callback) => callback.startsWith("sync")),
    ["sync log: could not sync log", "sync log: done"],
  );
  assert.equal(manual.text("log"), "durable forgotten late");
  manual.disk.crash();
  assert.equal(manual.text("log"), `durable ${"\0".repeat(10)}late`);
  assert.equal(manual.count("sync-failed"), 1);
  assert.equal(manual.count("dirty-bytes-dropped"), 1);
});

test("simulated disk: injects a fault when it is armed or at its rate", () => {
  const manual = new ManualDisk();
  manual.disk.faults.arm("append-rejected", 2);
  for (let i = 0; i < 3; i++) manual.append("log", "x");
  manual.settle();
  assert.deepEqual(manual.answers, ["append log: full", "append log: full", "append log: done"]);
  manual.disk.faults.rates = { ...manual.disk.faults.rates, "append-rejected": 0.5 };
  for (let i = 0; i < 100; i++) manual.append("log", "x");
  manual.settle();
  const rejected = manual.count("append-rejected") - 2;
  assert.ok(rejected > 25 && rejected < 75, `${rejected} of 100`);
  manual.disk.faults.arm("append-rejected");
  manual.disk.faults.disableFaults();
  assert.equal(manual.disk.faults.armed("append-rejected"), 0);
  manual.answers.length = 0;
  for (let i = 0; i < 100; i++) manual.append("log", "x");
  manual.settle();
  assert.ok(manual.answers.every((callback) => callback === "append log: done"));
});

test("simulated disk: a wiped disk is empty, and a restored one holds the copy", () => {
  const manual = new ManualDisk();
  manual.put("log", "one");
  manual.append("log", " two");
  manual.settle();
  const copy = manual.disk.copy();
  manual.append("log", " three");
  manual.disk.wipe();
  manual.settle();
  assert.deepEqual(manual.names(), []);
  manual.disk.crash();
  assert.deepEqual(manual.names(), []);
  for (const target of [manual, new ManualDisk(2)]) {
    target.put("other", "gone");
    target.disk.restore(copy);
    target.disk.crash();
    assert.deepEqual(target.names(), ["log"]);
    assert.equal(target.text("log"), "one two");
    target.append("log", "!");
    target.settle();
  }
  assert.equal(utf8Decode(copy.get("log")!), "one two");
  assert.equal(manual.count("disk-wiped"), 1);
  assert.equal(manual.count("disk-restored"), 1);
});

test("simulated disk: a copy has zeros for unreadable sectors", () => {
  const manual = new ManualDisk();
  manual.put("log", pattern(1024));
  manual.disk.damage.breakSector("log", 1);
  assert.equal(manual.disk.read("log", 0, 1024), UNREADABLE);
  manual.disk.restore(manual.disk.copy());
  assert.deepEqual(manual.bytes("log").subarray(0, 512), pattern(512));
  assert.deepEqual(manual.bytes("log").subarray(512), new Uint8Array(512));
});

test("simulated disk: handles many small appends efficiently", () => {
  const manual = new ManualDisk(1, { ...FAST_LATENCY, appendMsMean: 0 });
  const piece = pattern(100);
  for (let i = 0; i < 20_000; i++) {
    manual.append("log", piece);
    if (i % 10 === 0) manual.sync("log");
    manual.settle();
  }
  assert.equal(manual.disk.list()[0]!.bytes, 2_000_000);
  assert.deepEqual(manual.disk.read("log", 1_999_900, 100), piece);
});
