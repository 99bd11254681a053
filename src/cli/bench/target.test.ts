import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { nativeTarget } from "./target.ts";

test("bench: native puts and gets have the timeout of the command", () => {
  const timeouts: number[] = [];
  const backend = { submit: ({ timeoutMs }: ClientRequest) => timeouts.push(timeoutMs) };
  const workload = { keys: 1, value: new Uint8Array(1), r: "default", w: "default" } as const;
  const target = nativeTarget(backend as never, workload, 20_000);
  for (const isPut of [true, false]) target.send(isPut, 0, () => {});
  assert.deepEqual(timeouts, [20_000, 20_000]);
});
