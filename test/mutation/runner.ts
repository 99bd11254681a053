/** Runs tests against mutants in a worker process, and replaces a worker that hangs or ends. */
import { type ChildProcess, fork } from "node:child_process";
import type { Setup, TestList, Trial, TrialResult } from "./worker.ts";

/** The probes end most endless loops much sooner. */
const TIMEOUT_MS = 90_000;
const HEAP_MIB_MAX = 2_048;

export class Runner {
  readonly #setup: Setup;
  #worker: ChildProcess | undefined = undefined;

  constructor(setup: Setup) {
    this.#setup = setup;
  }

  async start(): Promise<TestList> {
    const execArgv = [`--max-old-space-size=${HEAP_MIB_MAX}`, "--no-concurrent-recompilation"];
    this.#worker = fork(new URL("worker.js", import.meta.url), {
      execArgv,
      serialization: "advanced",
    });
    const tests = await this.#ask<TestList>(this.#setup);
    if (tests === undefined) throw new Error("The test files could not be loaded.");
    return tests;
  }

  async run(trial: Trial): Promise<TrialResult> {
    if (this.#worker === undefined) await this.start();
    const result = await this.#ask<TrialResult>(trial);
    const failure = "the test ran out of time or memory";
    return result ?? { failure, cpuMs: 0, steps: 0, effective: [], invalid: [] };
  }

  stop(): void {
    this.#worker?.kill("SIGKILL");
    this.#worker = undefined;
  }

  /** Returns undefined if the worker has ended. */
  #ask<Response>(message: Setup | Trial): Promise<Response | undefined> {
    const worker = this.#worker!;
    return new Promise((resolve) => {
      const finish = (response?: Response): void => {
        clearTimeout(timer);
        worker.removeAllListeners("message").removeAllListeners("exit");
        if (response === undefined) this.stop();
        resolve(response);
      };
      const timer = setTimeout(finish, TIMEOUT_MS);
      worker.on("message", (response) => finish(response as Response));
      worker.on("exit", () => finish());
      worker.send(message);
    });
  }
}
