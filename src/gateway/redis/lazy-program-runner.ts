/**
 * Any node can be the coordinator of a script, even if it has no Redis port. It loads the commands
 * when the first transaction arrives.
 */
import type { ProgramRunner } from "../../server/runtime/program-runner.ts";

let loaded: ProgramRunner | undefined = undefined;

export const runRedisProgram: ProgramRunner = async (program, store) => {
  loaded ??= (await import("./program-runner.ts")).runEncodedPrograms;
  return loaded(program, store);
};

/** Keeps the first script after a restart or a failover from stalling all other requests. */
export async function preloadRedisPrograms(): Promise<void> {
  loaded = (await import("./program-runner.ts")).runEncodedPrograms;
  const { loadLuaEngine } = await import("./lua/lua-engine.ts");
  // Only scripts need the interpreter, and each of them reports this error.
  await loadLuaEngine().catch(() => {});
}
