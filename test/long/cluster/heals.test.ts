/** Real clusters replace dead nodes without an operator, and take them back when they return. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, text } from "gramme/client";
import { gramme } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { GrowingCluster, output } from "../../support/clusters/growing-cluster.ts";
import { expectMembers, expectRows, KEYS, ownArgs } from "./healing.ts";

test("replacement: a standby takes over, and the node returns without its deleted keys", async (t) => {
  const gc = ["--set", "tombstones.gcEpochMs=500"];
  const cluster = await GrowingCluster.start(3, 4, [], { ownArgs: () => [...ownArgs(), ...gc] });
  t.after(() => cluster.end());
  const store = await connect(cluster.addresses.slice(1, 3));
  t.after(() => store.close());
  const bucket = store.bucket("items", text, { quorums: "strict" });
  for (let i = 0; i < KEYS; i++) await bucket.put(`k${i}`, `v${i}`, { w: "all" });
  assert.equal((await cluster.layoutJson(["maintenance", "on"]))["maintenance"], true);
  assert.match((await cluster.layout(["show"])).stderr, /no dead node is replaced/);
  // The standby's only seed is the node that dies, which also leads the changes.
  await output(cluster.launch(3), /n3 is not a member/);
  await cluster.running(0).stop("SIGKILL");
  await eventually("the status gives the reason", async () => {
    const { stdout } = await gramme(["status", "--node", cluster.addresses[2]!]);
    assert.match(stdout, /does not replace n0, because replacements are suspended/);
  });
  assert.match((await cluster.layout(["maintenance", "off"], 1)).stdout, /is active/);
  await expectMembers(cluster, 1, "n1 n2 n3");
  assert.match(cluster.running(1).log, /replace n0, which stays silent, with the standby n3/);

  for (let i = 0; i < KEYS / 2; i++) await bucket.delete(`k${i}`);
  await expectRows(cluster, 1, (3 * KEYS) / 2);
  await output(cluster.launch(0), /before its removal was moved to .*log\.quarantine-1/);
  await expectMembers(cluster, 1, "n0~2 n1 n2 n3");
  for (let i = 0; i < KEYS; i++) {
    assert.equal(await bucket.get(`k${i}`, { r: "all" }), i < KEYS / 2 ? undefined : `v${i}`);
  }

  await cluster.apply(["--remove", "n0"], 1);
  assert.equal(await cluster.ended(0), 0);
  await output(cluster.launch(0), /n0 is not a member of cluster gramme yet/);
});
