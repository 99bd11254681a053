import assert from "node:assert/strict";
import { test } from "node:test";
import type { Backend } from "../../client/request/backend.ts";
import { keyOf } from "../../core/model/ring/key.ts";
import { COLLECTION_BUSY_DETAIL, failed } from "../../core/protocol/outcomes.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import { WaitingBackend } from "./waiting-backend.ts";

test("waiting backend: waits for a loading collection, but not for lasting overload", async (t) => {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const details = [COLLECTION_BUSY_DETAIL, COLLECTION_BUSY_DETAIL, "too many requests"];
  const submit: Backend["submit"] = (_, settle) => {
    nowMs += 60_000;
    queueMicrotask(() => settle(failed("OVERLOADED", details.shift()!)));
    return 1;
  };
  const backend = new WaitingBackend({ submit } as Backend);
  const request = clientRequest({ operation: "query", key: keyOf("b", "k") });
  const outcome = await new Promise((resolve) => {
    backend.submit(request, resolve);
  });
  assert.deepEqual(outcome, failed("OVERLOADED", "too many requests"));
});
