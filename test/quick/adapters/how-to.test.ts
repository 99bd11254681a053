/** Runs the snippets of docs/how-to/use-adapters.md as one program. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

test("the snippets of the adapter guide run as plain JavaScript", (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "gramme-adapters-"));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  const page = readFileSync("docs/how-to/use-adapters.md", "utf8");
  const snippets = [...page.matchAll(/```js\n(.*?)```/gs)].map(([, snippet]) => snippet!);
  const program = `${snippets.join("\n")}await db.close();`;
  const output = execFileSync(process.execPath, ["--input-type=module"], {
    input: program.replace('"data"', JSON.stringify(dataDir)),
    env: { ...process.env, SESSION_SECRET: "test" },
    encoding: "utf8",
  });
  assert.equal(output, "{ name: 'Ada' }\n{ name: 'Ada' }\n");
});
