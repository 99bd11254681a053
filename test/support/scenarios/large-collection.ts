/** A simulated cluster without hints that stores one map, and the requests that use it. */
import assert from "node:assert/strict";
import { callOf, type CommandCall } from "#src/core/commands/command.ts";
import type { FoundParts, KeySummary } from "#src/core/commands/fields.ts";
import { READ_PARTS } from "#src/core/commands/parts.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { replyOf } from "#src/core/protocol/outcomes.ts";
import { type ClientRequestInit, clientRequest } from "#src/core/protocol/requests.ts";
import type { CallOutcome } from "#src/core/retry/call-outcome.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { translate } from "#src/sim/cluster/command-calls.ts";
import type { Step } from "#src/sim/cluster/commands.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/index.ts";

export const KEY: Key = keyIn("default", "map");
const SUMMARY: CommandCall<FoundParts> = callOf(READ_PARTS, { dataType: "hash", names: [] });
export const QUERY: Fields = { operation: "query", body: SUMMARY };

/** The key is `KEY` by default. */
export type Fields = Omit<ClientRequestInit, "key"> & { readonly key?: Key };

export function start(size: number, options: Partial<SimulationOptions> = {}): Simulation {
  const sim = new Simulation({
    seed: 1,
    nodes: 3,
    wire: true,
    config: { hintedHandoff: false },
    ...options,
  });
  sim.runFor(1_000);
  if (size > 0) mutate(sim, puts(0, size));
  return sim;
}

export function send(
  sim: Simulation,
  fields: Fields,
  node: NodeId = sim.replicas(KEY)[0]!,
): CallOutcome {
  const operation = sim.client("c").send(clientRequest({ key: KEY, ...fields }), node);
  sim.runUntil(() => operation.isDone, { within: 5_000 });
  sim.runFor(10);
  assert.notEqual(operation.outcome!.kind, "failed", JSON.stringify(operation.outcome));
  return operation.outcome!;
}

export function puts(from: number, to: number): readonly Step[] {
  return Array.from({ length: to - from }, (_, at) => {
    return { kind: "put", name: `${from + at}`, value: "1", when: "always" };
  });
}

export function mutation(steps: readonly Step[]): Fields {
  const { call } = translate({ kind: "mutate", key: "map", type: "hash", steps });
  return { operation: "mutate", body: call };
}

export function mutate(sim: Simulation, steps: readonly Step[], node?: NodeId): void {
  send(sim, mutation(steps), node);
}

export function sizeOf(sim: Simulation, node?: NodeId): number {
  return summaryIn(send(sim, QUERY, node)).size;
}

/** Returns the summary in the outcome of `QUERY`. */
export function summaryIn(outcome: CallOutcome): KeySummary {
  assert.equal(outcome.kind, "reply");
  return replyOf(SUMMARY, outcome).summary;
}
