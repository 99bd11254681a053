import assert from "node:assert/strict";
import { test } from "node:test";
import { toBinary } from "../../base/utf8.ts";
import { type Key, keyOf } from "../../model/keys/key.ts";
import { memberIdOf } from "../../model/node-id.ts";
import { keyNameOf, type MemberTopReport, mergeTopReports } from "./top-report.ts";

function reply(id: string, rates: Record<string, number>, bytes: number) {
  const report: MemberTopReport = {
    hotKeys: Object.entries(rates).map(([key, readsPerSecond]) => {
      return { bucket: "b", key, readsPerSecond, writesPerSecond: 1 };
    }),
    largeKeys: [{ bucket: "b", key: "large", bytes }],
    surveyedShare: bytes / 100,
    surveyAgeMs: bytes,
    slowRequests: [],
    slowRequestCount: 2,
  };
  return { node: { id }, report };
}

test("top report: adds the rates of a key, but not the sizes of its replicas", () => {
  const replies = [
    reply("n0", { local: 9, spread: 3 }, 50),
    reply("n1", { spread: 4, cold: 1 }, 70),
    reply(memberIdOf("n1", 1), { spread: 2 }, 60),
    { node: { id: memberIdOf("n2", 1) }, report: undefined },
  ];
  assert.deepEqual(mergeTopReports(replies, 2), {
    hotKeys: [
      { bucket: "b", key: "spread", readsPerSecond: 9, writesPerSecond: 3, nodes: ["n1", "n0"] },
      { bucket: "b", key: "local", readsPerSecond: 9, writesPerSecond: 1, nodes: ["n0"] },
    ],
    largeKeys: [{ bucket: "b", key: "large", bytes: 70, nodes: ["n0", "n1"] }],
    surveyedShare: 0.5,
    surveyAgeMs: 70,
    slowRequests: [],
    slowRequestCount: 6,
    unreachable: ["n2"],
  });
});

test("top report: the name of a key is printable, bounded and distinct", () => {
  const textOf = (bytes: string): string => keyNameOf(keyOf("b", bytes)).key;
  assert.equal(textOf(toBinary("größe\u001b[2J\n\u202e")), "größe\\x1b[2J\\x0a\\xe2\\x80\\xae");
  assert.equal(textOf("a\xff\x00"), "a\\xff\\x00");
  assert.deepEqual(keyNameOf("b,/\x00\x09" as Key), { bucket: "b", key: "\\x00\\x09" });
  const [one, other] = ["1", "2"].map((last) => textOf("k".repeat(4_000) + last));
  assert.ok(one !== other && one!.length < 220);
});
