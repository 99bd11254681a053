/** Tests `gramme safe-to-stop` during a restart that loses the data of a node. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import type { StopVerdict } from "#src/core/node/reports/safe-to-stop.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";

test("safe-to-stop: fails while a peer is down, and succeeds once it is refilled", async () => {
  const [http = 0, ...ports] = await freePorts(4);
  const peers = ports.map((port, index) => `n${index}=${at(port)}`).join(",");
  const start = (index: number): Promise<RunningProcess> => {
    const args = ["start", "--id", `n${index}`, "--listen", at(ports[index]!), "--peers", peers];
    return RunningProcess.start(index === 0 ? [...args, "--http", at(http)] : args);
  };
  const nodes = await Promise.all([0, 1, 2].map(start));
  const cluster = ["--node", at(ports[0]!), "--timeout", "5000"];
  const endpoint = `http://${at(http)}/v1/safe-to-stop`;
  try {
    assert.equal((await gramme(["put", "k", "v", "-w", "all", ...cluster])).code, 0);
    assert.deepEqual(await (await fetch(endpoint)).json(), { safe: true, reasons: [] });
    assert.equal((await gramme(["safe-to-stop", "n9", ...cluster])).code, 2);

    await nodes[2]!.stop();
    const unsafe = await gramme(["safe-to-stop", "n0", "--json", ...cluster]);
    assert.equal(unsafe.code, 3);
    assert.ok((JSON.parse(unsafe.stdout) as StopVerdict).reasons.includes("n2 is unreachable"));
    assert.equal((await fetch(endpoint)).status, 503);
    const view = (await (await fetch(`http://${at(http)}/v1/cluster`)).json()) as ClusterView;
    assert.deepEqual([view.totals.availability, view.unavailablePartitions], [2 / 3, []]);
    assert.ok(view.nodes[2]!.lastSeenMs! > 0 && view.totals.storedBytes > 0);

    const waiting = gramme(["safe-to-stop", "n0", "--wait", "60000", ...cluster]);
    nodes[2] = await start(2);
    assert.equal((await waiting).stdout.trim(), "n0 is safe to stop");
    const { stdout } = await gramme(["status", "--json", ...cluster]);
    const { refill, notReady, condition } = (JSON.parse(stdout) as { nodes: NodeStatus[] })
      .nodes[2]!;
    assert.deepEqual(refill, {
      remaining: 0,
      completed: 256,
      checkedRows: 0,
      rows: 1,
      waitsFor: [],
      damagedAt: [],
      damagedKeys: [],
    });
    assert.deepEqual([notReady, condition.w, condition.hasVote], [[], "quorum", true]);
  } finally {
    await Promise.all(nodes.map((node) => node.stop()));
  }
});
