/** Counts the rows that the pages of listings read, on every engine. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { MemberRows } from "#src/client/remote/member-rows.ts";
import { KeyPages } from "#src/client/scan/key-pages.ts";
import { keyOf, userKeyOf } from "#src/core/model/keys/key.ts";
import { ScanCursors } from "#src/gateway/redis/session/scan-cursors.ts";
import { open, text } from "#src/index.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";

const NAMES = Array.from({ length: 400 }, (_, index) => `key ${1_000 + index}`);

for (const engine of ["memory", "log", "lmdb", "rocksdb"] as const) {
  test(`scan: on ${engine}, a page costs what it returns`, async (t) => {
    const dataDir = mkdtempSync(join(tmpdir(), "gramme-scan-cost-"));
    const settings =
      engine === "memory" ? {} : { dataDir, storage: { engine, reserveBytes: 65_536 } };
    const cluster = await LocalCluster.start({ count: 1, settings });
    const db = await open({ cluster: cluster.addresses, requestTimeoutMs: 10_000 });
    t.after(async () => {
      await db.close();
      await cluster.stop();
      rmSync(dataDir, { recursive: true });
    });
    const [whole, sharded] = [db.bucket("db0", text), db.bucket("sharded", text)];
    const puts = NAMES.map((key) => ({ type: "put", key, value: "v" }) as const);
    await whole.atomicBatch(puts);
    await sharded.batch(puts);
    await db.bucket("small", text).batch(puts.slice(0, 6));

    const node = cluster.nodes[0]!;
    const range = t.mock.method(node.host.rows!, "range");
    const rowsRead = async (list: () => Promise<unknown>): Promise<number> => {
      range.mock.resetCalls();
      await list();
      // Background work reads other keyspaces, or whole partitions.
      const own = range.mock.calls.filter((call) => /^(db0|sharded)\//.test(call.arguments[1]));
      return own.reduce((sum, { result }) => sum + result!.length, 0);
    };
    for (const bucket of [whole, sharded]) {
      const first = bucket.keys({ limit: 10 });
      assert.equal(await rowsRead(() => first.toArray()), 11);
      const second = bucket.scan({ limit: 10, cursor: first.cursor });
      assert.equal(await rowsRead(() => second.toArray()), 11);
      assert.equal(await rowsRead(() => bucket.keys({ prefix: "key 123" }).toArray()), 10);
    }
    const newest = whole.range({ reverse: true, limit: 10 });
    assert.ok((await rowsRead(() => newest.toArray())) < NAMES.length / 4);

    const members = new MemberRows(node);
    const copy = t.mock.method(members, "copy");
    const pages = new KeyPages(members);
    assert.equal((await pages.page({ bucket: "small", count: 100 })).keys.length, 6);
    // A slow node ends its response after each read of a partition that has keys.
    assert.ok(copy.mock.callCount() <= 7);

    const newGateway = (): ScanCursors => new ScanCursors(pages, () => node.layout());
    const query = { bucket: "db0", prefix: "db0/" };
    const scanAt = async (gateways: readonly ScanCursors[]): Promise<void> => {
      const names: string[] = [];
      for (let turn = 0, cursor = 0; turn === 0 || cursor !== 0; turn++) {
        const page = await gateways[turn % gateways.length]!.page(query, cursor, 10);
        names.push(...page.keys.map(userKeyOf));
        cursor = page.cursor;
        assert.ok(Number.isSafeInteger(cursor));
      }
      assert.deepEqual(names, NAMES);
    };
    assert.ok((await rowsRead(() => scanAt([newGateway()]))) <= 1.1 * NAMES.length);
    assert.ok((await rowsRead(() => scanAt([newGateway(), newGateway()]))) <= 5 * NAMES.length);

    // A gateway that cannot find the key of a cursor repeats keys, and omits none.
    const { cursor } = await newGateway().page(query, 0, 10);
    await whole.delete(NAMES[10]!);
    assert.deepEqual((await newGateway().page(query, cursor, 1)).keys, [keyOf("db0", NAMES[0]!)]);
  });
}
