/**
 * Programs of others that tests talk to. Where one is missing its tests are left out, and say so;
 * but not where `.ci/run` has installed them.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";

/** The options of a test that needs it. */
export interface Program {
  readonly path: string;
  readonly skip: string | false;
}

export function redisProgram(name: string): Program {
  return firstOf([name], ["--version"], "redis-server redis-tools");
}

/** There may be several. */
export function pythonWith(module: string, debian: string): Program {
  return firstOf(["python3", "/usr/bin/python3"], ["-c", `import ${module}`], debian);
}

function firstOf(paths: readonly string[], args: readonly string[], debian: string): Program {
  const path = paths.find((each) => spawnSync(each, args).status === 0);
  if (path !== undefined) return { path, skip: false };
  assert.equal(process.env["GRAMME_TEST_PROGRAMS"], undefined, `${debian} is not installed`);
  return { path: "", skip: `it needs ${paths[0]}: apt install ${debian}` };
}
