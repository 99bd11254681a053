/** The process of one application, which can be paused or killed, and has a wrong wall clock. */
import { VirtualTime } from "#src/app-sim/virtual-time.ts";
import type { Random } from "#src/core/base/random.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";

/** Its callbacks run in the shared virtual time. Its clocks continue during a pause. */
export class ClientProcess extends VirtualTime {
  /** How far the wall clock is ahead of the true time. */
  offsetMs = 0;
  readonly #shared: VirtualTime;
  /** The callbacks that became due during the current pause. */
  #held: (() => void)[] | undefined = undefined;
  #isKilled = false;

  constructor(sim: Simulation, shared: VirtualTime, random: Random) {
    super(sim, random);
    this.#shared = shared;
  }

  get isKilled(): boolean {
    return this.#isKilled;
  }

  get isRunning(): boolean {
    return !this.#isKilled && this.#held === undefined;
  }

  override wallMs(): number {
    return super.wallMs() + this.offsetMs;
  }

  override expect(action: () => void): ReturnType<VirtualTime["expect"]> {
    let isCanceled = false;
    const run = (): void => {
      if (isCanceled || this.#isKilled) return;
      if (this.#held === undefined) action();
      else this.#held.push(run);
    };
    const { fire, cancel } = this.#shared.expect(run);
    return { fire, cancel: () => ((isCanceled = true), cancel()) };
  }

  pause(): void {
    this.#held ??= [];
  }

  resume(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const run of held) run();
  }

  kill(): void {
    this.#isKilled = true;
  }
}
