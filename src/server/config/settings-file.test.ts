import assert from "node:assert/strict";
import { test } from "node:test";
import { SettingsFileError, parseSettings } from "./settings-file.ts";

async function rejected(text: string, line: number, message: RegExp, remedy = /./): Promise<void> {
  await assert.rejects(parseSettings(text), (error) => {
    assert.ok(error instanceof SettingsFileError, String(error));
    assert.match(error.message, message);
    assert.match(error.remedy, remedy);
    assert.equal(error.line, line, error.message);
    return true;
  });
}

test("settings file: returns values with their line numbers and converts units", async () => {
  const text = `
# of all nodes
peers: [n0=db0:7400, n1]
request: { r: 2, timeoutMs: 1.5 s }
limits:
storage:
  engine: &engine log
  segmentBytes: 16777216
`;
  assert.deepEqual(Object.fromEntries(await parseSettings(text)), {
    peers: { value: [{ id: "n0", address: "db0:7400" }, { id: "n1" }], line: 3 },
    "request.r": { value: 2, line: 4 },
    "request.timeoutMs": { value: 1_500, line: 4 },
    "storage.engine": { value: "log", line: 7 },
    "storage.segmentBytes": { value: 16_777_216, line: 8 },
  });
  assert.equal((await parseSettings("# nothing yet\n")).size, 0);
  assert.equal((await parseSettings('{"id": "n0"}')).get("id")?.value, "n0");
});

test("settings file: rejects an unknown key with a suggestion and hides its value", async () => {
  await rejected("id: n0\ncluster: shop", 2, /^cluster: there is no such/, /clusterId/);
  await rejected("request:\n  timeout: 5", 2, /^request\.timeout: /, /request\.timeoutMs/);
  await rejected("request-timeout-ms: 5", 1, /there is no such/, /request\.timeoutMs/);
  await rejected("secret: hunter2hunter2", 1, /^secret: there is no such setting$/, /secretFile/);
  await rejected("__proto__: 1", 1, /^__proto__: there is no such/, /explain/);
  await rejected("request: { constructor: 1 }", 1, /^request\.constructor: there is no such/);
});

test("settings file: rejects an invalid value and states the allowed values", async () => {
  await rejected("tombstones:\n  gcEpochMs: 20 min", 2, /from 10 ms to 10 min.*\(got "20 min"\)$/);
  await rejected("request: { valueBytesMax: 1 MB }", 1, /like "64 MiB" \(got "1 MB"\)/);
  await rejected("replicas: 17", 1, /^replicas: must be an integer from 1 to 16 \(got 17\)/);
  await rejected("id: 7", 1, /^id: must be a name.*\(got 7\)/);
  await rejected("autoJoin: yes", 1, /true or false \(got "yes"\)/);
  await rejected("seeds: db1", 1, /^seeds: must be a list/);
  await rejected("id:", 1, /^id: must be a name.*\(got null\)/);
  await rejected("request: 7", 1, /^request must be a mapping/);
  await rejected("- id", 1, /^the file must be a mapping/);
});

test("settings file: reports an aliased value at the line of the alias", async () => {
  const text = "limits: &few\n  drainMs: 5 s\nrequest:\n  *few";
  await rejected(text, 4, /^request\.drainMs: there is no such/, /limits\.drainMs/);
});

test("settings file: rejects flag-only settings", async () => {
  await rejected("storage:\n  restored: true", 2, /one start/, /--restored/);
});

test("settings file: reports invalid YAML with its line number", async () => {
  await rejected("id: n0\nid: n1", 2, /Map keys must be unique/);
  await rejected("id: n0\nzone: !rack a", 2, /Unresolved tag/);
  await rejected("id: n0\n---\nid: n1", 2, /multiple documents/);
  await rejected("id: *name", 1, /Unresolved alias/);
});
