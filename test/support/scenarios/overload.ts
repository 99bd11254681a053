/**
 * Simulates a temporary overload and measures the effect on clients.
 *
 *     request rate       ▁▁▁▁▁▁▁▁██████████████▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁      the trigger and its end
 *     success rate       ▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁      expected
 *                        ▁▁▁▁▁▁▁▁                                      a metastable failure
 *
 * The load is open-loop: requests arrive at a set rate regardless of earlier outcomes. After the
 * trigger, a cluster can stay overloaded by its own work on requests that have timed out and on
 * their retries. Every input costs a node the same time, even if it is rejected.
 */
import { Random } from "#src/core/base/random.ts";
import type { NodeConfig } from "#src/core/protocol/config.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";

export interface OverloadOptions {
  readonly seed: number;
  readonly config?: Partial<NodeConfig>;
  /** The slowdown factor. An input normally takes 0.05 ms, so 40 makes it 2 ms. */
  readonly slowdown: number;
  /** Requests per second before and after the trigger. */
  readonly baseRate: number;
  /** Requests per second during the trigger. */
  readonly peakRate: number;
  readonly triggerMs: number;
  readonly afterMs: number;
}

export interface OverloadWindow {
  readonly fromMs: number;
  readonly requests: number;
  /** Successes among the requests sent in this window. */
  readonly succeeded: number;
  readonly rejected: number;
  readonly p99Ms: number;
}

const WINDOW_MS = 5_000;
const BEFORE_MS = 15_000;
const CLIENTS = 40;
const KEYS = 200;
const RETRIES = 3;
const NODES = 3;

/** Returns 5 s windows, of which the first three precede the trigger. */
export function overloadScenario(options: OverloadOptions): readonly OverloadWindow[] {
  const { seed, slowdown, baseRate, peakRate, triggerMs, afterMs } = options;
  const sim = new Simulation({ seed, nodes: NODES, config: options.config ?? {} });
  for (const name of sim.nodes) sim.node(name).slow(slowdown);
  const random = new Random(seed).fork("overload");
  const clients = Array.from({ length: CLIENTS }, (_, index) => sim.client(`c${index}`));
  const requests: ClientOperation[] = [];
  const startMs = sim.now;
  const triggerEndMs = BEFORE_MS + triggerMs;
  const endMs = triggerEndMs + afterMs;
  const sendRequest = (): void => {
    const atMs = sim.now - startMs;
    if (atMs >= endMs) return;
    const key = `k${random.integer(KEYS)}`;
    const client = random.pick(clients);
    const requestOptions = { node: random.pick(sim.nodes), retries: RETRIES };
    requests.push(
      random.chance(0.5)
        ? client.get(key, requestOptions)
        : client.put(key, `v${atMs}`, requestOptions),
    );
    const isTriggered = atMs >= BEFORE_MS && atMs < triggerEndMs;
    sim.after(random.exponential(1_000 / (isTriggered ? peakRate : baseRate)), sendRequest);
  };
  sendRequest();
  sim.runFor(endMs + WINDOW_MS);
  return Array.from({ length: endMs / WINDOW_MS }, (_, index) => {
    const fromMs = index * WINDOW_MS;
    return windowOf(
      fromMs,
      requests.filter(({ entry }) => {
        const atMs = entry.invokedAt - startMs;
        return atMs >= fromMs && atMs < fromMs + WINDOW_MS;
      }),
    );
  });
}

function windowOf(fromMs: number, requests: readonly ClientOperation[]): OverloadWindow {
  const succeeded = requests.filter(({ entry }) => entry.status === "ok");
  const latenciesMs = succeeded.map(({ entry }) => entry.completedAt! - entry.invokedAt);
  latenciesMs.sort((left, right) => left - right);
  return {
    fromMs,
    requests: requests.length,
    succeeded: succeeded.length,
    rejected: requests.filter(({ entry }) => entry.code === "OVERLOADED").length,
    p99Ms: latenciesMs[Math.floor(latenciesMs.length * 0.99)] ?? 0,
  };
}
