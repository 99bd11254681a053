/** The functions that instrumented code calls wherever a mutant differs from the source. */

export const NO_MUTANT = -1;

export class Probes {
  /** The mutants that would have changed a value or skipped a statement. No other can be caught. */
  readonly effective: Set<number> = new Set();
  /** The mutants of operands of `&&` and `||` that have turned out not to be conditions. */
  readonly invalid: Set<number> = new Set();
  /** The number of probe calls, which measures the work of a test on any machine. */
  steps = 0;
  readonly #active: number;
  readonly #stepsMax: number;

  constructor(active: number, stepsMax: number) {
    this.#active = active;
    this.#stepsMax = stepsMax;
  }

  applies(id: number): boolean {
    if (++this.steps > this.#stepsMax) throw new RangeError("the mutant does not terminate");
    if (this.#active === NO_MUTANT) this.effective.add(id);
    return id === this.#active;
  }

  /** The mutant `id` makes the condition true, and the next one makes it false. */
  condition(id: number, value: unknown): unknown {
    if (typeof value === "boolean") return this.applies(value ? id + 1 : id) !== value;
    if (value !== undefined && this.#active === NO_MUTANT) this.invalid.add(id).add(id + 1);
    return this.applies(value ? id + 1 : id) ? !value : value;
  }

  /** The mutant gives the opposite result for equal operands. */
  compare(id: number, left: number, operator: string, right: number): boolean {
    if (left === right) return this.applies(id) !== operator.endsWith("=");
    return operator.startsWith("<") ? left < right : left > right;
  }
}
