/**
 * The process of a simulated client. The client library takes its time, timers and randomness from
 * global functions. While code runs in this process, those functions are replaced with ones that
 * use the virtual time and the seed, so the library needs no hooks for the simulator.
 *
 * The functions are restored before `run` returns. This suffices because the library handles a call
 * for a key with callbacks, and without promises.
 */
import type { Random } from "#src/core/base/random.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { EPOCH_WALL_MS } from "#src/sim/cluster/wall-clock.ts";

/** The monotonic clock of a real process is well past 0 when it connects. */
const ORIGIN_MS = 1_000;

/** The methods of a Node.js timer that the library uses. */
class VirtualTimer {
  isCanceled = false;

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }
}

type Replacement = readonly [owner: object, name: string, replacement: unknown];

export class VirtualProcess {
  readonly #sim: Simulation;
  readonly #replacements: readonly Replacement[];

  constructor(sim: Simulation, random: Random) {
    this.#sim = sim;
    const { offsetMsMax } = sim.settings.wall;
    const wallOriginMs = EPOCH_WALL_MS + random.between(-offsetMsMax, offsetMsMax);
    const cancel = (timer?: VirtualTimer): void => {
      if (timer !== undefined) timer.isCanceled = true;
    };
    const startTimer = (repeats: boolean) => {
      return (action: (...args: unknown[]) => void, ms: number, ...args: unknown[]) => {
        // Like a real timer, it takes at least 1 ms.
        return this.#start(new VirtualTimer(), Math.max(1, ms), () => action(...args), repeats);
      };
    };
    this.#replacements = [
      [performance, "now", () => ORIGIN_MS + sim.now],
      [Date, "now", () => wallOriginMs + Math.floor(sim.now)],
      [Math, "random", () => random.fraction()],
      [globalThis, "setImmediate", (action: () => void) => this.after(0, action)],
      [globalThis, "setTimeout", startTimer(false)],
      [globalThis, "setInterval", startTimer(true)],
      [globalThis, "clearTimeout", cancel],
      [globalThis, "clearInterval", cancel],
    ];
  }

  /** Runs code of the client library. It must not run a node or advance the virtual time. */
  run<Result>(action: () => Result): Result {
    const originals = this.#replacements.map(([owner, name, replacement]): Replacement => {
      const original: unknown = Reflect.get(owner, name);
      Reflect.set(owner, name, replacement);
      return [owner, name, original];
    });
    try {
      return action();
    } finally {
      for (const [owner, name, original] of originals) Reflect.set(owner, name, original);
    }
  }

  /** Like `run`, after `ms` virtual milliseconds. */
  after(ms: number, action: () => void): void {
    this.#sim.after(ms, () => this.run(action));
  }

  #start(timer: VirtualTimer, ms: number, action: () => void, repeats: boolean): VirtualTimer {
    this.#sim.after(ms, () => {
      if (timer.isCanceled) return;
      if (repeats) this.#start(timer, ms, action, repeats);
      this.run(action);
    });
    return timer;
  }
}
