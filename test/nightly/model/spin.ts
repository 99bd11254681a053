/**
 * Has spin search every state of a model within a few bounds. A control removes one rule, and must
 * violate an assertion, which shows that the searches are large enough to need that rule.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { IS_FULL_SWEEP } from "#src/core/base/sweep-size.fixture.ts";
import { spinProgram } from "../../support/programs.ts";

export interface Search<Bounds> {
  readonly bounds: Bounds;
  /** The rules to remove. Smaller bounds only let a control find its violation sooner. */
  readonly controls: Readonly<Record<string, Partial<Bounds>>>;
  /** Whether it runs only at full length, like the sweeps. */
  readonly isOptional?: boolean;
}

const MEMORY_MB_MAX = 4_000;
const SPIN = spinProgram();

/**
 * Adds the tests of a model in this folder. Most controls end sooner than an optimizing compiler
 * would, and `isLong` selects the others.
 */
export function testModel<Bounds extends Readonly<Record<string, number>>>(
  model: string,
  searches: Readonly<Record<string, Search<Bounds>>>,
  isLong: (bounds: Bounds) => boolean = () => false,
): void {
  const path = `test/nightly/model/${model}.pml`;
  for (const [name, { bounds, controls, isOptional }] of Object.entries(searches)) {
    const isLeftOut = isOptional === true && !IS_FULL_SWEEP;
    const options = isLeftOut ? { skip: "runs only at full length: pass --seeds 200" } : SPIN;
    void test(`model: no state of ${name} violates an assertion`, options, async (t) => {
      const output = await search(t, path, { ...bounds, WITHOUT: 0 }, true);
      // A search that runs out of memory or depth reports no error either.
      assert.doesNotMatch(output, /not completed|depth too small|out of memory|MEMLIM/);
      assert.match(output, /Full statespace search/);
      assert.match(output, /errors: 0\n/);
      t.diagnostic(/\S+ states, stored/.exec(output)![0]);
    });

    for (const [rule, smaller] of Object.entries(controls)) {
      void test(`model: the control without ${rule} violates an assertion`, options, async (t) => {
        const reduced = { ...bounds, ...smaller };
        const output = await search(t, path, { ...reduced, WITHOUT: rule }, isLong(reduced));
        assert.match(output, /^pan:1: assertion violated (?!- invalid array index)/m);
      });
    }
  }

  void test(`model: every rule that ${model}.pml can remove has a control`, () => {
    const rules = /^mtype = \{([^}]+)\}/m.exec(readFileSync(path, "utf8"))![1]!.match(/\w+/g)!;
    const controlled = Object.values(searches).flatMap(({ controls }) => Object.keys(controls));
    assert.deepEqual(controlled.toSorted(), rules.toSorted());
  });
}

/** Generates, compiles and runs spin's verifier, and returns its output. */
async function search(
  t: TestContext,
  path: string,
  macros: Readonly<Record<string, number | string>>,
  isLong: boolean,
): Promise<string> {
  const cwd = mkdtempSync(join(tmpdir(), "gramme-model-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const run = async (program: string, args: readonly string[]): Promise<string> =>
    (await promisify(execFile)(program, args, { cwd, signal: t.signal })).stdout;
  copyFileSync(path, join(cwd, "model.pml"));
  const definitions = Object.entries(macros).map(([name, value]) => `-D${name}=${value}`);
  await run(SPIN.path, [...definitions, "-a", "model.pml"]);
  const speed = isLong ? ["-O2", "-DNOBOUNDCHECK"] : ["-O0"];
  const flags = ["-DSAFETY", "-DNOREDUCE", "-DNOFAIR", `-DMEMLIM=${MEMORY_MB_MAX}`];
  await run("gcc", [...speed, ...flags, "-w", "-o", "pan", "pan.c"]);
  // A state without a further step is no error, because the bounds end every run.
  return run("./pan", ["-E", "-n"]);
}
