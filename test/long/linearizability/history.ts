/** The recorded calls of a run, and their check by the Go program in `porcupine/`. */
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

export type ModelOperation =
  | "get"
  | "set"
  | "swap"
  | "set-if-absent"
  | "delete"
  | "increment"
  | "push"
  | "pop";

export interface RecordedCall {
  readonly client: number;
  readonly key: string;
  readonly operation: ModelOperation;
  readonly argument: string;
  /** A failed call has had no effect. */
  readonly outcome: "ok" | "failed" | "unknown";
  /** The result, which is empty for a missing value, or the message of the error. */
  readonly reply: string;
  readonly startUs: number;
  readonly endUs: number;
}

export interface KeyVerdict {
  readonly key: string;
  readonly result: "Ok" | "Illegal" | "Unknown";
  readonly stuckAtUs: number;
}

/** The clock is monotonic, and starts at the wall time so that it matches the logs of the nodes. */
export function nowUs(): number {
  return Math.round((performance.timeOrigin + performance.now()) * 1_000);
}

/** Writes the history to the directory, and returns Porcupine's verdict on each key. */
export async function checkWithPorcupine(
  calls: readonly RecordedCall[],
  directory: string,
): Promise<readonly KeyVerdict[]> {
  const lines = calls.map((call) => `${JSON.stringify(call)}\n`);
  writeFileSync(join(directory, "history.jsonl"), lines.join(""));
  const { stdout } = await promisify(execFile)("go", ["run", ".", directory], {
    cwd: "test/long/linearizability/porcupine",
    env: { ...process.env, CGO_ENABLED: "0" },
  });
  return JSON.parse(stdout) as KeyVerdict[];
}
