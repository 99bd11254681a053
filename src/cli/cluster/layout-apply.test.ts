import assert from "node:assert/strict";
import { test } from "node:test";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { emptyReport } from "../../core/cluster/rebalance/admin.ts";
import { nodeId } from "../../core/model/node-id.ts";
import { initialLayout, resolveSettings } from "../../server/config/node-settings.ts";
import { applyLayout } from "./layout-apply.ts";
import type { ApplyFlags } from "./layout-flags.ts";

const peers = [1, 2, 3].map((n) => ({ id: `n${n}`, address: `127.0.0.1:740${n}` }));
const layout = initialLayout(resolveSettings({ id: "n3", listen: "127.0.0.1:7403", peers }));

test("layout apply: does not submit the loss of a member that the client reaches", async () => {
  const client = {
    layout: () => layout,
    admin: (_node: unknown, method: string) => {
      assert.equal(method, "layout.status");
      return Promise.resolve(emptyReport(layout.epoch));
    },
  };
  const lost = [nodeId("n1"), nodeId("n2")];
  const flags: Partial<ApplyFlags> = { remove: lost, replicas: 1, acceptDataLoss: lost };
  await assert.rejects(
    applyLayout(client as unknown as RemoteClient, flags as ApplyFlags, 1_000),
    /n1 is running, so it cannot be declared lost/,
  );
});

test("layout apply: plans again for a minute while other changes outdate its plan", async (t) => {
  let submitted = 0;
  t.mock.method(performance, "now", () => submitted * 1_000);
  const client = {
    layout: () => layout,
    admin: (_node: unknown, method: string) => {
      if (method === "layout.status") return Promise.resolve(emptyReport(layout.epoch));
      return Promise.resolve({ kind: "outdated", epoch: layout.epoch + ++submitted });
    },
  };
  const flags: Partial<ApplyFlags> = { remove: [nodeId("n1")], replicas: 2 };
  await assert.rejects(
    applyLayout(client as unknown as RemoteClient, flags as ApplyFlags, 1_000),
    /the layout is now at epoch \d+; nothing was changed/,
  );
  assert.equal(submitted, 60);
});
