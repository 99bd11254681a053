/**
 * Keeps a value up to date with the files that it is loaded from, such as a certificate or the
 * tokens. If changed files are unusable, for example during their replacement, the previous value
 * stays in use.
 */
import { statSync } from "node:fs";

/** The result of a reload. The settings of a node report theirs in the same form. */
export type ReloadEvent =
  /** `summary` says what has changed. */
  | { readonly kind: "reloaded"; readonly subject: ReloadSubject; readonly summary: string }
  /** Nothing has changed. */
  | { readonly kind: "reload-failed"; readonly subject: ReloadSubject; readonly problem: string };

export type ReloadSubject = "settings" | "certificate" | "tokens";
export type ReloadListener = (event: ReloadEvent) => void;

export interface WatchedFilesDeps<Value> {
  readonly subject: ReloadSubject;
  readonly paths: readonly string[];
  /** Throws an error that names the file and its problem. */
  readonly load: () => Value;
  readonly summarize: (next: Value, previous: Value) => string;
  readonly onReload: ReloadListener | undefined;
}

export class WatchedFiles<Value> {
  readonly #deps: WatchedFilesDeps<Value>;
  #value: Value;
  #fingerprint: string;
  #checkedAt: number = performance.now();
  /** The problem of the latest attempt, which is reported only once. */
  #problem: string | undefined = undefined;

  /** Throws the error of `load`. */
  constructor(deps: WatchedFilesDeps<Value>) {
    this.#deps = deps;
    this.#fingerprint = fingerprintOf(deps.paths);
    this.#value = deps.load();
  }

  /** Returns the value, and first checks the files unless it has done so within `ageMsMax`. */
  get(ageMsMax = 0): Value {
    const now = performance.now();
    if (now - this.#checkedAt < ageMsMax) return this.#value;
    this.#checkedAt = now;
    const fingerprint = fingerprintOf(this.#deps.paths);
    // A failed attempt is repeated, because its cause may not have been in the files.
    if (fingerprint !== this.#fingerprint) this.#reload(fingerprint);
    return this.#value;
  }

  #reload(fingerprint: string): void {
    const { subject, load, summarize, onReload } = this.#deps;
    const previous = this.#value;
    try {
      this.#value = load();
    } catch (error) {
      const problem = (error as Error).message;
      if (problem !== this.#problem) onReload?.({ kind: "reload-failed", subject, problem });
      this.#problem = problem;
      return;
    }
    this.#fingerprint = fingerprint;
    this.#problem = undefined;
    onReload?.({ kind: "reloaded", subject, summary: summarize(this.#value, previous) });
  }
}

/** Returns a text that changes when a file is written or replaced, including through a symlink. */
function fingerprintOf(paths: readonly string[]): string {
  const fingerprints = paths.map((path) => {
    try {
      const { ino, mtimeMs, size } = statSync(path);
      return `${ino}/${mtimeMs}/${size}`;
    } catch {
      return "unreadable";
    }
  });
  return fingerprints.join(" ");
}
