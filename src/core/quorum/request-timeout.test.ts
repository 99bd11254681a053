import assert from "node:assert/strict";
import { test } from "node:test";
import { callOf } from "../commands/command.ts";
import { HDEL } from "../commands/hashes.ts";
import { keyOf } from "../model/keys/key.ts";
import { DEFAULT_CONFIG } from "../protocol/config.ts";
import { type ClientRequestInit, clientRequest } from "../protocol/requests.ts";
import { timeoutMsOf } from "./request-timeout.ts";

function timeoutOf(length: number, fields: Partial<ClientRequestInit> = {}): number {
  const body = callOf(HDEL, new Array<Uint8Array>(length).fill(Uint8Array.of(1)));
  const request = clientRequest({ operation: "mutate", key: keyOf("b", "k"), body, ...fields });
  return timeoutMsOf(request, DEFAULT_CONFIG);
}

test("request timeout: the default grows with the parts of a mutation, up to the limit", () => {
  assert.equal(timeoutOf(999), 1_000);
  assert.equal(timeoutOf(10_000), 11_000);
  assert.equal(timeoutOf(65_536), 60_000);
  assert.equal(timeoutOf(10_000, { timeoutMs: 50 }), 50);
  assert.equal(timeoutOf(10_000, { operation: "put" }), 1_000);
});
