/** Starts the Chromium that is installed on this machine. */
import { execFileSync } from "node:child_process";
import { type Browser, chromium } from "playwright-core";
import { debianProgram, type Program } from "../../support/programs.ts";

export const CHROMIUM: Program = debianProgram("chromium");

export function launchChromium(): Promise<Browser> {
  if (CHROMIUM.skip) throw new Error(CHROMIUM.skip);
  const executablePath = execFileSync("which", [CHROMIUM.path], { encoding: "utf8" }).trim();
  return chromium.launch({ executablePath });
}
