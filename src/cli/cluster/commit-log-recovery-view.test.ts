import assert from "node:assert/strict";
import { test } from "node:test";
import { type CallFailure, unavailable } from "../../core/retry/call-outcome.ts";
import { balancedPlacement } from "../../core/model/ring/placement/balanced-placement.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeId, nodeOf, processIndexOf } from "../../core/model/node-id.ts";
import { planLayout } from "../../core/model/ring/placement/placement.ts";
import { EMPTY_LOG_RECOVERY_REPORT, type LogRecoveryReport } from "../../core/commit-log/admin.ts";
import { CommitLogRecoveryView } from "./commit-log-recovery-view.ts";

const NO_RESPONSE = unavailable("it does not answer");
const LOST: LogRecoveryReport = { ...EMPTY_LOG_RECOVERY_REPORT, partitions: 3 };

/** Builds a view from the responses of the processes of n1, n2 and n3, in that order. */
async function viewOf(
  ...responses: readonly (LogRecoveryReport | CallFailure)[]
): Promise<CommitLogRecoveryView> {
  const ids = ["n1", "n2", "n3"].map(nodeId);
  const processes = responses.length / ids.length;
  const layout = planLayout(balancedPlacement, {
    epoch: 1,
    clusterId: "test",
    replicas: 3,
    partitionCount: 16,
    nodes: ids.map((id) => ({ id, address: "", weight: 1, zone: "", processes })),
  });
  assert.ok(layout instanceof Layout);
  const admin = (id: NodeId): Promise<LogRecoveryReport | CallFailure> => {
    return Promise.resolve(responses[ids.indexOf(nodeOf(id)) * processes + processIndexOf(id)]!);
  };
  return CommitLogRecoveryView.fetch({ layout: () => layout, admin }, "list", 10);
}

test("log recovery view: a node counts as recovered only when it reports so", async () => {
  const recovering = new Set(["n2"]);
  const hasRecovered = async (
    ...responses: readonly (LogRecoveryReport | CallFailure)[]
  ): Promise<boolean> => {
    return (await viewOf(...responses)).haveRecovered(recovering);
  };
  assert.equal(
    await hasRecovered(EMPTY_LOG_RECOVERY_REPORT, LOST, EMPTY_LOG_RECOVERY_REPORT),
    false,
  );
  assert.equal(
    await hasRecovered(EMPTY_LOG_RECOVERY_REPORT, NO_RESPONSE, EMPTY_LOG_RECOVERY_REPORT),
    false,
  );
  assert.equal(
    await hasRecovered(EMPTY_LOG_RECOVERY_REPORT, EMPTY_LOG_RECOVERY_REPORT, NO_RESPONSE),
    true,
  );
  assert.equal(
    await hasRecovered(EMPTY_LOG_RECOVERY_REPORT, EMPTY_LOG_RECOVERY_REPORT, LOST),
    false,
  );
});

test("log recovery view: combines the processes of a node", async () => {
  const waitingFor = (id: string): LogRecoveryReport => {
    return { ...LOST, waits: [{ node: nodeId(id), reason: "down", partitions: 2 }] };
  };
  const idle = EMPTY_LOG_RECOVERY_REPORT;
  const view = await viewOf(waitingFor("n3"), waitingFor("n3~p1"), idle, idle, idle, NO_RESPONSE);
  assert.deepEqual(
    view.nodes.map(({ id, state, partitions }) => `${id} ${state} ${partitions}`),
    ["n1 up 6", "n2 up 0", "n3 down 0"],
  );
  assert.deepEqual(
    view.recovering.map(({ waits }) => waits),
    [[{ node: "n3", reason: "down", partitions: 4 }]],
  );
});
