import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "../../core/model/node-id.ts";
import { unavailable } from "../../core/retry/call-outcome.ts";
import { FakeRows } from "../scan/fake-rows.fixture.ts";
import { type AdminBackend, CatalogueClient } from "./catalogue-client.ts";

const layout = new FakeRows().layout();
const AGREED = { kind: "agreed", epoch: 2 };

/** Returns a client whose requests for a change get the results of `respond`. */
function clientOf(respond: (node: NodeId | undefined) => object): CatalogueClient {
  const admin = async (node: NodeId | undefined, method: string): Promise<object> =>
    method === "bucket.change" ? respond(node) : { epoch: 2 };
  return new CatalogueClient({ layout: () => layout, admin } as AdminBackend);
}

for (const failure of [
  unavailable("the connection was lost"),
  { kind: "unknown" },
  { kind: "outdated", epoch: 1 },
  { kind: "unavailable", needed: 2, got: 1 },
]) {
  test(`catalogue client: a change is retried after the result ${failure.kind}`, async () => {
    let failuresLeft = 5;
    const client = clientOf(() => (failuresLeft-- > 0 ? failure : AGREED));
    assert.deepEqual(await client.change("b", { maxKeys: 5 }), { maxKeys: 5 });
  });
}

test("catalogue client: a node that cannot reach the voters is left, and not asked again", async () => {
  let askedCount = 0;
  const client = clientOf((node) => {
    if (node !== undefined) return AGREED;
    askedCount++;
    return new Promise(() => {});
  });
  await client.change("b", { maxKeys: 5 });
  await client.change("b", { maxKeys: 6 });
  assert.equal(askedCount, 1);
});

test("catalogue client: a rejection and a closed store are not retried", async () => {
  for (const [result, code] of [
    [{ kind: "rejected", problem: "no" }, "INVALID_ARGUMENT"],
    [{ ...unavailable("closed"), isFinal: true }, "CLOSED"],
  ] as const) {
    let askedCount = 0;
    await assert.rejects(clientOf(() => (askedCount++, result)).change("b", {}), { code });
    assert.equal(askedCount, 1);
  }
});

test("catalogue client: a change as of an epoch is not repeated after another change", async () => {
  let askedCount = 0;
  const client = clientOf(() => (askedCount++ === 0 ? { kind: "outdated", epoch: 2 } : AGREED));
  await assert.rejects(client.changeAsOf(1, "b", { sharded: null }), { code: "CONFLICT" });
});
