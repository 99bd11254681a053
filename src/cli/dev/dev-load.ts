/** The light, steady load that the console can start. It uses the generator of `gramme bench`. */
import { type LoadPlan, runLoad } from "../bench/load.ts";
import { nativeTarget } from "../bench/target.ts";
import { connectToCluster } from "../shared/cluster.ts";

/** A load that was forgotten ends after `seconds`. */
const PLAN: LoadPlan = {
  operation: "mixed",
  rate: 200,
  inFlight: 256,
  keys: 1_000,
  seconds: 600,
  warmUpSeconds: 0,
};
const VALUE = new TextEncoder().encode("This value was written by the load generator.");
const CONNECT_TIMEOUT_MS = 2_000;

export class DevLoad {
  #run: AbortController | undefined = undefined;

  get isRunning(): boolean {
    return this.#run?.signal.aborted === false;
  }

  async start(addresses: readonly string[]): Promise<void> {
    if (this.isRunning) return;
    const run = (this.#run = new AbortController());
    try {
      const client = await connectToCluster(addresses, CONNECT_TIMEOUT_MS);
      const workload = { keys: PLAN.keys, value: VALUE, r: "default", w: "default" } as const;
      const target = nativeTarget(client, workload);
      void runLoad(target, { ...PLAN, signal: run.signal }).finally(() => {
        run.abort();
        target.close();
      });
    } catch (error) {
      run.abort();
      throw error;
    }
  }

  stop(): void {
    this.#run?.abort();
  }
}
