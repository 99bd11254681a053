import assert from "node:assert/strict";
import { test } from "node:test";
import { WriterPool } from "./writer-pool.ts";

test("writer pool: reuses a released writer and resets it", () => {
  const pool = new WriterPool();
  const writer = pool.acquire();
  writer.raw(new Uint8Array(100_000));
  pool.release(writer);
  const again = pool.acquire();
  assert.equal(again, writer);
  assert.equal(again.length, 0);
  assert.notEqual(pool.acquire(), writer);
});

test("writer pool: retains a bounded number of bytes", () => {
  const pool = new WriterPool();
  const writers = Array.from({ length: 100 }, () => pool.acquire());
  for (const writer of writers) {
    writer.raw(new Uint8Array(1024 * 1024));
    pool.release(writer);
  }
  let pooledBytes = 0;
  for (let count = 0; count < 100; count++) {
    const writer = pool.acquire();
    if (writers.includes(writer)) pooledBytes += writer.bytes.length;
  }
  assert.ok(pooledBytes > 0 && pooledBytes <= 32 * 1024 * 1024, `${pooledBytes} bytes`);
});
