/** Tests the repair admin methods over a client connection, including invalid requests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { type RepairReport, pendingPairCount } from "#src/core/repair/anti-entropy/admin.ts";
import { encodeAdmin } from "#src/core/wire/admin.ts";
import { FRAME_KIND } from "#src/core/wire/frame.ts";
import type { AdminParams } from "#src/net/admin-methods.ts";
import { LocalCluster, put, until } from "../../support/clusters/local-cluster.ts";
import { RawConnection } from "../../support/raw-connection.ts";

type RepairMethod = "repair.status" | "repair.compare" | "repair.list";

const TIMEOUT_MS = 5_000;

test("host: pairs are compared on request, and the status reports their verification", async () => {
  const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
  const client = await RemoteClient.connect(cluster.addresses);
  const repair = async (
    method: RepairMethod,
    params: AdminParams<RepairMethod> = {},
  ): Promise<RepairReport> => {
    const report = await client.admin(nodeId("n1"), method, params, TIMEOUT_MS);
    assert.ok(!("kind" in report), JSON.stringify(report));
    return report;
  };
  try {
    for (let i = 0; i < 20; i++) await put(cluster.nodes[0]!.host, `k${i}`, new Uint8Array(9));
    const verified = (index: number): number => cluster.nodes[index]!.status().repair.verified;
    await until("all pairs are verified once", () =>
      [0, 1, 2].every((index) => verified(index) === 32),
    );
    const requested = await repair("repair.compare");
    assert.deepEqual(
      [requested.pairs, requested.generation],
      [32, cluster.nodes[0]!.host.generation],
    );
    assert.equal(pendingPairCount(requested), 32);
    const end = performance.now() + 20_000;
    while (pendingPairCount(await repair("repair.status")) > 0) {
      assert.ok(performance.now() < end, "the comparison did not finish");
    }
    const { oldestVerifiedMs, pairs } = cluster.nodes[0]!.status().repair;
    assert.ok(pairs === 32 && oldestVerifiedMs !== null && oldestVerifiedMs < 20_000);
    const list = await repair("repair.list", { from: 15 });
    assert.deepEqual(
      list.pairStatuses.map(({ partition, peer, state, isPending }) => [
        partition,
        peer,
        state,
        isPending,
      ]),
      [
        [15, "n2", "verified", false],
        [15, "n3", "verified", false],
      ],
    );

    await cluster.nodes[2]!.stop();
    await until("n3 is reported lost", () => cluster.eventsOf(0, "peer-lost").length > 0);
    const whileDown = await repair("repair.compare", { partition: 3 });
    assert.deepEqual([pendingPairCount(whileDown), whileDown.pending.down], [2, 1]);
    const down = await client.admin(nodeId("n3"), "repair.status", {}, TIMEOUT_MS);
    assert.ok("kind" in down && down.code === "UNAVAILABLE");
  } finally {
    await client.close();
    await cluster.stop();
  }
});

test("host: an unknown repair method closes the connection, and a stopped node reports no pairs", async () => {
  const cluster = await LocalCluster.start({ count: 1 });
  const raw = new RawConnection(cluster.addresses[0]!);
  raw.sendHandshake();
  raw.send((writer) =>
    encodeAdmin(writer, "adminRequest", { id: 7, method: "repair.status", json: "{}" }),
  );
  await until("response", () => raw.frames.some(({ kind }) => kind === FRAME_KIND.adminResponse));
  raw.send((writer) =>
    encodeAdmin(writer, "adminRequest", { id: 8, method: "repair.other", json: "{}" }),
  );
  await until("closed", () => raw.isClosed);
  assert.equal(raw.frames.filter(({ kind }) => kind === FRAME_KIND.adminResponse).length, 1);
  const { host } = cluster.nodes[0]!;
  await cluster.stop();
  assert.equal(host.repair({ kind: "compare", partition: undefined, from: 0 }).pairs, 0);
});
