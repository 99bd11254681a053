/** Copies a data directory the way `tar` does. */
import { cpSync, lstatSync } from "node:fs";

/** Omits the lock socket of a running or killed node, which `cpSync` cannot copy. */
export function copyDirectory(from: string, to: string): void {
  cpSync(from, to, { recursive: true, filter: (path) => !lstatSync(path).isSocket() });
}
