/** Runs the programs of docs/how-to/use-python-and-go.md against a node that requires a token. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { grammeJson, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";
import { goProgram, pythonWith } from "../../support/programs.ts";

const GUIDE = readFileSync("docs/how-to/use-python-and-go.md", "utf8");
const PROGRAMS = [
  ["python", pythonWith("json", "python3"), [], "orders.py"],
  ["go", goProgram(), ["run"], "orders.go"],
] as const;

function blockOf(language: string): string {
  return new RegExp(`\`\`\`${language}\n(.*?)\`\`\``, "s").exec(GUIDE)![1]!;
}

for (const [language, { path, skip }, args, file] of PROGRAMS) {
  test(`guide: the ${language} program prints the documented output`, { skip }, async (t) => {
    const cwd = mkdtempSync(join(tmpdir(), "gramme-guide-"));
    t.after(() => rmSync(cwd, { recursive: true }));
    writeFileSync(join(cwd, file), blockOf(language));
    const tokens = join(cwd, "tokens");
    const grants = ["--allow", "read orders/*", "--allow", "write orders/*"];
    const { token } = await grammeJson(["tokens", "create", "shop", "--file", tokens, ...grants]);
    const [listen, http] = (await freePorts(2)).map(at);
    const flags = ["--listen", listen!, "--http", http!, "--tokens", tokens, ...SMALL_RING];
    const node = await RunningProcess.start(["start", "--id", "n0", ...flags]);
    t.after(() => node.stop());
    // Without cgo, Go needs no C compiler.
    const variables = {
      GRAMME_URL: `http://${http}`,
      GRAMME_TOKEN: String(token),
      CGO_ENABLED: "0",
    };
    const env = { ...process.env, ...variables };
    const { stdout } = await promisify(execFile)(path, [...args, file], { cwd, env });
    assert.equal(stdout, blockOf("text"));
  });
}
