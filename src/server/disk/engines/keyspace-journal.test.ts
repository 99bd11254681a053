import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../../core/base/random.ts";
import { JOURNAL_PREFIX, KeyspaceJournal } from "./keyspace-journal.ts";

function commit(journal: KeyspaceJournal, rows: Map<string, Uint8Array>): void {
  journal.commit((dbKey, stored) => {
    if (stored === undefined) rows.delete(dbKey);
    else rows.set(dbKey, stored);
  });
}

function totalsOf({ totals }: KeyspaceJournal): string[] {
  return Array.from(totals, (total) => JSON.stringify(total)).sort();
}

test("keyspace journal: restores the totals after any commit, and stays short", () => {
  const random = new Random("journal");
  const rows = new Map<string, Uint8Array>();
  let journal = new KeyspaceJournal();
  let keys = 0;
  for (let step = 1; step <= 2_000; step++) {
    for (let i = 0; i < 3; i++) {
      const [partition, name] = [random.integer(3), `b${random.integer(2)}/`];
      const change = journal.totals.get(partition, name) && random.chance(0.6) ? -1 : 1;
      journal.add(partition, `${name}key`, change, 10 * change);
      keys += change;
    }
    commit(journal, rows);
    assert.ok(rows.size < 300);
    if (step % 37 !== 0) continue;
    const expected = totalsOf(journal);
    journal = new KeyspaceJournal();
    assert.ok(journal.load((dbKey) => rows.get(dbKey), keys));
    assert.deepEqual(totalsOf(journal), expected);
  }
});

test("keyspace journal: a damaged or missing row requires a recount, which replaces it", () => {
  for (const isDamaged of [true, false]) {
    const rows = new Map<string, Uint8Array>();
    const first = new KeyspaceJournal();
    for (let i = 0; i < 4; i++) {
      first.add(i, "b/key", 1, 10);
      commit(first, rows);
    }
    if (isDamaged) rows.get(`${JOURNAL_PREFIX}1`)!.fill(7);
    else rows.delete(`${JOURNAL_PREFIX}3`);
    const second = new KeyspaceJournal();
    assert.equal(
      second.load((dbKey) => rows.get(dbKey), 4),
      false,
    );
    assert.deepEqual(totalsOf(second), []);
    for (let i = 0; i < 4; i++) second.add(i, "b/key", 1, 10);
    commit(second, rows);
    assert.equal(rows.size, 1);
    const third = new KeyspaceJournal();
    assert.ok(third.load((dbKey) => rows.get(dbKey), 4));
    assert.deepEqual(totalsOf(third), totalsOf(first));
  }
});
