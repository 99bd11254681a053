/** The parent's handle on a client process (`load-main.ts`). Responses arrive in command order. */
import { type ChildProcess, spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { childEnvironment } from "./chaos-node.ts";
import type { LoadCommand, LoadSettings, LoadResponse } from "./load-main.ts";

const PROGRAM = fileURLToPath(new URL("load-main.js", import.meta.url));

export class LoadProcess {
  readonly #child: ChildProcess;
  readonly #awaited: ((response: LoadResponse) => void)[] = [];
  #stderr = "";
  #ended: LoadResponse | undefined = undefined;

  static async start(namespace: string, settings: LoadSettings): Promise<LoadProcess> {
    const load = new LoadProcess(namespace, settings);
    const { problem } = await load.#next();
    if (problem !== undefined) throw new Error(problem);
    return load;
  }

  private constructor(namespace: string, settings: LoadSettings) {
    const program = [process.execPath, PROGRAM, JSON.stringify(settings)];
    this.#child = spawn("ip", ["netns", "exec", namespace, ...program], {
      stdio: ["ignore", "ignore", "pipe", "ipc"],
      env: childEnvironment(),
    });
    this.#child.stderr!.setEncoding("utf8").on("data", (text: string) => (this.#stderr += text));
    this.#child.on("message", (response: LoadResponse) => this.#awaited.shift()?.(response));
    this.#child.once("exit", (code) => {
      this.#ended = { problem: `a client process exited with ${code}: ${this.#stderr}` };
      for (const response of this.#awaited.splice(0)) response(this.#ended);
    });
  }

  async command(command: LoadCommand): Promise<LoadResponse> {
    const pending = this.#next();
    // If the channel is closed, the exit handler resolves the response.
    this.#child.send(command, () => {});
    const response = await pending;
    if (response.problem !== undefined) throw new Error(response.problem);
    return response;
  }

  destroy(): void {
    this.#child.kill("SIGKILL");
  }

  #next(): Promise<LoadResponse> {
    if (this.#ended !== undefined) return Promise.resolve(this.#ended);
    return new Promise((resolve) => {
      this.#awaited.push(resolve);
    });
  }
}
