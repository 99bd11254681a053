/**
 * Downloads Keyv's adapter suite from npm into a temporary folder. Its package depends on Vitest
 * and SQLite without importing them, so it is unpacked next to the packages that it does import.
 */
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import type { Keyv, KeyvStorageAdapter } from "keyv";

type Suite = (vitest: object, keyv: typeof Keyv, createStore: () => KeyvStorageAdapter) => void;

const { devDependencies } = JSON.parse(readFileSync("package.json", "utf8")) as {
  readonly devDependencies: { readonly keyv: string };
};
const SUITE = "@keyv/test-suite@2.1.2";
const IMPORTS = [
  `keyv@${devDependencies.keyv}`,
  "bignumber.js@11.2.0",
  "json-bigint@1.0.0",
  "timekeeper@2.3.1",
];

/** Returns the parts of the suite that apply to a storage adapter, by name. */
export async function downloadKeyvSuites(): Promise<Record<string, Suite>> {
  const cwd = mkdtempSync(join(tmpdir(), "gramme-keyv-"));
  const run = async (program: string, ...args: string[]): Promise<string> =>
    (await promisify(execFile)(program, args, { cwd })).stdout.trim();
  const flags = ["--prefix", cwd, "--ignore-scripts", "--no-audit", "--prefer-offline"];
  try {
    await run("npm", "install", ...flags, ...IMPORTS);
    await run("tar", "-xzf", await run("npm", "pack", ...flags, SUITE));
    const entryPoint = pathToFileURL(join(cwd, "package/dist/index.js")).href;
    const suites = (await import(entryPoint)) as Record<"default" | "keyvIteratorTests", Suite>;
    return { keyvTestSuite: suites.default, keyvIteratorTests: suites.keyvIteratorTests };
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}
