/** Starts the headless shell of Chromium, which needs about half the CPU time of the browser. */
import { execFileSync } from "node:child_process";
import { type Browser, chromium } from "playwright-core";
import { debianProgram, type Program } from "../../support/programs.ts";

export const CHROMIUM: Program = debianProgram("chromium-headless-shell");

export function launchChromium(): Promise<Browser> {
  if (CHROMIUM.skip) throw new Error(CHROMIUM.skip);
  const executablePath = execFileSync("which", [CHROMIUM.path], { encoding: "utf8" }).trim();
  return chromium.launch({ executablePath });
}
