import assert from "node:assert/strict";
import { test } from "node:test";
import { commit } from "./lmdb-engine.ts";

const [MDB_BAD_TXN, EIO] = [-30_782, 5];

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
  await commit(failing(MDB_BAD_TXN));
  await assert.rejects(commit(failing(EIO)), { code: EIO });
  const always = failing(MDB_BAD_TXN, MDB_BAD_TXN, MDB_BAD_TXN);
  await assert.rejects(commit(always), { code: MDB_BAD_TXN });
});
