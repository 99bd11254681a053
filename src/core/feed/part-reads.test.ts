import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../model/ring/key.ts";
import type { FeedWrite } from "./feed-writes.ts";
import type { PartsChange } from "./key-changes.ts";
import { readsFor, withReads } from "./part-reads.ts";

const ID = { high: 1, low: 2 };

function changeOf(value: number, needsRead: boolean): PartsChange {
  const parts = new Map([["ada", Uint8Array.of(value)]]);
  const key = keyOf("b", "k");
  return {
    kind: "collection",
    key,
    id: ID,
    dataType: "hash",
    parts,
    expiresMs: undefined,
    needsRead,
  };
}

/** Returns a write whose own value is followed by a read. */
function writeOf(value: number): FeedWrite {
  const changes = [changeOf(value, false), changeOf(value, true)];
  const kind = { isExpiry: false, isFresh: true, commit: undefined };
  return { time: value, ...kind, rows: [], changes, position: () => assert.fail() };
}

test("part reads: writes share a read, which arrives with its own ID where it differs", () => {
  const writes = [writeOf(1), writeOf(2)];
  const reads = readsFor(writes);
  assert.equal(reads.length, 1);
  reads[0]!.parts.set("ada", Uint8Array.of(2));
  const changes = withReads(writes, reads).flatMap((write) => write.changes as PartsChange[]);
  assert.deepEqual(
    changes.map(({ parts, id }) => [parts.get("ada")![0], id.low === ID.low]),
    [
      [1, true],
      [2, false],
      [2, true],
    ],
  );
});
