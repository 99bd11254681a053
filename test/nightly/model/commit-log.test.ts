/**
 * Has spin search every state of commit-log.pml within a few bounds. A control removes one rule,
 * and must violate an assertion, which shows that the searches are large enough to need that rule.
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

/** The model describes these macros. */
type Bounds = Readonly<Record<"BALLOTS" | "ENTRIES" | "ROUNDS" | "LOSSES" | "MOVES", number>>;

interface Search {
  readonly bounds: Bounds;
  /** The rules to remove. Smaller bounds only let a control find its violation sooner. */
  readonly controls: Readonly<Record<string, Partial<Bounds>>>;
  /** Whether it runs only at full length, like the sweeps. */
  readonly isOptional?: boolean;
}

const MODEL = "test/nightly/model/commit-log.pml";
const MEMORY_MB_MAX = 4_000;
const SPIN = spinProgram();

const SEARCHES: Readonly<Record<string, Search>> = {
  "elections, writes and reads": {
    bounds: { BALLOTS: 3, ENTRIES: 3, ROUNDS: 2, LOSSES: 0, MOVES: 0 },
    controls: {
      L1_PREPARE: {},
      L1_ACCEPT: {},
      L1_CONFIRM: {},
      L1_PROMISE: { ENTRIES: 2 },
      L3: {},
      L4: {},
      L5: {},
      L7_TERM: {},
      L7_ENTRY: {},
      L8_BALLOT: { ENTRIES: 2 },
      L8_SEQUENCE: {},
      L8_ROUND: {},
      L9_TAIL: {},
      L9_WAIT: {},
      L10: {},
      L12: {},
      L13: {},
      L14: {},
    },
  },
  "a lost disk": {
    bounds: { BALLOTS: 3, ENTRIES: 3, ROUNDS: 1, LOSSES: 0b111, MOVES: 0 },
    controls: {
      L11: { BALLOTS: 2, ENTRIES: 2 },
      L15: { BALLOTS: 2 },
      L26_OWNER: { BALLOTS: 2 },
      L27_ALL: { BALLOTS: 2 },
      L27_PROMISE: { BALLOTS: 2 },
      L27_TAIL: { BALLOTS: 2 },
      L28: { BALLOTS: 2 },
    },
  },
  "a move": {
    bounds: { BALLOTS: 3, ENTRIES: 1, ROUNDS: 1, LOSSES: 0, MOVES: 1 },
    controls: {
      L31: { BALLOTS: 2 },
      L32: { BALLOTS: 2 },
      L33_LEAD: { BALLOTS: 2 },
      L33_PROMISE: {},
    },
  },
  "a move whose new owner loses its disk": {
    bounds: { BALLOTS: 2, ENTRIES: 1, ROUNDS: 1, LOSSES: 0b1000, MOVES: 1 },
    controls: { L26_HOLDER: {}, DRAIN: {} },
  },
  "a move whose old owner loses its disk": {
    bounds: { BALLOTS: 2, ENTRIES: 1, ROUNDS: 1, LOSSES: 0b111, MOVES: 1 },
    controls: { FENCE: { LOSSES: 0b1 } },
    isOptional: true,
  },
};

for (const [name, { bounds, controls, isOptional }] of Object.entries(SEARCHES)) {
  const isLeftOut = isOptional === true && !IS_FULL_SWEEP;
  const options = isLeftOut ? { skip: "runs only at full length: pass --seeds 200" } : SPIN;
  test(`model: no state of ${name} violates an assertion`, options, async (t) => {
    const output = await search(t, bounds, "0");
    // A search that runs out of memory or depth reports no error either.
    assert.doesNotMatch(output, /not completed|depth too small|out of memory|MEMLIM/);
    assert.match(output, /Full statespace search/);
    assert.match(output, /errors: 0\n/);
    t.diagnostic(/\S+ states, stored/.exec(output)![0]);
  });

  for (const [rule, smaller] of Object.entries(controls)) {
    test(`model: the control without ${rule} violates an assertion`, options, async (t) => {
      const output = await search(t, { ...bounds, ...smaller }, rule);
      assert.match(output, /^pan:1: assertion violated (?!- invalid array index)/m);
    });
  }
}

test("model: every rule that the model can remove has a control", () => {
  const rules = /^mtype = \{([^}]+)\}/m.exec(readFileSync(MODEL, "utf8"))![1]!.match(/\w+/g)!;
  const controlled = Object.values(SEARCHES).flatMap(({ controls }) => Object.keys(controls));
  assert.deepEqual(controlled.toSorted(), rules.toSorted());
});

/** Generates, compiles and runs spin's verifier, and returns its output. */
async function search(t: TestContext, bounds: Bounds, without: string): Promise<string> {
  const cwd = mkdtempSync(join(tmpdir(), "gramme-model-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const run = async (program: string, args: readonly string[]): Promise<string> =>
    (await promisify(execFile)(program, args, { cwd, signal: t.signal })).stdout;
  copyFileSync(MODEL, join(cwd, "model.pml"));
  const macros = Object.entries({ ...bounds, WITHOUT: without });
  await run(SPIN.path, [...macros.map(([name, value]) => `-D${name}=${value}`), "-a", "model.pml"]);
  // Most controls end sooner than an optimizing compiler would.
  const isLong = without === "0" || (bounds.MOVES > 0 && (bounds.BALLOTS > 2 || bounds.LOSSES > 0));
  const speed = isLong ? ["-O2", "-DNOBOUNDCHECK"] : ["-O0"];
  const flags = ["-DSAFETY", "-DNOREDUCE", "-DNOFAIR", `-DMEMLIM=${MEMORY_MB_MAX}`];
  await run("gcc", [...speed, ...flags, "-w", "-o", "pan", "pan.c"]);
  // A state without a further step is no error, because the bounds end every run.
  return run("./pan", ["-E", "-n"]);
}
