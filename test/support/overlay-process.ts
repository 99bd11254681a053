/**
 * Runs an overlay node in a child process that tests can kill. This file is also its entry point.
 */
import { type ChildProcess, fork } from "node:child_process";
import { fileURLToPath } from "node:url";
import { openOverlay } from "gramme";
import type { OverlayOptions } from "gramme";

const FILE = fileURLToPath(import.meta.url);

export class OverlayProcess {
  readonly address: string;
  readonly #child: ChildProcess;

  private constructor(child: ChildProcess, address: string) {
    this.#child = child;
    this.address = address;
  }

  static async start(options: OverlayOptions): Promise<OverlayProcess> {
    const child = fork(FILE, [JSON.stringify(options)]);
    const address = await new Promise<string>((resolve, reject) => {
      child.once("message", (result) => resolve(result as string));
      child.once("exit", (code) => reject(new Error(`the node exited with ${code}`)));
    });
    return new OverlayProcess(child, address);
  }

  /** Uses SIGKILL, so the node does not notify its peers. */
  async kill(): Promise<void> {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return;
    const ended = new Promise((resolve) => this.#child.once("exit", resolve));
    this.#child.kill("SIGKILL");
    await ended;
  }
}

if (process.argv[1] === FILE) {
  const node = await openOverlay(JSON.parse(process.argv[2]!) as OverlayOptions);
  process.send!(node.status().address);
  // The parent process has exited.
  process.once("disconnect", () => process.exit());
}
