/**
 * The `gramme/conformance` entry point: the tests that every storage engine must pass. The built-in
 * engines run the same ones. See docs/how-to/write-a-storage-engine.md.
 */
import { GrammeError } from "../client/request/gramme-error.ts";
import { testDatabase } from "./database.ts";
import { testCrashes } from "./engine-crash.ts";
import { engineOnDisk, temporaryDirectory } from "./engine-on-disk.ts";
import { importCustomEngine, openerOf } from "./engine-source.ts";
import { testDurableEngine } from "./engine.ts";

/**
 * Registers the conformance tests of a `StorageEngine` with `node:test`. It takes the URL of a
 * module and the name of the export, because the crash test loads the engine in other processes.
 *
 * @example
 * ```ts
 * testStorageEngine(new URL("./sqlite-engine.js", import.meta.url), "sqliteEngine");
 * ```
 */
export function testStorageEngine(module: URL, exportName: string): void {
  if (!(module instanceof URL) || typeof exportName !== "string") {
    const problem = "testStorageEngine needs the URL of a module and the name of an export";
    const remedy = 'Pass new URL("./my-engine.js", import.meta.url) and a name such as "default"';
    throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
  }
  const source = { module: module.href, exportName, isCustom: true };
  testDatabase(exportName, () => importCustomEngine(source));
  testDurableEngine(exportName, (events) =>
    engineOnDisk(openerOf(source), temporaryDirectory(), events),
  );
  testCrashes(exportName, source);
}
