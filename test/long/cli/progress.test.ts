/** Progress and plans on real nodes, with all data in one partition. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "gramme";
import { formatStatus } from "#src/cli/cluster/status-view.ts";
import { describeCluster } from "#src/core/node/reports/describe-cluster.ts";
import type { WorkReport } from "#src/core/node/reports/status.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { Dev } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

test("progress: plans and the status count the keys of a grouped bucket", async (t) => {
  const dev = await Dev.start(["--memory"]);
  t.after(() => dev.stop());
  await using db = await connect(dev.addresses, { requestTimeoutMs: 10_000 });
  const bucket = db.group("large").bucket("large", undefined, { conflicts: "newest" });
  for (let key = 0; key < 50; key++) await bucket.put(`${key}`, "x".repeat(1_000), { w: "all" });

  // The new member never starts, so the change stays at its beginning.
  const change = ["--add", `n3=${at((await freePorts(1))[0]!)}`, "--replicas", "4"];
  assert.match((await dev.run(["layout", "plan", ...change])).stdout, /50 keys, 5\d\.\d KiB/);
  await dev.json(["layout", "apply", ...change, "--no-wait"]);
  await eventually("the progress", async () => {
    const copied = /: copied 0 B of 5\d\.\d KiB and 0 of 50 keys$/m;
    assert.match((await dev.run(["status"])).stdout, copied);
    assert.match((await dev.run(["layout"])).stderr, copied);
  });
});

test("progress: the status shows a running bucket move", async (t) => {
  const cluster = await LocalCluster.start({ count: 1 });
  t.after(() => cluster.stop());
  await using db = await connect(cluster.addresses, { requestTimeoutMs: 10_000 });
  const bucket = db.bucket("large");
  await bucket.configure({ group: bucket.name });
  for (let key = 0; key < 5; key++) await bucket.put(`${key}`, key);
  const node = cluster.nodes[0]!;
  let shown = "";
  // The move is too short for a poll, so the status is taken after each of its steps.
  const show = (): void => {
    const [layout, statuses] = [node.layout(), [node.status()]];
    const work = new Map([[node.host.id, node.admin["work.status"]({}) as WorkReport]]);
    const view = describeCluster({ layout, statuses, work, servedBy: "", time: 0 });
    shown += formatStatus(layout, statuses, view);
  };
  node.host.onEvent(({ kind }) => {
    if (kind === "layout-adopted") queueMicrotask(show);
  });
  await bucket.configure({ group: false });
  assert.match(shown, /^bucket large: moving to all partitions: copied .* of \d keys$/m);
});
