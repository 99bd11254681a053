/** Connects the client API to a simulated cluster, and runs its calls in virtual time. */
import assert from "node:assert/strict";
import { VirtualTime } from "#src/app-sim/virtual-time.ts";
import { Store } from "#src/client/api/store.ts";
import { Random } from "#src/core/base/random.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { BulkService } from "../simulator/queues/bulk-service.ts";
import { ClientProcess } from "../simulator/queues/client-process.ts";
import { ProcessBackend } from "../simulator/queues/process-backend.ts";

// The virtual time would pass while a store loads these modules on first use.
await import("#src/client/api/queues/queue-client.ts");
await import("#src/client/api/indexes/index-reader.ts");
await import("#src/client/scan/key-pages.ts");

export interface SimulatedStores {
  readonly time: VirtualTime;
  readonly connect: () => { readonly db: Store; readonly backend: ProcessBackend };
  /** Runs the cluster until the call has ended. */
  readonly finish: <Result>(call: Promise<Result>) => Promise<Result>;
}

export function simulatedStores(sim: Simulation): SimulatedStores {
  const random = new Random(1);
  const [time, bulk] = [new VirtualTime(sim, random), new BulkService(sim)];
  return {
    time,
    connect: () => {
      const backend = new ProcessBackend(sim, bulk, new ClientProcess(sim, time, random), random);
      return { backend, db: new Store({ backend, rows: backend, status: async () => [] }) };
    },
    finish: async (call) => {
      let isSettled = false;
      void call.catch(() => {}).then(() => (isSettled = true));
      await time.run(60_000, () => isSettled);
      assert.ok(isSettled, "the call has not ended within a minute");
      return call;
    },
  };
}
