/** Formats commands so that they work when pasted into another terminal. */
import { basename, delimiter, dirname } from "node:path";

/** Returns a `gramme` command line that starts the program in the way that this process started. */
export function grammeCommand(
  args: readonly string[],
  script: string = process.argv[1]!,
  env: NodeJS.ProcessEnv = process.env,
): string {
  return [...programOf(script, env), ...args].map(quote).join(" ");
}

function programOf(script: string, env: NodeJS.ProcessEnv): readonly string[] {
  // npm adds node_modules/.bin to the PATH, but only for its own child processes.
  const isLocal = basename(dirname(script)) === ".bin" || env["npm_package_name"] === "gramme";
  if (isLocal && env["npm_command"] !== undefined) return ["npx", "gramme"];
  const isOnPath = (env["PATH"] ?? "").split(delimiter).includes(dirname(script));
  return isOnPath && basename(script) === "gramme" ? ["gramme"] : ["node", script];
}

function quote(word: string): string {
  if (/^[\w@%+=:,./-]+$/.test(word)) return word;
  return process.platform === "win32" ? `"${word}"` : `'${word.replaceAll("'", "'\\''")}'`;
}
