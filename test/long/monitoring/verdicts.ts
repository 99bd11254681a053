/** Compares the verdicts of the CLI, HTTP, gRPC and the metrics. */
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import { Admin } from "#src/gateway/grpc/generated/gramme/v1/admin_pb.ts";
import { gramme } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { skipReason } from "../../support/faults/small-disks.ts";
import type { TroubledCluster } from "../../support/clusters/troubled-cluster.ts";

export const skip: string | false = skipReason();
const EXIT_CODES = { healthy: 0, degraded: 8, unavailable: 3 };

export function cli(cluster: TroubledCluster, ...args: string[]): ReturnType<typeof gramme> {
  return gramme([...args, "--node", cluster.nodes.addresses[0]!, "--timeout", "2000"]);
}

export async function statusOf(cluster: TroubledCluster, path: string, index = 0): Promise<number> {
  return (await fetch(`http://${cluster.http[index]}/${path}`)).status;
}

/** Omits what changes between two queries, and the notices, which come and go. */
function summaryOf(view: ClusterView): object {
  const { verdict, epoch, quorum, unavailablePartitions, linksDown, regions, change } = view;
  const problems = view.problems.filter(({ level }) => level !== "notice");
  const nodes = view.nodes.map(({ id, address, state }) => [id, address, state]);
  return {
    verdict,
    problems,
    epoch,
    quorum,
    unavailablePartitions,
    linksDown,
    regions,
    change,
    nodes,
  };
}

/** Waits until the CLI, HTTP, gRPC and the metrics all report this level and these problems. */
export function expectVerdict(
  cluster: TroubledCluster,
  level: ClusterView["verdict"]["level"],
  ...ids: readonly string[]
): Promise<ClusterView> {
  const admin = createClient(Admin, createGrpcTransport({ baseUrl: `http://${cluster.grpc[0]}` }));
  return eventually(`the verdict ${level}`, async () => {
    const view = await cluster.view();
    assert.equal(view.verdict.level, level, JSON.stringify(view.problems));
    const found = view.problems.map(({ id }) => id);
    for (const id of ids) assert.ok(found.includes(id), `${id} is not in ${found.join()}`);
    const metrics = await (await fetch(`http://${cluster.http[0]}/metrics`)).text();
    assert.ok(metrics.includes(`gramme_health{level="${level}"} 1`));
    for (const id of ids) {
      assert.match(metrics, new RegExp(`gramme_problems{code="${id.split(" ")[0]}"} [1-9]`));
    }
    const described = await admin.describeCluster({});
    assert.equal(described.level, level);
    assert.deepEqual(summaryOf(described.cluster as unknown as ClusterView), summaryOf(view));
    const { code, stdout } = await cli(cluster, "status", "--check", "--json");
    assert.deepEqual(
      summaryOf((JSON.parse(stdout) as { cluster: ClusterView }).cluster),
      summaryOf(view),
    );
    assert.equal(code, EXIT_CODES[level]);
    return view;
  });
}

/** Requires the same answer from the CLI and from HTTP. */
export async function isSafeToStop(cluster: TroubledCluster, index: number): Promise<boolean> {
  const { code } = await cli(cluster, "safe-to-stop", `n${index}`);
  assert.equal(await statusOf(cluster, "v1/safe-to-stop", index), code === 0 ? 200 : 503);
  return code === 0;
}
