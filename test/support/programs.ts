/**
 * Locates third-party programs that tests use. If one is missing, its tests are skipped with a
 * reason, unless GRAMME_TEST_PROGRAMS is set (as by `.ci/run`), which makes it a failure.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";

/** Can be passed as the options of a test that needs the program. */
export interface Program {
  readonly path: string;
  readonly skip: string | false;
}

export function redisProgram(name: string): Program {
  return debianProgram(name, "redis-server redis-tools");
}

export function debianProgram(name: string, debian: string = name): Program {
  return firstOf([name], ["--version"], debian);
}

/** Finds a Python interpreter that has the module, since several may be installed. */
export function pythonWith(module: string, debian: string): Program {
  return firstOf(["python3", "/usr/bin/python3"], ["-c", `import ${module}`], debian);
}

function firstOf(paths: readonly string[], args: readonly string[], debian: string): Program {
  const path = paths.find((each) => spawnSync(each, args).status === 0);
  if (path !== undefined) return { path, skip: false };
  assert.equal(process.env["GRAMME_TEST_PROGRAMS"], undefined, `${debian} is not installed`);
  return { path: "", skip: `requires ${paths[0]}: apt install ${debian}` };
}
