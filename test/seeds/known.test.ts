/** Replays every seed in `seeds/known.json`. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { drawElasticRun } from "#src/sim/runner/elastic-run.ts";
import { runSeed } from "#src/sim/runner/run.ts";
import { drawRun, withModel, type RunOptions } from "#src/sim/runner/swarm.ts";
import { MODES, violationsOf } from "./runs.ts";

interface KnownSeed {
  readonly seed: number;
  readonly checker: string;
  readonly description: string;
  /** Set if the seed failed on model storage and may now draw log storage. */
  readonly storage?: "model";
  /**
   * The flags of `gramme sim` with which the seed failed, in the order in which it applies them.
   */
  readonly mode?: keyof typeof MODES | readonly (keyof typeof MODES)[];
  /** Set if the seed failed with `--elastic`. */
  readonly isElastic?: true;
  readonly options?: RunOptions;
}

for (const known of knownSeeds()) {
  const { seed, checker, description } = known;
  test(`seed ${seed} no longer fails ${checker} (${description})`, () => {
    assert.deepEqual(violationsOf(runSeed(seed, optionsOf(known))), []);
  });
}

function optionsOf(known: KnownSeed): RunOptions {
  const { seed, storage, mode, isElastic } = known;
  const options = known.options ?? (isElastic ? drawElasticRun(seed) : drawRun(seed));
  if (mode !== undefined) return [mode].flat().reduce((run, each) => MODES[each](run), options);
  return storage === "model" ? withModel(options) : options;
}

function knownSeeds(): readonly KnownSeed[] {
  return JSON.parse(readFileSync("seeds/known.json", "utf8")) as KnownSeed[];
}
