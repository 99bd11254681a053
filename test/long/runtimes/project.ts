/** An application's folder, in which the bundle is installed and the code of a guide can run. */
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import type { TestContext } from "node:test";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";

/** Writes each code block of the guide that starts with a file name, and returns the folder. */
export function createProject(t: TestContext, guide: string): string {
  const folder = temporaryDirectory(t);
  const installed = join(folder, "node_modules/gramme");
  mkdirSync(installed, { recursive: true });
  cpSync("package.json", join(installed, "package.json"));
  const filter = (path: string): boolean => !path.endsWith(".map");
  cpSync("dist/bundle", join(installed, "dist/bundle"), { recursive: true, filter });
  symlinkSync(resolve("node_modules/vitest"), join(folder, "node_modules/vitest"));
  cpSync("test/long/runtimes/fixtures", folder, { recursive: true });
  const page = readFileSync(`docs/how-to/${guide}`, "utf8");
  for (const [, name, code] of page.matchAll(/```js\n\/\/ (\S+)\n(.*?)```/gs)) {
    writeFileSync(join(folder, name!), code!);
  }
  return folder;
}
