/** Writes the playground to a folder that any static web server can serve. */
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { readPlaygroundFiles } from "#src/cli/dev/playground-files.ts";

const folder = process.argv[2] ?? "dist/playground";
for (const [name, content] of readPlaygroundFiles()) {
  mkdirSync(dirname(join(folder, name)), { recursive: true });
  writeFileSync(join(folder, name), content);
}
console.log(`Wrote the playground to ${folder}. Serve that folder over HTTP.`);
