import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyReport } from "../../core/cluster/rebalance/admin.ts";
import { targetLayoutOf } from "../../core/model/ring/placement/desired-layout.ts";
import { nodeId } from "../../core/model/node-id.ts";
import type { TargetHints } from "../../core/dynamo/handoff/admin.ts";
import { FORMAT_MAX } from "../../core/wire/format-version.ts";
import type { AdminHandlers } from "../../net/admin-methods.ts";
import { PROBLEM_LENGTH_MAX, RESULT_ITEMS_MAX } from "../../net/admin-rules.ts";
import { initialLayout, resolveSettings } from "../config/node-settings.ts";
import type { Node } from "../../core/node/node.ts";
import type { Host } from "../runtime/host.ts";
import type { SubsystemQueries } from "../runtime/node-queries.ts";
import { createAdminHandlers, createSuspendedAdminHandlers } from "./admin-handlers.ts";

function handlersOf(host: Partial<Host>): AdminHandlers {
  return createAdminHandlers({ emit: () => {}, ...host } as Host);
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
  const transfer = { partition: 1, waitsFor: undefined, rows: 0, bytes: 0, checkedRows: 0 };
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

test("admin handlers: an upgrade is finalized only if all members support its format", async () => {
  const peers = [{ id: "n2", address: "127.0.0.1:7402" }];
  const layout = initialLayout(resolveSettings({ id: "n1", listen: "127.0.0.1:7401", peers }));
  const raised: number[] = [];
  const finalize = async (formatMax?: number, isBehind = false): Promise<string> => {
    const result = await handlersOf({
      id: nodeId("n1"),
      subsystems: { layouts: { isBehind } } as SubsystemQueries,
      layout: () => layout,
      formatMaxOf: () => formatMax,
      raiseFormat: (version) => raised.push(version),
    })["upgrade.finalize"]({});
    return result.kind === "rejected" ? result.problem : result.kind;
  };
  assert.match(await finalize(undefined), /^n1 is not connected to n2/);
  assert.match(await finalize(FORMAT_MAX - 1), /^n2 supports .* upgrade it/);
  assert.match(await finalize(FORMAT_MAX + 1), /^n1 supports .* upgrade it/);
  assert.match(await finalize(FORMAT_MAX, true), /later layout/);
  assert.deepEqual(raised, []);
  assert.equal(await finalize(FORMAT_MAX), "finalized");
  assert.deepEqual(raised, [FORMAT_MAX]);
});

test("admin handlers: a minority of voters needs the layout of every other member", async () => {
  const peers = [1, 2, 3, 4].map((n) => ({ id: `n${n}`, address: `127.0.0.1:740${n}` }));
  const layout = initialLayout(resolveSettings({ id: "n3", listen: "127.0.0.1:7403", peers }));
  const changeLayout: Node["changeLayout"] = (now, next, done) => {
    done(now, { kind: "agreed", layout: next, isOurs: true });
  };
  const declare = async (ids: string[], isUp: boolean, isBehind = false): Promise<string> => {
    const handlers = handlersOf({
      id: nodeId("n3"),
      subsystems: { layouts: { isBehind } } as SubsystemQueries,
      layout: () => layout,
      isConnected: (id) => isUp && id === "n4",
      input: (call) => call({ changeLayout } as Node, 0),
    });
    const joining = { id: nodeId("n5"), address: "127.0.0.1:7405", weight: 1, zone: "" };
    const nodes = [...layout.nodes.filter(({ id }) => !ids.includes(id)), joining];
    const target = { ...targetLayoutOf(layout), nodes };
    const lost = ids.map((id) => nodeId(id));
    const result = await handlers["layout.change"]({ baseEpoch: layout.epoch, target, lost });
    return result.kind === "rejected" ? result.problem : result.kind;
  };
  assert.match(await declare(["n1", "n2"], false), /n3 cannot reach n4, which may have a later/);
  assert.match(await declare(["n1", "n2"], true, true), /n3 is still fetching a later layout/);
  assert.equal(await declare(["n1", "n2"], true), "agreed");
  assert.equal(await declare(["n1"], false), "agreed");
});
