/** A process that loads the instrumented code once, and then runs one test for each message. */
import { registerHooks } from "node:module";
import { collected } from "./collected-tests.ts";
import { NO_MUTANT, Probes } from "./probes.ts";

export interface Setup {
  /** The code of each instrumented module, by its URL. */
  readonly modules: Readonly<Record<string, string>>;
  /** The URLs of the test files. */
  readonly files: readonly string[];
}

/** The response to the setup. A test's position in this list is its number. */
export type TestList = readonly { readonly file: number; readonly title: string }[];

export interface Trial {
  readonly test: number;
  readonly mutant: number;
  readonly stepsMax: number;
}

export interface TrialResult {
  readonly failure: string | undefined;
  readonly cpuMs: number;
  readonly steps: number;
  /** See `Probes`. These two are empty while a mutant is active. */
  readonly effective: readonly number[];
  readonly invalid: readonly number[];
}

/** This module replaces `node:test`. */
const COLLECTOR = new URL("collected-tests.js", import.meta.url).href;

process.on("message", (message: Setup | Trial) => {
  const response = "files" in message ? setUp(message) : run(message);
  void response.then((result) => process.send!(result));
});

async function setUp({ modules, files }: Setup): Promise<TestList> {
  registerHooks({
    resolve(specifier, context, next) {
      const isReplaced = specifier === "node:test" && context.parentURL !== COLLECTOR;
      return next(isReplaced ? COLLECTOR : specifier, context);
    },
    load(url, context, next) {
      const source = modules[url];
      if (source === undefined) return next(url, context);
      return { format: "module", source, shortCircuit: true };
    },
  });
  Object.assign(globalThis, { probes: new Probes(NO_MUTANT, Infinity) });
  const tests = [];
  for (const [file, url] of files.entries()) {
    await import(url);
    for (const { title } of collected.slice(tests.length)) tests.push({ file, title });
  }
  return tests;
}

async function run({ test, mutant, stepsMax }: Trial): Promise<TrialResult> {
  const probes = new Probes(mutant, stepsMax);
  Object.assign(globalThis, { probes });
  const before = process.cpuUsage();
  const failure = await failureOf(collected[test]!.run());
  const cpuMs = process.cpuUsage(before).user / 1_000;
  const { steps, effective, invalid } = probes;
  return { failure, cpuMs, steps, effective: [...effective], invalid: [...invalid] };
}

/** A test that waits for a promise while nothing else is left to run fails at once. */
function failureOf(test: Promise<void>): Promise<string | undefined> {
  return new Promise<string | undefined>((resolve) => {
    process.channel!.unref();
    process.once("beforeExit", () => {
      resolve("the test never ends");
      process.channel!.ref();
    });
    test.then(
      () => resolve(undefined),
      (error: unknown) => resolve(String(error)),
    );
  }).finally(() => process.removeAllListeners("beforeExit").channel!.ref());
}
