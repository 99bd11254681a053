/** A simulated cluster without hints that stores one map, and the requests that use it. */
import assert from "node:assert/strict";
import { type MutationStep, encodeMutation } from "#src/core/model/crdt/mutation.ts";
import { encodeQuery } from "#src/core/model/crdt/query.ts";
import type { Key } from "#src/core/model/ring/key.ts";
import type { NodeId } from "#src/core/model/ring/node-id.ts";
import { type ClientRequest, clientRequest } from "#src/core/protocol/requests.ts";
import type { CallOutcome } from "#src/core/retry/call-outcome.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/index.ts";

export const KEY: Key = keyIn("overwrite", "map");
export const SUMMARY: Uint8Array = encodeQuery({
  dataType: "hash",
  paths: undefined,
  select: { kind: "summary" },
});

export type Fields = Pick<ClientRequest, "operation"> & Partial<ClientRequest>;

export function start(size: number, options: Partial<SimulationOptions> = {}): Simulation {
  const sim = new Simulation({
    seed: 1,
    nodes: 3,
    wire: true,
    config: { hintedHandoff: false },
    ...options,
  });
  sim.runFor(1_000);
  mutate(sim, puts(0, size));
  return sim;
}

export function send(
  sim: Simulation,
  fields: Fields,
  node: NodeId = sim.replicas(KEY)[0]!,
): CallOutcome {
  const operation = sim.client("c").send(clientRequest({ ...fields, key: KEY }), node);
  sim.runUntil(() => operation.isDone, { within: 5_000 });
  sim.runFor(10);
  assert.notEqual(operation.outcome!.kind, "failed", JSON.stringify(operation.outcome));
  return operation.outcome!;
}

export function puts(from: number, to: number): readonly MutationStep[] {
  return Array.from({ length: to - from }, (_, at) => {
    return { kind: "put", path: `f${from + at}`, value: Uint8Array.of(1), when: "always" };
  });
}

export function mutate(sim: Simulation, steps: readonly MutationStep[], node?: NodeId): void {
  send(sim, { operation: "mutate", value: encodeMutation({ dataType: "hash", steps }) }, node);
}

export function sizeOf(sim: Simulation, node?: NodeId): number {
  const outcome = send(sim, { operation: "query", value: SUMMARY }, node);
  assert.equal(outcome.kind, "parts");
  return outcome.summary?.size ?? 0;
}
