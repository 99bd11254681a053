/**
 * The package version, read from package.json so that it is defined in one place. That file is two
 * folders above the compiled module, both in the repository and in an installed package.
 */
import { readFileSync } from "node:fs";

export const VERSION: string = readVersion();

function readVersion(): string {
  const manifest = readFileSync(new URL("../../package.json", import.meta.url), "utf8");
  const { version } = JSON.parse(manifest) as { readonly version: string };
  return version;
}
