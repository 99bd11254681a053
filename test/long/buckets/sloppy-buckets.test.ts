/** Backups and scans ask the members that they reach whether a bucket has sloppy quorums. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { keyOf } from "#src/core/model/ring/key.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { eventually } from "../../support/eventually.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";

test("sloppy buckets: all members learn of an undeclared one, and know it after a restart", async (t) => {
  const dataRoot = mkdtempSync(join(tmpdir(), "gramme-sloppy-"));
  const cluster = await LocalCluster.start({ dataRoot, settings: { partitions: 16 } });
  t.after(async () => {
    await cluster.stop();
    rmSync(dataRoot, { recursive: true, force: true });
  });
  const put = clientRequest({ operation: "put", key: keyOf("carts", "k"), mode: "siblings" });
  await new Promise((resolve) => cluster.nodes[0]!.host.submit(put, resolve));
  await eventually("all members know", async () => {
    assert.ok(cluster.nodes.every(({ host }) => host.node.sloppyBuckets.has("carts")));
  });
  await cluster.stop();
  const { sloppyBuckets } = (await cluster.startNode(2)).host.node;
  assert.ok(sloppyBuckets.has("carts") && sloppyBuckets.hasAny && !sloppyBuckets.has("users"));
});
