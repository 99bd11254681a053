/** Runs tests against mutants in a child process, and replaces one that hangs or ends. */
import { type ChildProcess, fork } from "node:child_process";
import type { Setup, TestList, Trial, TrialResult } from "./child.ts";
import { NO_MUTANT } from "./probes.ts";

/** The probes end most endless loops much sooner. */
const TIMEOUT_MS = 90_000;
const HEAP_MIB_MAX = 2_048;

export class Runner {
  readonly #setup: Setup;
  #child: ChildProcess | undefined = undefined;

  constructor(setup: Setup) {
    this.#setup = setup;
  }

  async start(): Promise<TestList> {
    const execArgv = [`--max-old-space-size=${HEAP_MIB_MAX}`, "--no-concurrent-recompilation"];
    this.#child = fork(new URL("child.js", import.meta.url), {
      execArgv,
      serialization: "advanced",
    });
    const tests = await this.#ask<TestList>(this.#setup);
    if (tests === undefined) throw new Error("The test files could not be loaded.");
    return tests;
  }

  /**
   * An earlier mutant may have left a timer or other state behind, which fails a later test. A
   * failure therefore counts only in a new child, or if the test then passes without the mutant.
   */
  async run(trial: Trial): Promise<TrialResult> {
    const isNew = this.#child === undefined;
    if (isNew) await this.start();
    const result = await this.#runInChild(trial);
    if (result.failure === undefined || trial.mutant === NO_MUTANT) return result;
    const control = this.#child && (await this.#runInChild({ ...trial, mutant: NO_MUTANT }));
    if (control !== undefined && control.failure === undefined) return result;
    this.stop();
    return isNew ? result : this.run(trial);
  }

  stop(): void {
    this.#child?.kill("SIGKILL");
    this.#child = undefined;
  }

  async #runInChild(trial: Trial): Promise<TrialResult> {
    const result = await this.#ask<TrialResult>(trial);
    const failure = "the test ran out of time or memory";
    return result ?? { failure, cpuMs: 0, steps: 0, effective: [], invalid: [] };
  }

  /** Returns undefined if the child process has ended. */
  #ask<Response>(message: Setup | Trial): Promise<Response | undefined> {
    const child = this.#child!;
    return new Promise((resolve) => {
      const finish = (response?: Response): void => {
        clearTimeout(timer);
        child.removeAllListeners("message").removeAllListeners("exit");
        if (response === undefined) this.stop();
        resolve(response);
      };
      const timer = setTimeout(finish, TIMEOUT_MS);
      child.on("message", (response) => finish(response as Response));
      child.on("exit", () => finish());
      child.send(message);
    });
  }
}
