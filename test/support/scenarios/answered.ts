/** Helpers that run a simulation until a client operation completes. */
import assert from "node:assert/strict";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";

/** Longer than any request timeout. */
const COMPLETION_TIMEOUT_MS = 5_000;

/** Runs until the operation completes, with any outcome. */
export function answered(sim: Simulation, operation: ClientOperation): ClientOperation {
  assert.ok(sim.runUntil(() => operation.isDone, { within: COMPLETION_TIMEOUT_MS }));
  return operation;
}

/** Runs until the operation completes, and asserts that it succeeded. */
export function done(sim: Simulation, operation: ClientOperation): ClientOperation {
  answered(sim, operation);
  assert.equal(operation.entry.status, "ok", operation.entry.code);
  return operation;
}
