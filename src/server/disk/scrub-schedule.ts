/**
 * Runs the scrub of an engine at every start and then once a day, and saves its position in the
 * data directory. After a restart, the scrub goes on where it stopped, so that a node that restarts
 * often still verifies its rows, up to the first damaged one that no replica has repaired.
 *
 * The file is not synced. If it is lost, the scrub starts from the beginning.
 */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import type { ScrubResult } from "../../core/storage/log-engine/scrub.ts";

export interface Scrubbed {
  /** Starts a pass at a position that `position` has returned, or at the beginning. */
  scrub(from: string | undefined, done: (result: ScrubResult) => void): void;
  /** Does not pass a damaged row, because a restart before its repair forgets the damage. */
  position(): string | undefined;
}

/** The delay from the end of one scrub to the start of the next. */
const INTERVAL_MS = 24 * 60 * 60 * 1000;
const SAVE_INTERVAL_MS = 5_000;

/**
 * A scrub waits for an unreferenced timer after this many slices. An idle process can exit then,
 * instead of first reading all of its data.
 */
export const SLICES_PER_PAUSE = 32;

export class ScrubSchedule {
  /** The result of the last completed scrub, or undefined if there has been none. */
  last: ScrubResult | undefined = undefined;
  readonly #engine: Scrubbed;
  readonly #file: string;
  #saved: string | undefined;
  #timer: NodeJS.Timeout | undefined = undefined;

  constructor(engine: Scrubbed, file: string) {
    this.#engine = engine;
    this.#file = file;
    this.#saved = ignoringErrors(() => readFileSync(file, "latin1")) || undefined;
    this.#start(this.#saved);
  }

  stop(): void {
    clearTimeout(this.#timer);
    this.#save(this.#engine.position());
  }

  #start(from: string | undefined): void {
    this.#timer = setInterval(() => this.#save(this.#engine.position()), SAVE_INTERVAL_MS).unref();
    this.#engine.scrub(from, (result) => {
      clearInterval(this.#timer);
      this.last = result;
      this.#save(undefined);
      this.#timer = setTimeout(() => this.#start(undefined), INTERVAL_MS).unref();
    });
  }

  #save(position: string | undefined): void {
    if (position === this.#saved) return;
    this.#saved = position;
    ignoringErrors(() => {
      if (position === undefined) rmSync(this.#file);
      else writeFileSync(this.#file, position, { encoding: "latin1", mode: 0o600 });
    });
  }
}

/** A missing file or a full disk only makes a later scrub repeat some work. */
function ignoringErrors<Result>(action: () => Result): Result | undefined {
  try {
    return action();
  } catch {
    return undefined;
  }
}
