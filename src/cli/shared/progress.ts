/**
 * Shows the progress of a long operation on stderr: one line redrawn in place on a terminal, or a
 * new line every few seconds otherwise.
 */
import { printStderr, formatDuration } from "./output.ts";

const BAR_COLUMNS = 12;
const REDRAW_INTERVAL_MS = 100;
const LOG_INTERVAL_MS = 3_000;

/** The steps of a command share the interval, so that no step begins with a longer gap. */
let loggedAt: number | undefined = undefined;

export class ProgressLine {
  readonly #startedAt: number = performance.now();
  readonly #isTerminal: boolean = process.stderr.isTTY;
  #reportedAt = 0;

  /** Without a `fraction`, there is no bar. `text` is called only if the line is due. */
  show(fraction: number | undefined, text: (elapsedMs: number) => string): void {
    const now = performance.now();
    const everyMs = this.#isTerminal ? REDRAW_INTERVAL_MS : LOG_INTERVAL_MS;
    const shownAt = this.#isTerminal ? this.#reportedAt : (loggedAt ??= this.#startedAt);
    if (now - shownAt < everyMs) return;
    this.#reportedAt = loggedAt = now;
    const line = text(now - this.#startedAt);
    if (this.#isTerminal) process.stderr.write(`\r\u001b[K${withBar(fraction, line)}`);
    else printStderr(line);
  }

  end(): void {
    if (this.#isTerminal && this.#reportedAt > 0) process.stderr.write("\r\u001b[K");
  }
}

/** Truncates to the terminal width, because a wrapped line cannot be redrawn. */
function withBar(fraction: number | undefined, line: string): string {
  const filled = Math.min(BAR_COLUMNS, Math.floor(BAR_COLUMNS * (fraction ?? 0)));
  const bar = "█".repeat(filled).padEnd(BAR_COLUMNS, "░");
  const shown = fraction === undefined ? line : `${bar} ${line}`;
  return shown.slice(0, (process.stderr.columns || Infinity) - 1);
}

/** Counts items of about equal cost, and estimates the remaining time from them. */
export class Progress extends ProgressLine {
  readonly #total: number;
  readonly #unit: string;
  #done = 0;

  /** A `total` of Infinity is unknown. There is then neither a bar nor an estimate. */
  constructor(total: number, unit: string) {
    super();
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
    const fraction = this.#total === Infinity ? undefined : this.#done / this.#total;
    this.show(fraction, (elapsedMs) => this.#line(elapsedMs, extra));
  }

  #line(elapsedMs: number, extra: string): string {
    const isKnown = this.#total !== Infinity;
    const parts = [`${Math.floor(this.#done)}${isKnown ? ` of ${this.#total}` : ""} ${this.#unit}`];
    const leftMs = (elapsedMs / this.#done) * Math.max(0, this.#total - this.#done);
    if (isKnown && this.#done > 0) parts.push(`${formatDuration(leftMs)} left`);
    return [...parts, ...(extra === "" ? [] : [extra])].join(", ");
  }
}
