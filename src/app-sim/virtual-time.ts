/**
 * Runs promises in the virtual time of a simulation.
 *
 *     run the cluster until a callback is due ─▶ call it ─▶ let promises settle ─▶ repeat
 *
 * Application code never runs inside a node, and virtual time stands still while it runs.
 */
import type { ClientClock } from "../client/request/clock.ts";
import type { Random } from "../core/base/random.ts";
import { setImmediate } from "../net/real-timers.ts";
import type { Simulation } from "../sim/cluster/simulation.ts";
import { EPOCH_WALL_MS } from "../sim/cluster/wall-clock.ts";

export class VirtualTime implements ClientClock {
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #due: (() => void)[] = [];
  /** The callbacks that have been neither called nor canceled. */
  readonly #expected = new Set<object>();

  constructor(sim: Simulation, random: Random) {
    this.#sim = sim;
    this.#random = random;
  }

  /** True if nothing in the simulation can resume application code. */
  get isIdle(): boolean {
    return this.#expected.size === 0;
  }

  now(): number {
    return this.#sim.now;
  }

  wallMs(): number {
    return EPOCH_WALL_MS + Math.floor(this.#sim.now);
  }

  random(): number {
    return this.#random.fraction();
  }

  after(ms: number, action: () => void): () => void {
    const { fire, cancel } = this.expect(action);
    // Like a real timer, it takes at least 1 ms. Otherwise a polling loop would stop the time.
    this.#sim.after(ms >= 1 ? ms : 1, fire);
    return cancel;
  }

  /** Registers a callback. `fire` makes it due, and is safe to call from inside a node. */
  expect(action: () => void): { readonly fire: () => void; readonly cancel: () => void } {
    const token = {};
    this.#expected.add(token);
    return {
      fire: () => void this.#due.push(() => this.#expected.delete(token) && action()),
      cancel: () => void this.#expected.delete(token),
    };
  }

  /** Runs for `ms`, or until `isDone`, which is checked whenever application code has run. */
  async run(ms: number, isDone: () => boolean = () => false): Promise<void> {
    const end = this.#sim.now + ms;
    for (;;) {
      // Node.js runs all pending promise reactions before an immediate.
      await new Promise((resolve) => setImmediate(resolve));
      if (isDone()) return;
      const within = end - this.#sim.now;
      if (!this.#sim.runUntil(() => this.#due.length > 0, { within })) return;
      for (const callback of this.#due.splice(0)) callback();
    }
  }
}
