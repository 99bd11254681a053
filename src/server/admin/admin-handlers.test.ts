import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyReport } from "../../core/cluster/rebalance/admin.ts";
import { nodeId } from "../../core/model/ring/node-id.ts";
import type { TargetHints } from "../../core/replication/handoff/admin.ts";
import { PROBLEM_LENGTH_MAX, RESULT_ITEMS_MAX } from "../../net/admin-methods.ts";
import type { Host } from "../runtime/host.ts";
import {
  type AdminHandlers,
  createAdminHandlers,
  createSuspendedAdminHandlers,
} from "./admin-handlers.ts";

function handlersOf(host: Partial<Host>): AdminHandlers {
  return createAdminHandlers(host as Host);
}

test("admin handlers: a long hint report keeps the targets with the most keys", async () => {
  const targets = Array.from({ length: RESULT_ITEMS_MAX + 10 }, (_, keys): TargetHints => {
    const target = nodeId(`n${keys}`);
    return { target, keys, bytes: 1, state: "waiting", downMs: undefined, rowsPerSecond: 0 };
  });
  const report = await handlersOf({ hints: () => ({ isCounted: true, targets }) })["hints.list"](
    {},
  );
  assert.deepEqual(report.targets, targets.slice(10).toReversed());
});

test("admin handlers: long layout reports and rejection messages are truncated", async () => {
  const length = RESULT_ITEMS_MAX + 1;
  const wait = { node: nodeId("n1"), reason: "down", partitions: 1 } as const;
  const transfer = { partition: 1, waitsFor: undefined, rows: 0, bytes: 0 };
  const waits = Array.from({ length }, () => wait);
  const transfers = Array.from({ length }, () => transfer);
  const handlers = handlersOf({ layoutReport: () => ({ ...emptyReport(7), waits, transfers }) });
  assert.deepEqual(await handlers["layout.status"]({}), {
    ...emptyReport(7),
    waits: waits.slice(1),
    transfers: transfers.slice(1),
  });
  const problem = "é".repeat(PROBLEM_LENGTH_MAX);
  const suspended = createSuspendedAdminHandlers(1, `${problem}é`);
  assert.deepEqual(await suspended["layout.pause"]({}), { kind: "rejected", problem });
});
