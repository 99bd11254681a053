import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeMutation, type MutationStep } from "../../model/crdt/mutation.ts";
import { keyOf } from "../../model/ring/key.ts";
import { DEFAULT_CONFIG } from "../../protocol/config.ts";
import { type ClientRequest, clientRequest } from "../../protocol/requests.ts";
import { timeoutMsOf } from "./request-timeout.ts";

function timeoutOf(length: number, fields: Partial<ClientRequest> = {}): number {
  const steps = Array.from({ length }, (): MutationStep => ({ kind: "remove", path: "m" }));
  const value = encodeMutation({ dataType: "set", steps });
  const request = clientRequest({ operation: "mutate", key: keyOf("b", "k"), value, ...fields });
  return timeoutMsOf(request, DEFAULT_CONFIG);
}

test("request timeout: the default grows with the steps of a mutation, up to the limit", () => {
  assert.equal(timeoutOf(999), 1_000);
  assert.equal(timeoutOf(10_000), 11_000);
  assert.equal(timeoutOf(65_536), 60_000);
  assert.equal(timeoutOf(10_000, { timeoutMs: 50 }), 50);
  assert.equal(timeoutOf(10_000, { operation: "put" }), 1_000);
});
