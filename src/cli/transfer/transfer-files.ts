/**
 * The files of an import or export, besides its input. Next to `FILE` there can be:
 *
 *     FILE.checkpoint   the state from which --resume continues; removed at the end
 *     FILE.rejects      one JSON line per row that an import has rejected
 *     FILE.omitted      one JSON line per key that an export has left out
 */
import {
  closeSync,
  existsSync,
  fstatSync,
  fsyncSync,
  ftruncateSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { resolve } from "node:path";
import { type Command, Option } from "commander";
import { isJson } from "../../gateway/http/json-text.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { rejectFlags } from "../shared/ignored-input.ts";
import { printStderr } from "../shared/output.ts";
import type { Progress } from "../shared/progress.ts";

export interface FileFlags {
  readonly format?: "ndjson" | "csv";
  readonly rejects?: string;
  readonly resume?: true;
}

export interface RejectsState {
  readonly count: number;
  readonly bytes: number;
}

export const NO_REJECTS: RejectsState = { count: 0, bytes: 0 };
const PRINTED_REJECTS_MAX = 10;
const CHECKPOINT_EVERY_MS = 1_000;

export function fileFlags(command: Command, rejected: string, suffix: string): Command {
  const format = new Option("--format <name>", "file format (default: csv for *.csv, else ndjson)");
  return command
    .addOption(format.choices(["ndjson", "csv"]))
    .option("--rejects <file>", `list the ${rejected} here (default: FILE.${suffix})`)
    .option("--resume", "continue an earlier run that did not finish");
}

export function isCsv(file: string, { format }: FileFlags): boolean {
  return format === undefined ? /\.csv$/i.test(file) : format === "csv";
}

/** Returns whether `file` can be read or written again from the middle, unlike a pipe. */
export function checkIsRegular(command: Command, file: string): boolean {
  if (file !== "-" && resolve(command.opts<FileFlags>().rejects ?? "") === resolve(file)) {
    throw new CommandError(EXIT.usage, `--rejects would overwrite ${file}`, "name another file");
  }
  const stats = withFileErrors(() => statSync(file, { throwIfNoEntry: false }));
  if (file !== "-" && (stats?.isFile() ?? true)) return true;
  rejectFlags(command, ["--resume"], "requires a regular file");
  return false;
}

export function withFileErrors<Result>(use: () => Result): Result {
  try {
    return use();
  } catch (error) {
    throw fileError(error);
  }
}

export function fileError(error: unknown): CommandError {
  const remedy = "check the path, its permissions and the free space";
  return new CommandError(EXIT.storage, (error as Error).message, remedy);
}

/** A file that is only appended to. It keeps its first `bytes`, which a checkpoint covers. */
export class OutputFile implements Disposable {
  bytes: number;
  readonly #descriptor: number;
  readonly #isRegular: boolean;

  constructor(path: string, bytes: number) {
    this.bytes = bytes;
    this.#descriptor = withFileErrors(() => openSync(path, "a"));
    const stats = fstatSync(this.#descriptor);
    this.#isRegular = stats.isFile();
    if (!this.#isRegular) return;
    if (stats.size < bytes) {
      const problem = `${path} is shorter than it was at the checkpoint`;
      throw new CommandError(EXIT.usage, problem, "start again without --resume");
    }
    withFileErrors(() => ftruncateSync(this.#descriptor, bytes));
  }

  append(text: string): void {
    withFileErrors(() => writeFileSync(this.#descriptor, text));
    this.bytes += Buffer.byteLength(text);
  }

  sync(): void {
    if (this.#isRegular) withFileErrors(() => fsyncSync(this.#descriptor));
  }

  [Symbol.dispose](): void {
    closeSync(this.#descriptor);
  }
}

/** Counts what was left out, prints the first reasons, and lists everything in a file. */
export class Rejects implements Disposable {
  count: number;
  readonly path: string | undefined;
  readonly #progress: Progress;
  #file: OutputFile | undefined;

  /** The file is created by the first reject. The list of an earlier run is emptied. */
  constructor(path: string | undefined, { count, bytes }: RejectsState, progress: Progress) {
    this.path = path;
    this.count = count;
    this.#progress = progress;
    if (path !== undefined && (bytes > 0 || existsSync(path))) {
      this.#file = new OutputFile(path, bytes);
    }
  }

  add(subject: string, error: string, document: object): void {
    if (++this.count <= PRINTED_REJECTS_MAX) {
      this.#progress.end();
      printStderr(`${subject}: ${error}`);
    }
    if (this.path === undefined) return;
    this.#file ??= new OutputFile(this.path, 0);
    this.#file.append(`${JSON.stringify({ ...document, error })}\n`);
  }

  /** Makes the list durable, and returns its state for a checkpoint. */
  sync(): RejectsState {
    this.#file?.sync();
    return { count: this.count, bytes: this.#file?.bytes ?? 0 };
  }

  /** Completes a summary that has the number of rejects. */
  get location(): string {
    return this.path === undefined ? "list them with --rejects" : `see ${this.path}`;
  }

  [Symbol.dispose](): void {
    this.#file?.[Symbol.dispose]();
  }
}

export class Checkpoint<State> {
  /** Undefined for a pipe, and after the file could not be written. */
  #path: string | undefined;
  /** Everything that must be the same for a run to continue. */
  readonly #identity: string;
  #savedAt: number = performance.now();

  constructor(file: string | undefined, identity: object) {
    this.#path = file === undefined ? undefined : `${file}.checkpoint`;
    this.#identity = JSON.stringify(identity);
  }

  get isDue(): boolean {
    return performance.now() - this.#savedAt >= CHECKPOINT_EVERY_MS;
  }

  load(): State {
    const path = this.#path!;
    const text = existsSync(path) ? withFileErrors(() => readFileSync(path, "utf8")) : "";
    const saved = Object(isJson(text) && JSON.parse(text)) as { identity?: object; state: State };
    if (JSON.stringify(saved.identity) === this.#identity) return saved.state;
    const problem =
      saved.identity === undefined
        ? `there is no checkpoint in ${path}`
        : `the file, the cluster or the flags have changed since ${path} was written`;
    throw new CommandError(EXIT.usage, problem, "start again without --resume");
  }

  /** A read-only folder prevents only --resume, so it does not end the run. */
  save(state: State): void {
    this.#savedAt = performance.now();
    const path = this.#path;
    if (path === undefined) return;
    try {
      writeFileSync(
        `${path}.new`,
        `{"identity":${this.#identity},"state":${JSON.stringify(state)}}\n`,
      );
      renameSync(`${path}.new`, path);
    } catch (error) {
      printStderr(`warning: this run cannot be resumed: ${(error as Error).message}`);
      this.#path = undefined;
    }
  }

  /** Saves the state of a run that has not finished, and says how to continue. */
  saveLast(state: State, outcome: string): void {
    this.save(state);
    printStderr(this.#path === undefined ? outcome : `${outcome}; continue with --resume`);
  }

  remove(): void {
    const path = this.#path;
    if (path !== undefined) withFileErrors(() => rmSync(path, { force: true }));
  }
}
