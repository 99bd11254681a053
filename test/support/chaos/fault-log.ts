/** A timestamped JSON Lines log of the faults and phases of a run, for diagnosing findings. */
import { appendFileSync } from "node:fs";

export class FaultLog {
  readonly file: string;
  readonly #now: () => number;
  readonly #show: ((line: string) => void) | undefined;

  constructor(file: string, now: () => number, show?: (line: string) => void) {
    this.file = file;
    this.#now = now;
    this.#show = show;
  }

  record(description: string, details: Readonly<Record<string, unknown>> = {}): void {
    const line = JSON.stringify({ atMs: Math.round(this.#now()), event: description, ...details });
    appendFileSync(this.file, `${line}\n`);
    this.#show?.(line);
  }
}
