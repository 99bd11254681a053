/**
 * One metric by name: its numbers, one for each combination of labels.
 *
 *     gramme_requests_total    get, found      12
 *                              put, stored      7
 *
 * Labels are few and short lists: operations, reasons, members. Never a key or a value. Should one
 * grow all the same, what is new is counted under "other" (law 7). Two labels are enough for all,
 * and as arguments they cost no allocation.
 */
import { BOUNDS_MS, Durations } from "./durations.ts";

export type MetricType = "counter" | "gauge" | "histogram";

export interface Described {
  readonly name: string;
  readonly type: MetricType;
  /** What it counts, as a phrase. */
  readonly meaning: string;
  readonly labels: readonly string[];
}

const SERIES_MAX = 1_024;
const OTHER = "other";

abstract class Family<Cell> implements Described {
  abstract readonly type: MetricType;
  readonly name: string;
  readonly meaning: string;
  readonly labels: readonly string[];
  readonly #cells: Map<string, Map<string, Cell>> = new Map();
  #count = 0;

  constructor(name: string, meaning: string, labels: readonly string[]) {
    this.name = name;
    this.meaning = meaning;
    this.labels = labels;
  }

  /** As Prometheus reads it. */
  *lines(): Iterable<string> {
    yield `# HELP ${this.name} ${this.meaning}`;
    yield `# TYPE ${this.name} ${this.type}`;
    // What counts without labels is there from the beginning, so that the first event is a step.
    if (this.labels.length === 0 && this.type !== "gauge") this.cell("", "");
    for (const [one, others] of this.#cells) {
      for (const [other, cell] of others) yield* this.linesOf(this.#labelled(one, other), cell);
    }
  }

  protected abstract make(): Cell;
  protected abstract linesOf(labels: string, cell: Cell): Iterable<string>;

  protected cell(one: string, other: string): Cell {
    const known = this.#cells.get(one)?.get(other);
    if (known !== undefined) return known;
    const isFull = this.#count >= SERIES_MAX && one !== OTHER;
    return isFull ? this.cell(OTHER, other === "" ? "" : OTHER) : this.#add(one, other);
  }

  protected forget(): void {
    this.#cells.clear();
    this.#count = 0;
  }

  #add(one: string, other: string): Cell {
    let others = this.#cells.get(one);
    if (others === undefined) this.#cells.set(one, (others = new Map()));
    const cell = this.make();
    others.set(other, cell);
    this.#count++;
    return cell;
  }

  #labelled(...values: readonly string[]): string {
    return this.labels.map((label, index) => `${label}="${escaped(values[index]!)}"`).join(",");
  }
}

interface Value {
  value: number;
}

abstract class Values extends Family<Value> {
  protected override make(): Value {
    return { value: 0 };
  }

  protected override *linesOf(labels: string, { value }: Value): Iterable<string> {
    yield `${this.name}${labels === "" ? "" : `{${labels}}`} ${value}`;
  }
}

/** Events, counted where they are noticed. */
export class Counter extends Values {
  override readonly type = "counter";

  add(amount: number, one = "", other = ""): void {
    this.cell(one, other).value += amount;
  }
}

/** What is known elsewhere, and looked at when somebody asks. */
export class Reading extends Values {
  override readonly type: "counter" | "gauge";

  constructor(type: "counter" | "gauge", ...described: ConstructorParameters<typeof Values>) {
    super(...described);
    this.type = type;
  }

  set(value: number, one = "", other = ""): void {
    this.cell(one, other).value = value;
  }

  /** Before it is read anew: who is gone has no number any more. */
  clear(): void {
    this.forget();
  }
}

export class Histogram extends Family<Durations> {
  override readonly type = "histogram";

  observe(ms: number, one = "", other = ""): void {
    this.cell(one, other).observe(ms);
  }

  protected override make(): Durations {
    return new Durations();
  }

  protected override *linesOf(labels: string, durations: Durations): Iterable<string> {
    const { counts, count, sumMs } = durations;
    const head = labels === "" ? "" : `${labels},`;
    let below = 0;
    for (const [index, boundMs] of BOUNDS_MS.entries()) {
      below += counts[index]!;
      yield `${this.name}_bucket{${head}le="${boundMs / 1_000}"} ${below}`;
    }
    yield `${this.name}_bucket{${head}le="+Inf"} ${count}`;
    const tail = labels === "" ? "" : `{${labels}}`;
    yield `${this.name}_sum${tail} ${sumMs / 1_000}`;
    yield `${this.name}_count${tail} ${count}`;
  }
}

function escaped(value: string): string {
  return value.replace(/[\\"\n]/g, (char) => (char === "\n" ? "\\n" : `\\${char}`));
}
