/** Tests recovery with real processes when members are gone for good. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { verify, withCluster, write } from "./survivors.ts";

test("last copy: a three-node cluster continues after two nodes are lost", async () => {
  await withCluster(3, async (cluster, run) => {
    await write(cluster);
    const change = ["layout", "apply", "--replicas", "1", "--remove", "n1,n2"];
    const forced = [...change, "--accept-data-loss", "n1,n2"];
    assert.match((await run(forced)).text, /n1 is running, so it cannot be declared lost/);
    await cluster.kill(1, 2);
    const rejected = await run(change);
    assert.equal(rejected.code, 3);
    assert.match(rejected.text, /start n1, n2, .*--accept-data-loss n1,n2 --force \(this loses/);
    const applied = await run(forced);
    assert.equal(applied.code, 0, applied.text);
    assert.match(applied.text, /16 partitions of 16 .*Writes that only n1, n2 stored are lost/);
    await verify(cluster);
    assert.match((await run(forced)).text, /nothing to change/);
  });
});
