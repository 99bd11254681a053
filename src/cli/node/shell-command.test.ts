import assert from "node:assert/strict";
import { delimiter } from "node:path";
import { test } from "node:test";
import { grammeCommand } from "./shell-command.ts";

test("shell command: names the program so that another terminal finds it", () => {
  const PATH = ["/app/node_modules/.bin", "/usr/bin"].join(delimiter);
  const quoted =
    process.platform === "win32" ? `"/ada's src/gramme.js"` : "'/ada'\\''s src/gramme.js'";
  const npm = { PATH, npm_command: "start", npm_package_name: "app" };
  for (const [script, env, expected] of [
    ["/usr/bin/gramme", { PATH }, "gramme"],
    ["/usr/bin/gramme", npm, "gramme"],
    ["/app/node_modules/.bin/gramme", npm, "npx gramme"],
    ["/src/dist/bin/gramme.js", { ...npm, npm_package_name: "gramme" }, "npx gramme"],
    ["/ada's src/gramme.js", npm, `node ${quoted}`],
  ] as const) {
    assert.equal(grammeCommand(["status"], script, env), `${expected} status`);
  }
});
