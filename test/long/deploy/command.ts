/** Runs the programs that the deployment tests drive. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";

export interface CommandOptions {
  readonly input?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** The expected exit code. Default: 0. */
  readonly exitCode?: number;
}

const TIMEOUT_MS = 20 * 60_000;

/** Returns the trimmed stdout. Rejects with all output if the exit code is not the expected one. */
export async function run(
  program: string,
  args: readonly string[],
  { input, env, exitCode = 0 }: CommandOptions = {},
): Promise<string> {
  const child = spawn(program, args, { env: { ...process.env, ...env } });
  const timer = setTimeout(() => child.kill(), TIMEOUT_MS);
  // A program that exits without reading its input is reported by its exit code.
  child.stdin.on("error", () => {}).end(input);
  try {
    const closed = once(child, "close");
    const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), closed]);
    if (child.exitCode === exitCode) return stdout.trim();
    const result = child.exitCode ?? child.signalCode;
    throw new Error(`${program} ${args.join(" ")} ended with ${result}\n${stdout}${stderr}`);
  } finally {
    clearTimeout(timer);
  }
}

/** Runs the CLI of this checkout. */
export function gramme(args: readonly string[], options?: CommandOptions): Promise<string> {
  return run(process.execPath, ["dist/bin/gramme.js", ...args], options);
}

/** Prints the output of a command that helps to explain a failure. It never rejects. */
export async function printOutput(output: Promise<string>): Promise<void> {
  console.error(await output.catch(String));
}

/** Runs one named step and prints its duration. */
export async function step<T>(name: string, action: () => Promise<T>): Promise<T> {
  const startedAt = performance.now();
  console.log(`... ${name}`);
  const result = await action();
  console.log(`ok  ${name} (${Math.round((performance.now() - startedAt) / 1_000)} s)`);
  return result;
}
