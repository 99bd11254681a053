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
  return firstOf([name], ["--version"], `apt install ${debian}`);
}

export function helmProgram(): Program {
  return firstOf(["helm"], ["version"], "see https://helm.sh/docs/intro/install/");
}

export function goProgram(): Program {
  return firstOf(["go"], ["version"], "see https://go.dev/doc/install");
}

/** Spin generates a verifier in C, so it needs gcc too. */
export function spinProgram(): Program {
  const gcc = debianProgram("gcc");
  return gcc.skip === false ? firstOf(["spin"], ["-V"], "apt install spin") : gcc;
}

export function minioProgram(): Program {
  return firstOf(["minio"], ["--version"], "micromamba install --channel conda-forge minio-server");
}

/** Finds a Python interpreter that has the module, since several may be installed. */
export function pythonWith(module: string, debian: string): Program {
  const paths = ["python3", "/usr/bin/python3"];
  return firstOf(paths, ["-c", `import ${module}`], `apt install ${debian}`);
}

/** Finds the Python environment with the packages of `applications/requirements.txt`. */
export function applicationPython(): Program {
  const program = "import celery, rq, django_redis; assert celery.VERSION >= (5, 7)";
  const remedy =
    "install test/support/applications/requirements.txt in a virtual environment, and set " +
    "APPLICATION_PYTHON to its interpreter";
  return firstOf([process.env["APPLICATION_PYTHON"] ?? "python3"], ["-c", program], remedy);
}

function firstOf(paths: readonly string[], args: readonly string[], remedy: string): Program {
  const path = paths.find((each) => spawnSync(each, args).status === 0);
  if (path !== undefined) return { path, skip: false };
  return missing(`requires ${paths[0]}: ${remedy}`);
}

function missing(reason: string): Program {
  assert.equal(process.env["GRAMME_TEST_PROGRAMS"], undefined, reason);
  return { path: "", skip: reason };
}
