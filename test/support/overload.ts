/**
 * A cluster that gets more to do than it can, for a while, and what becomes of its clients.
 *
 *     asked a second     ▁▁▁▁▁▁▁▁██████████████▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁      the trigger, and its end
 *     answered in time   ▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁      as it should be
 *                        ▁▁▁▁▁▁▁▁                                      a metastable failure
 *
 * Clients do not wait for each other: so many requests a second come, whatever becomes of those
 * before. What keeps such a cluster down when the trigger is over is its own work: for requests
 * that nobody waits for any more, and for those that are asked again because of it. Every input
 * takes a node the same time, refusing one too.
 */
import { Random } from "#src/core/base/random.ts";
import type { NodeConfig } from "#src/core/protocol/config.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";

export interface OverloadOptions {
  readonly seed: number;
  readonly config?: Partial<NodeConfig>;
  /** Of usual speed: an input takes 0.05 ms, and with 40 it takes 2. */
  readonly slowdown: number;
  /** Requests a second, before and after. */
  readonly baseRate: number;
  /** While the trigger lasts. */
  readonly peakRate: number;
  readonly triggerMs: number;
  readonly afterMs: number;
}

export interface OverloadWindow {
  readonly fromMs: number;
  readonly requests: number;
  /** Of those that were asked in this window. */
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

/** Windows of 5 s: the first three are before the trigger. */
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
