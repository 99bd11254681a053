import assert from "node:assert/strict";
import { test } from "node:test";
import { expectedCause } from "../../support/chaos/soak/availability.ts";

test("soak: the fault of one node explains only its own Redis clients and unknown Dynamo writes", () => {
  const call = { feature: "transaction", code: "OUTCOME_UNKNOWN", host: undefined };
  const kill = { kind: "kill", nodes: [2, 0, 1] } as const;
  assert.equal(expectedCause(call, []), undefined);
  assert.equal(expectedCause(call, [kill]), undefined);
  assert.equal(expectedCause({ ...call, host: 1 }, [kill]), undefined);
  assert.ok(expectedCause({ ...call, feature: "counter" }, [kill]));
  assert.equal(expectedCause({ ...call, feature: "counter" }, []), undefined);
  assert.ok(expectedCause({ ...call, host: 2 }, [kill]));
  assert.ok(expectedCause(call, [{ ...kill, kind: "split" }]));
});
