/** The parent's handle on a client process. Responses arrive in command order. */
import { type ChildProcess, spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { childEnvironment } from "./chaos-node.ts";

/** Every response has a `problem` if the command has failed. */
export interface MayFail {
  readonly problem?: string;
}

export class LoadProcess<Command extends object, Response extends MayFail> {
  readonly #child: ChildProcess;
  readonly #awaited: ((response: MayFail) => void)[] = [];
  #stderr = "";
  #ended: MayFail | undefined = undefined;

  /** The program gets the settings as JSON in its first argument. */
  constructor(namespace: string, main: URL, settings: object) {
    const program = [process.execPath, fileURLToPath(main), JSON.stringify(settings)];
    this.#child = spawn("ip", ["netns", "exec", namespace, ...program], {
      stdio: ["ignore", "ignore", "pipe", "ipc"],
      env: childEnvironment(),
    });
    this.#child.stderr!.setEncoding("utf8").on("data", (text: string) => (this.#stderr += text));
    this.#child.on("message", (response: MayFail) => this.#awaited.shift()?.(response));
    this.#child.once("exit", (code) => {
      this.#ended = { problem: `a client process exited with ${code}: ${this.#stderr}` };
      for (const response of this.#awaited.splice(0)) response(this.#ended);
    });
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  /** Waits for the first message of the process. Call it once, right after the constructor. */
  async started(): Promise<void> {
    await this.#response();
  }

  command(command: Command): Promise<Response> {
    // If the channel is closed, the exit handler resolves the response.
    this.#child.send(command, () => {});
    return this.#response();
  }

  destroy(): void {
    this.#child.kill("SIGKILL");
  }

  async #response(): Promise<Response> {
    const response = await this.#next();
    if (response.problem !== undefined) throw new Error(response.problem);
    return response as Response;
  }

  #next(): Promise<MayFail> {
    if (this.#ended !== undefined) return Promise.resolve(this.#ended);
    return new Promise((resolve) => {
      this.#awaited.push(resolve);
    });
  }
}
