/**
 * `gramme dev --detach`: runs the same command again as a background process that writes to a log.
 * The foreground process waits until the cluster is ready, prints the log so far, and exits.
 */
import { spawn } from "node:child_process";
import { closeSync, openSync, readFileSync } from "node:fs";
import { devLogPath, prepareDevFiles } from "../shared/dev-control.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { waitForParentExit } from "../shared/stop-signal.ts";

const BACKGROUND_VARIABLE = "DETACHED_GRAMME_DEV";

export function isBackgroundProcess(): boolean {
  return process.env[BACKGROUND_VARIABLE] !== undefined;
}

export async function runInBackground(basePort: number): Promise<void> {
  await prepareDevFiles(basePort);
  const path = devLogPath(basePort);
  const log = openSync(path, "w", 0o600);
  const child = spawn(process.execPath, [...process.execArgv, ...process.argv.slice(1)], {
    detached: true,
    windowsHide: true,
    env: { ...process.env, [BACKGROUND_VARIABLE]: "1" },
    stdio: ["ignore", log, log, "ipc"],
  });
  closeSync(log);
  const failureCode = await new Promise<number | undefined>((resolve, reject) => {
    child.once("message", () => resolve(undefined));
    child.once("exit", (code) => resolve(code || EXIT.unavailable));
    child.once("error", reject);
  });
  (failureCode === undefined ? process.stdout : process.stderr).write(readFileSync(path));
  process.exitCode = failureCode;
  if (child.connected) child.disconnect();
  child.unref();
}

/** The background process's connection to the foreground process. */
export class Foreground {
  /** Resolves if the foreground process ends before `release`, for example after Ctrl-C. */
  readonly interrupted: Promise<void>;
  #isReleased = false;

  constructor() {
    this.interrupted = new Promise((resolve) => {
      void waitForParentExit().then(() => {
        if (!this.#isReleased) resolve();
      });
    });
    // The channel must not keep this process alive after a failed start.
    process.channel?.unref();
  }

  /** Lets the foreground process exit. */
  release(): void {
    this.#isReleased = true;
    process.send?.("ready", () => {});
  }
}
