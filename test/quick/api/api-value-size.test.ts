/** `put` and `update` have the same size limit, on the client and on the nodes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, text } from "gramme/client";
import { startCluster } from "../../support/clusters/api-cluster.ts";

const valueBytesMax = 1_000;

test("value size: update accepts exactly the values that put accepts", async () => {
  const cluster = await startCluster({ request: { valueBytesMax } });
  try {
    await using client = await connect(cluster.addresses, { valueBytesMax });
    const tooLarge = { code: "VALUE_TOO_LARGE", needed: valueBytesMax, got: valueBytesMax + 1 };
    for (const store of [client, cluster.stores[0]!]) {
      const texts = store.bucket("texts", text);
      await texts.put("k", "a".repeat(valueBytesMax));
      await texts.update("k", () => "b".repeat(valueBytesMax), { ttlMs: 60_000 });
      await assert.rejects(
        texts.update("k", (value) => `${value}c`),
        tooLarge,
      );
      assert.equal(await texts.get("k"), "b".repeat(valueBytesMax));
    }
  } finally {
    await cluster.close();
  }
});
