/** Tests client-side throttling against an overloaded node. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { layoutResponse } from "#src/core/cluster/rebalance/messages.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { forwardResponse } from "#src/core/protocol/messages.ts";
import { failed } from "#src/core/protocol/outcomes.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import type { CallOutcome } from "#src/core/retry/call-outcome.ts";
import { FakeNode } from "../../support/fake-node.ts";

const GET = clientRequest({ operation: "get", key: keyOf("test", "a") });

test("remote client: throttles requests to a node that rejects them all, and reports it", async () => {
  const full = await FakeNode.start((message, layout) => {
    if (message.kind === "layout-request") return layoutResponse(layout);
    if (message.kind !== "forward-request") return undefined;
    return forwardResponse(
      message.request.id,
      failed("OVERLOADED", "no room", { retryAfterMs: 5 }),
    );
  });
  const client = await RemoteClient.connect([full.address]);
  const outcomes: CallOutcome[] = [];
  const send = (): Promise<CallOutcome> => new Promise((resolve) => client.submit(GET, resolve));
  for (let count = 0; count < 20; count++) {
    outcomes.push(...(await Promise.all(Array.from({ length: 10 }, send))));
  }
  assert.ok(outcomes.every((each) => each.kind === "failed" && each.code === "OVERLOADED"));
  const kept = outcomes.filter((each) => each.kind === "failed" && each.throttled === "throttle");
  const asked = full.received.filter(({ kind }) => kind === "forward-request").length;
  assert.equal(asked + kept.length, 200);
  // The first ten are sent, the first of each later ten, and about three of the other 171.
  assert.ok(asked >= 29 && asked < 60, `${asked} were sent`);
  await client.close();
  await full.stop();
});
