import assert from "node:assert/strict";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { PROBLEM_KINDS } from "../../core/node/reports/problems.ts";
import { consoleFile } from "./console-routes.ts";

test("console files: the policy allows neither inline code nor other origins", async () => {
  const { headers, body } = await consoleFile("index.html");
  const policy = headers!["content-security-policy"]!;
  assert.match(policy, /^default-src 'none';.* frame-ancestors 'none'/);
  assert.doesNotMatch(policy, /unsafe|\*|https?:|data:/);
  assert.doesNotMatch(String(body), /(src|href)="(\/|\w+:)/, "URLs must be relative");
});

test("console files: they are compressed on request, to less than 150 kB", async () => {
  let bytes = 0;
  for (const name of ["index.html", "console.js", "console.css", "icon.svg"]) {
    const gzipped = (await consoleFile(name, "br, gzip;q=0.5")).body!;
    assert.deepEqual(gunzipSync(gzipped), (await consoleFile(name, "gzip;q=0")).body);
    bytes += gzipped.length;
  }
  assert.ok(bytes < 150_000, `${bytes} bytes`);
});

test("console files: every problem has a runbook entry that the console can show", async () => {
  const { body } = await consoleFile("runbook.json");
  const entries = JSON.parse(String(body)) as Record<string, string>;
  for (const { alert } of Object.values(PROBLEM_KINDS)) {
    assert.ok(entries[alert], alert);
    assert.doesNotMatch(
      entries[alert],
      /^(```|- |\d\. |\|)/m,
      `${alert} must have only paragraphs`,
    );
  }
});

test("console files: no other file can be read", async () => {
  for (const name of ["../package.json", "", "constructor", "console.js/"]) {
    await assert.rejects(consoleFile(name), { code: "NO_SUCH_ROUTE" });
  }
});
