import assert from "node:assert/strict";
import { test } from "node:test";
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatTable,
  formatTableWithin,
} from "./output.ts";

// Compare plain text, even if the test terminal supports color.
process.env["NO_COLOR"] = "1";

test("output: a table fits its cells, right-aligns numbers and has no trailing spaces", () => {
  const text = formatTable({
    head: ["NODE", "KEYS", "STATE"],
    right: ["KEYS"],
    rows: [
      ["n1", "7", "up"],
      ["node-12", "12345"],
    ],
  });
  assert.deepEqual(text.split("\n"), [
    "NODE      KEYS  STATE",
    "n1           7  up",
    "node-12  12345",
  ]);
});

test("output: color codes do not count toward cell width", () => {
  const rows = [
    ["\u001b[32mup\u001b[39m", "x"],
    ["down", "y"],
  ];
  const [, first, second] = formatTable({ head: ["S", "T"], rows }).split("\n");
  assert.equal(first, "\u001b[32mup\u001b[39m    x");
  assert.equal(second, "down  y");
});

test("output: sizes and durations use readable units", () => {
  const bytes = [0, 1_023, 1_536, 12 * 2 ** 20, 2 ** 31, 3_000 * 2 ** 40];
  assert.deepEqual(bytes.map(formatBytes), [
    "0 B",
    "1023 B",
    "1.5 KiB",
    "12.0 MiB",
    "2.0 GiB",
    "3000.0 TiB",
  ]);
  const spans = [850, 12_300, 200_000, 7_500_000, 349_200_000];
  assert.deepEqual(spans.map(formatDuration), [
    "850 ms",
    "12 s",
    "3 min 20 s",
    "2 h 5 min",
    "4 d 1 h",
  ]);
});

test("output: only a count of one takes the singular", () => {
  const counts = [0, 1, 2].map((count) => formatCount(count, "hint"));
  assert.deepEqual(counts, ["0 hints", "1 hint", "2 hints"]);
});

test("output: a wide table continues below, and each part repeats the first column", () => {
  const table = { head: ["ID", "A", "B", "C"], rows: [["n1", "a".repeat(20), "bbb", "ccc"]] };
  assert.equal(formatTableWithin(table, 34), formatTable(table));
  assert.equal(
    formatTableWithin(table, 12),
    `ID  A\nn1  ${"a".repeat(20)}\n\nID  B    C\nn1  bbb  ccc`,
  );
});
