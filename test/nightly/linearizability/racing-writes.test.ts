/** Writes of different kinds to one key, through two real nodes and without a fault. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startDurableRedis } from "../../support/clusters/durable-redis.ts";

const RACES = 400;

test("linearizability: SET races INCR in a sharded, linearizable bucket", async (t) => {
  const { cluster, connect } = await startDurableRedis(t);
  const clients = cluster.indices.map(connect);
  for (const client of clients) await client.call("GRAMME.BUCKET", "races");
  const wrong: string[] = [];
  for (let race = 0; race < RACES; race++) {
    const key = `key${race}`;
    const [setter, adder, reader] = [0, 1, 2].map((role) => clients[(race + role) % 3]!);
    const [, sum] = await Promise.all([setter!.set(key, 100), adder!.incr(key)]);
    const value = await reader!.get(key);
    const isSerial = (sum === 1 && value === "100") || (sum === 101 && value === "101");
    if (!isSerial) wrong.push(`INCR returned ${sum}, and ${key} ended at ${value}`);
  }
  assert.equal(wrong.length, 0, `${wrong.length} of ${RACES} races went wrong: ${wrong[0]}`);
});
