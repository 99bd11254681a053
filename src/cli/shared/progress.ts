/**
 * Shows the progress of a long operation on stderr: one line redrawn in place on a terminal, or a
 * new line every few seconds otherwise.
 */
import { printStderr, formatDuration } from "./output.ts";

const BAR_COLUMNS = 12;
const REDRAW_INTERVAL_MS = 100;
const LOG_INTERVAL_MS = 5_000;

export class Progress {
  /** While this is true, no time estimate is shown. */
  isBlocked = false;
  readonly #total: number;
  readonly #unit: string;
  readonly #startedAt: number = performance.now();
  readonly #isTerminal: boolean = process.stderr.isTTY;
  #done = 0;
  #reportedAt = 0;

  /** A `total` of Infinity is unknown. There is then neither a bar nor an estimate. */
  constructor(total: number, unit: string) {
    this.#total = total;
    this.#unit = unit;
  }

  /** Counts one more item as done. */
  step(extra = ""): void {
    this.#done += 1;
    this.update(extra);
  }

  advanceTo(done: number, extra = ""): void {
    this.#done = done;
    this.update(extra);
  }

  /** Refreshes the display without counting an item. */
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

  /** Truncates to the terminal width, because a wrapped line cannot be redrawn. */
  #renderBar(line: string): string {
    const filled = Math.min(BAR_COLUMNS, Math.floor((BAR_COLUMNS * this.#done) / this.#total));
    const bar = "█".repeat(filled).padEnd(BAR_COLUMNS, "░");
    const shown = this.#total === Infinity ? line : `${bar} ${line}`;
    return shown.slice(0, (process.stderr.columns || Infinity) - 1);
  }

  #line(elapsedMs: number, extra: string): string {
    const isKnown = this.#total !== Infinity;
    const parts = [`${Math.floor(this.#done)}${isKnown ? ` of ${this.#total}` : ""} ${this.#unit}`];
    const leftMs = (elapsedMs / this.#done) * Math.max(0, this.#total - this.#done);
    if (this.isBlocked) parts.push("blocked");
    else if (isKnown && this.#done > 0) parts.push(`${formatDuration(leftMs)} left`);
    return [...parts, ...(extra === "" ? [] : [extra])].join(", ");
  }
}
