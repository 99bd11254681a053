/**
 * How far a long job is: one line that is written over on a terminal, a line every few seconds
 * elsewhere. On stderr, since it is no result.
 */
import { printStderr, formatDuration } from "./output.ts";

const BAR_COLUMNS = 12;
const REDRAW_INTERVAL_MS = 100;
const LOG_INTERVAL_MS = 5_000;

export class Progress {
  readonly #total: number;
  readonly #unit: string;
  readonly #startedAt: number = performance.now();
  readonly #isTerminal: boolean = process.stderr.isTTY;
  #done = 0;
  #reportedAt = 0;

  constructor(total: number, unit: string) {
    this.#total = total;
    this.#unit = unit;
  }

  /** One more is done. */
  step(extra = ""): void {
    this.#done += 1;
    this.update(extra);
  }

  /** Nothing more is done, and there may be other news. */
  update(extra = ""): void {
    const now = performance.now();
    const everyMs = this.#isTerminal ? REDRAW_INTERVAL_MS : LOG_INTERVAL_MS;
    if (now - Math.max(this.#reportedAt, this.#isTerminal ? 0 : this.#startedAt) < everyMs) return;
    this.#reportedAt = now;
    const line = this.#line(now - this.#startedAt, extra);
    if (this.#isTerminal) process.stderr.write(`\r\u001b[K${this.#renderBar(line)}`);
    else printStderr(line);
  }

  end(): void {
    if (this.#isTerminal && this.#reportedAt > 0) process.stderr.write("\r\u001b[K");
  }

  /** One that is longer than the terminal is wide could not be written over. */
  #renderBar(line: string): string {
    const filled = Math.min(BAR_COLUMNS, Math.floor((BAR_COLUMNS * this.#done) / this.#total));
    const bar = "█".repeat(filled).padEnd(BAR_COLUMNS, "░");
    return `${bar} ${line}`.slice(0, (process.stderr.columns || Infinity) - 1);
  }

  #line(elapsedMs: number, extra: string): string {
    const parts = [`${this.#done} of ${this.#total} ${this.#unit}`];
    const leftMs = (elapsedMs / this.#done) * (this.#total - this.#done);
    if (this.#done > 0) parts.push(`${formatDuration(leftMs)} left`);
    return [...parts, ...(extra === "" ? [] : [extra])].join(", ");
  }
}
