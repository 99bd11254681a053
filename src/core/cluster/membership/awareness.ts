/**
 * Lifeguard's local health score. Zero is healthy, and each step up lengthens the probe timers.
 *
 * A node whose own messages are delayed sees failures everywhere. The score therefore rises with
 * every sign of a local problem: a failed probe with no helper to confirm it, helpers that sent no
 * nack, an accusation that had to be refuted, or a local stall. Every successful probe lowers it.
 * The probe interval and timeout are multiplied by the score plus one.
 */
export class Awareness {
  readonly #max: number;
  #score = 0;

  constructor(max: number) {
    this.#max = max;
  }

  get score(): number {
    return this.#score;
  }

  adjust(delta: number): void {
    this.#score = Math.min(Math.max(this.#score + delta, 0), this.#max);
  }

  scaled(ms: number): number {
    return ms * (this.#score + 1);
  }
}
