import assert from "node:assert/strict";
import { test } from "node:test";
import { commit } from "./lmdb-engine.ts";

const [MDB_NOTFOUND, MDB_BAD_TXN, MDB_BAD_VALSIZE, EIO] = [-30_798, -30_782, -30_781, 5];

/** Returns a batch that fails once with each code, in the way that the package reports it. */
function failing(...codes: number[]): () => Promise<unknown> {
  return () => {
    const code = codes.shift();
    if (code === undefined) return Promise.resolve(true);
    const commitError = Promise.reject(Object.assign(new Error("the cause"), { code }));
    return Promise.reject(Object.assign(new Error("Commit failed"), { commitError }));
  };
}

test("lmdb: an aborted transaction is repeated, and one with a disk error is not", async () => {
  await commit([], failing(MDB_NOTFOUND, MDB_BAD_TXN, MDB_BAD_VALSIZE));
  await assert.rejects(commit([], failing(EIO)), { code: EIO });
  const always = commit([], () => failing(MDB_BAD_TXN)());
  await assert.rejects(always, { code: MDB_BAD_TXN });
});

test("lmdb: a batch that always fails on one list of free pages runs on another", async () => {
  const changes = [{ type: "del", key: Uint8Array.of(1) } as const];
  const committed: unknown[] = [];
  await commit(changes, async (batch) => {
    if (batch === changes && committed.length === 0) await failing(MDB_NOTFOUND)();
    committed.push(batch);
  });
  assert.equal(committed.indexOf(changes), 1);
});
