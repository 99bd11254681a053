/** The README links to `put.ts` and `get.ts`, so these must be the files that serve the calls. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { connect, open, type Store } from "gramme";
import { GetOperation } from "#src/core/dynamo/get.ts";
import { PutOperation } from "#src/core/dynamo/put.ts";
import { WriteOperation } from "#src/core/dynamo/write.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";

const CALLS = 640;
const KEYS = 128;

/** The protected methods that send the responses. `WriteOperation` overrides the first one. */
const PUT = PutOperation.prototype as unknown as { onQuorum(): void };
const GET = GetOperation.prototype as unknown as { succeed(): void };

/** Makes half of the calls one by one, and the others together, on new and on existing keys. */
async function callOften(call: (key: string) => Promise<unknown>): Promise<void> {
  for (let count = 0; count < CALLS / 2; count++) await call(`key-${count % KEYS}`);
  for (let done = CALLS / 2; done < CALLS; done += 32) {
    await Promise.all(Array.from({ length: 32 }, (_, at) => call(`key-${(done + at) % KEYS}`)));
  }
}

function assertUsual(count: number, what: string): void {
  assert.ok(count >= 0.99 * CALLS && count <= CALLS, `${count} of ${CALLS} ${what}`);
}

async function assertPutsAreUsual(t: TestContext, db: Store): Promise<void> {
  const puts = t.mock.method(PUT, "onQuorum").mock;
  const planned = t.mock.method(WriteOperation.prototype, "start").mock;
  await callOften((key) => db.put(key, "value"));
  assertUsual(puts.callCount() - planned.callCount(), "puts ran only in put.ts");
}

for (const count of [3, 5]) {
  test(`usual path: put.ts and get.ts serve 99 of 100 calls on ${count} nodes`, async (t) => {
    const cluster = await LocalCluster.start({ count });
    t.after(() => cluster.stop());
    await using db = await connect(cluster.addresses);
    await assertPutsAreUsual(t, db);
    const gets = t.mock.method(GET, "succeed").mock;
    await callOften(async (key) => assert.equal(await db.get(key), "value"));
    assertUsual(gets.callCount(), "gets ran in get.ts");
  });
}

test("usual path: put.ts and get.ts serve 99 of 100 calls in an embedded store", async (t) => {
  await using db = await open({ memory: true });
  await assertPutsAreUsual(t, db);
  const local = t.mock.method(GetOperation, "fromLocalRow").mock;
  const gets = t.mock.method(GET, "succeed").mock;
  await callOften(async (key) => assert.equal(await db.get(key), "value"));
  const localCount = local.calls.filter(({ result }) => result !== undefined).length;
  assertUsual(localCount + gets.callCount(), "gets ran in get.ts");
});
