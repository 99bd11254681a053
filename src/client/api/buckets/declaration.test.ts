import assert from "node:assert/strict";
import { test } from "node:test";
import { Catalogue } from "../../../core/model/buckets/catalogue.ts";
import { keyOf } from "../../../core/model/keys/key.ts";
import { failed } from "../../../core/protocol/outcomes.ts";
import { clientRequest } from "../../../core/protocol/requests.ts";
import { retryBudget } from "../../../core/retry/retries.ts";
import type { RequestBackend } from "../../request/backend.ts";
import { Call } from "../../request/call.ts";
import { confirmInCatalogue, Declaration, Declarations } from "./declaration.ts";

const DYNAMO = new Catalogue([["b", { kind: "dynamo" }]]);

/** Returns the kinds that the requests of a first call state, and then the code of its error. */
function firstCallRefusedAt(epoch: number): Promise<unknown[]> {
  const stated: unknown[] = [];
  const backend: RequestBackend = {
    catalogue: DYNAMO,
    catalogueEpoch: 5,
    submit: ({ statedKind }, settle) => {
      const refusal = failed("KIND_MISMATCH", "", { got: epoch });
      setImmediate(settle, statedKind === undefined ? failed("WRONG_TYPE", "") : refusal);
      return stated.push(statedKind);
    },
    cancel: () => {},
    close: async () => {},
  };
  return new Promise((resolve) => {
    const scope = { backend, retryBudget: retryBudget(), isClosed: false };
    const request = clientRequest({ operation: "get", key: keyOf("b", "k") });
    const reject = (error: unknown): void => resolve([...stated, (error as { code: string }).code]);
    const call = new Call(scope, request, {}, { read: () => [], resolve, reject });
    const store = new Declarations(backend, async () => {});
    call.kindCheck = new Declaration(store, "b", { kind: "dynamo" });
    call.start();
  });
}

test("declaration: a refusal of the kind counts only if its node is not outdated", async () => {
  assert.deepEqual(await firstCallRefusedAt(5), ["dynamo", "KIND_MISMATCH"]);
  assert.deepEqual(await firstCallRefusedAt(4), ["dynamo", undefined, "WRONG_TYPE"]);
});

test("declaration: a handle waits for the switch before it reports the other kind", async () => {
  const fenced = DYNAMO.withPlacement("b", { move: { stage: "fenced" } as never });
  const catalogues = [DYNAMO, fenced, fenced, Catalogue.EMPTY];
  const backend = {
    layout: () => ({ catalogue: catalogues[0] }),
    refreshLayout: async () => void catalogues.shift(),
  };
  const declarer = { declare: () => assert.fail("nothing needs a declaration") };
  await confirmInCatalogue(backend as never, declarer, "b", { kind: "linearizable" });
  assert.equal(catalogues.length, 1);
});
