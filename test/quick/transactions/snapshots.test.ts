/** What a restore and `verify` make of the intents and decisions in an archive. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isIncomplete } from "#src/backup/archive/manifest.ts";
import { Snapshot } from "#src/backup/archive/snapshot.ts";
import { verifyBackup } from "#src/backup/archive/verify-backup.ts";
import { backupWarnings } from "#src/cli/backup/reporting.ts";
import { utf8Encode } from "#src/core/base/utf8.ts";
import { createEntry } from "#src/core/model/causality/context.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { CausalRecord, REGISTER } from "#src/core/model/causality/record.ts";
import { registerPayload } from "#src/core/model/causality/register.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import {
  DECISION_PREFIX,
  encodeDecision,
  encodeIntent,
  INTENT_PREFIX,
  rowsForBackupOf,
} from "#src/core/protocol/transaction-rows.ts";
import type { KeyRecord } from "#src/core/wire/bulk-codec.ts";
import { archiveOf, valuesIn } from "../../support/scenarios/simulated-backup.ts";

/** Returns a row's write with this number, which replaces the earlier ones. */
function row(key: string, n: number, value?: string | Uint8Array, epoch = 1): KeyRecord {
  const actor = { high: 1, low: 2, epoch };
  const dots = (value === undefined ? [] : [value]).map((each) => {
    const bytes = typeof each === "string" ? utf8Encode(each) : each;
    const payload = registerPayload({ ms: n, tick: 0 }, bytes);
    return { ...actor, n, path: "", kind: REGISTER, payload };
  });
  return { key: key as Key, record: encodeRecord(new CausalRecord([createEntry(actor, n)], dots)) };
}

function decision(n: number, attempt: number, index = 0): KeyRecord {
  return row(DECISION_PREFIX + index, n, encodeDecision({ attempt, scopes: [1] }));
}

function intent(scope: number, attempt: number, writes: KeyRecord[], n = 1, epoch = 1): KeyRecord {
  const rows = writes.map(({ key, record }) => ({ key, delta: record }));
  const decisionKey = `${DECISION_PREFIX}0` as Key;
  return row(INTENT_PREFIX + scope, n, encodeIntent({ attempt, decisionKey, rows }), epoch);
}

async function restored(...args: Parameters<typeof valuesIn>): Promise<object> {
  return Object.fromEntries(await valuesIn(...args));
}

test("rule X13: a snapshot applies an intent from the moment of its decision on", async () => {
  const writes = [row("a/kept", 2, "new"), row("a/deleted", 2)];
  const archive = await archiveOf(
    [row("a/kept", 1, "old"), row("a/deleted", 1, "old"), intent(1, 7, writes)],
    [
      { ...decision(1, 6), time: 1 },
      { ...decision(1, 7, 1), time: 1 },
      { ...decision(2, 7), time: 2 },
    ],
  );
  assert.deepEqual(await restored(archive, { at: 1 }), { "a/kept": "old", "a/deleted": "old" });
  assert.deepEqual(await restored(archive, { at: 2 }), { "a/kept": "new" });
  const countsAt = async (at: number): Promise<readonly number[]> => {
    const verified = await verifyBackup(archive, { at });
    return "damage" in verified ? [] : [verified.keys, verified.tombstones];
  };
  assert.deepEqual(await countsAt(1), [2, 0]);
  assert.deepEqual(await countsAt(2), [1, 1]);
});

test("snapshots: only live intents count, also after their tombstones were collected", async () => {
  const archive = await archiveOf([
    decision(1, 7),
    intent(1, 7, [row("a/finished", 1, "1")]),
    row(INTENT_PREFIX + 1, 1),
    intent(2, 5, [row("a/dropped", 1, "1")]),
    row(INTENT_PREFIX + 2, 1),
    intent(2, 7, [row("a/open", 1, "1")], 1, 2),
    intent(3, 8, [row("a/undecided", 1, "1")]),
  ]);
  assert.deepEqual(await restored(archive), { "a/open": "1" });
});

test("snapshots: a bucket, a prefix and a new name apply to the deltas of an intent", async () => {
  const writes = [row("a/x1", 1, "1"), row("a/y1", 1, "2"), row("b/x1", 1, "3")];
  const archive = await archiveOf([decision(1, 7), intent(1, 7, writes)]);
  assert.deepEqual(await restored(archive, { bucket: "b" }), { "b/x1": "3" });
  assert.deepEqual(await restored(archive, { prefix: "x" }), { "a/x1": "1", "b/x1": "3" });
  assert.deepEqual(await restored(archive, { bucket: "a", prefix: "y", as: "c" }), { "c/y1": "2" });
  assert.deepEqual(await restored(archive, { bucket: "_transactions" }), {});
  await using snapshot = await Snapshot.load(archive, { bucket: "a" });
  assert.equal(snapshot.rowCount, 2);
});

test("snapshots: the rows for one bucket have only its deltas, and replace earlier intents", () => {
  const [own, other] = [row("a/1", 1, "1"), row("b/1", 1, "2")];
  const unchanged = [own, decision(1, 7), row(INTENT_PREFIX + 3, 1)];
  assert.deepEqual(
    rowsForBackupOf("a", [
      other,
      intent(1, 7, [own, other]),
      intent(2, 7, [other], 2),
      ...unchanged,
    ]),
    [intent(1, 7, [own]), intent(2, 7, [], 2), ...unchanged],
  );
});

test("snapshots: a malformed intent or decision is damage", async () => {
  const junk = { key: "a/1" as Key, record: Uint8Array.of(255) };
  for (const rows of [
    [row(DECISION_PREFIX + 0, 1, "")],
    [row(INTENT_PREFIX + 1, 1, "")],
    [{ ...junk, key: (INTENT_PREFIX + 1) as Key }],
    [decision(1, 7), intent(1, 7, [junk])],
    [decision(1, 7), intent(1, 7, [decision(2, 8)])],
  ]) {
    await assert.rejects(valuesIn(await archiveOf(rows)), { problem: "damaged" });
  }
});

test("snapshots: a backup without an intent or a decision is partial, and says so", async () => {
  const lost = { node: "n1", partition: 0, key: "intent:1", encoding: "utf8" } as const;
  for (const [bucket, isSaved, isPartial] of [
    ["_transactions", false, true],
    ["_transactions", true, false],
    ["a", false, false],
  ] as const) {
    const archive = await archiveOf([], [], { damagedRows: [{ ...lost, bucket, isSaved }] });
    await using snapshot = await Snapshot.load(archive, {});
    assert.equal(isIncomplete(snapshot.manifest), isPartial);
    assert.equal(/transaction/.test(backupWarnings(snapshot.manifest, []).join()), isPartial);
  }
});

test("snapshots: the buckets are those of the journal at the moment, not those of the base", async () => {
  const archive = await archiveOf([], [], {
    buckets: [["removed", { kind: "dynamo", ttlMs: 1_000 }]],
  });
  await using snapshot = await Snapshot.load(archive, {});
  assert.deepEqual(snapshot.buckets, []);
});
