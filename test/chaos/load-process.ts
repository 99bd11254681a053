/** The other end of a client's process: orders go in turn, each waits for its answer. */
import { type ChildProcess, spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { ownEnvironment } from "./chaos-node.ts";
import type { LoadCommand, LoadSettings, LoadResponse } from "./load-main.ts";

const PROGRAM = fileURLToPath(new URL("load-main.js", import.meta.url));

export class LoadProcess {
  readonly #child: ChildProcess;
  readonly #awaited: ((request: LoadResponse) => void)[] = [];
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
      env: ownEnvironment(),
    });
    this.#child.stderr!.setEncoding("utf8").on("data", (text: string) => (this.#stderr += text));
    this.#child.on("message", (request: LoadResponse) => this.#awaited.shift()?.(request));
    this.#child.once("exit", (code) => {
      this.#ended = { problem: `the process of a client ended with ${code}: ${this.#stderr}` };
      for (const answer of this.#awaited.splice(0)) answer(this.#ended);
    });
  }

  async command(command: LoadCommand): Promise<LoadResponse> {
    const request = this.#next();
    // When the channel is closed, the end of the process has answered already, or will.
    this.#child.send(command, () => {});
    const answer = await request;
    if (answer.problem !== undefined) throw new Error(answer.problem);
    return answer;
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
