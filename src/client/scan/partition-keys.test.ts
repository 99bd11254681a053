import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../core/base/random.ts";
import type { Level } from "../../core/protocol/requests.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { listingPosition, parseListingPosition } from "../../core/storage/key-listing.ts";
import { PartitionKeys } from "./partition-keys.ts";
import { ScanFailure } from "./scan-failure.ts";
import { OTHERS, OWNERS, FakeRows } from "./fake-rows.fixture.ts";

const [A, B, C] = OWNERS as [NodeId, NodeId, NodeId];
const [D, E] = OTHERS as [NodeId, NodeId];
const RUNS = 100;
const KEYS = 12;

/** Lists all partitions, a few rows at a time. */
async function listed(
  rows: FakeRows,
  r: Level = "default",
  timeoutMs = 1,
): Promise<readonly Key[]> {
  const lister = new PartitionKeys(rows);
  const all = [...Array(rows.layout().partitionCount).keys()];
  const keys: Key[] = [];
  for (let from = ""; from < listingPosition(all.length);) {
    const partitions = all.slice(parseListingPosition(from).partition);
    const union = await lister.list({
      partitions,
      prefix: "b/",
      from,
      limit: 4,
      withTuples: true,
      r,
      timeoutMs,
    });
    keys.push(...union.present());
    from = union.end;
  }
  return keys;
}

function keyAt(index: number): Key {
  return `b/{${index % 3}}${index}` as Key;
}

test("partition keys: one replica suffices to list a key or to report its deletion", async () => {
  const rows = new FakeRows();
  rows.put(keyAt(1), [C]);
  const deleted = rows.put(keyAt(2), [A, B, C]);
  rows.delete(keyAt(2), deleted, [B], []);
  assert.deepEqual(await listed(rows), [keyAt(1)]);
  assert.ok(rows.requests.every((request) => request.kind === "keys-request" && !request.isHinted));
});

test("partition keys: includes hints while a replica is down", async () => {
  const rows = new FakeRows();
  rows.put(keyAt(1), [A], [B]);
  assert.deepEqual(await listed(rows), [keyAt(1)]);
  rows.down.add(A);
  assert.deepEqual(await listed(rows), [keyAt(1)]);
  rows.down.add(D);
  await assert.rejects(listed(rows), ScanFailure);
});

test("partition keys: fails without a majority of replicas, unless r is lower", async () => {
  const rows = new FakeRows();
  rows.put(keyAt(1), [A, B, C]);
  rows.down.add(A).add(C);
  await assert.rejects(listed(rows), (error: unknown) => {
    assert.ok(error instanceof ScanFailure);
    const { code, needed, got } = error.failure;
    assert.deepEqual([code, needed, got], ["QUORUM_NOT_MET", 2, 1]);
    return true;
  });
  assert.deepEqual(await listed(rows, "one"), [keyAt(1)]);
  await assert.rejects(listed(rows, "quorum"), ScanFailure);
});

/**
 * Every write is stored on at least two nodes, including one replica. Then a node fails, and hints
 * are delivered during the listing.
 */
test("partition keys: with any one node down, lists every live key and no deleted key", async () => {
  for (let seed = 0; seed < RUNS; seed++) {
    const random = new Random(`scan ${seed}`);
    const rows = new FakeRows(random);
    const present = new Set<Key>();
    const held = (): [NodeId[], NodeId[]] => {
      const order: [NodeId, NodeId, NodeId] = [A, B, C];
      random.shuffle(order);
      const [one, other, third] = order;
      if (random.chance(0.5)) return [[one, other], []];
      return random.chance(0.5) ? [[one], [other]] : [[one], [other, third]];
    };
    for (let index = 0; index < KEYS; index++) {
      const record = rows.put(keyAt(index), ...held());
      if (random.chance(0.3)) rows.delete(keyAt(index), record, ...held());
      else present.add(keyAt(index));
    }
    if (random.chance(0.8)) rows.down.add(random.pick([...OWNERS, D, E]));
    const found = await listed(rows);
    assert.deepEqual(found.toSorted(), [...present].toSorted(), `seed ${seed}`);
  }
});

test("rule L51: a listing chooses its nodes again if the owners change before they respond", async () => {
  const rows = new FakeRows();
  rows.put(keyAt(1), [B, C]);
  const { data, epochs } = rows.layout();
  const ownerIndexes = new Uint16Array(epochs.length);
  const old = new Layout({ ...data, replicas: 1, ownerIndexes });
  const current = new Layout({ ...data, epoch: 2, epochs: epochs.map(() => 2) });
  rows.layout = () => (rows.requests.length === 0 ? old : current);
  assert.deepEqual(await listed(rows, "default", 1_000), [keyAt(1)]);
});
