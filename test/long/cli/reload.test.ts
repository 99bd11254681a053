/** Changes the configuration file of a running node, and sends it SIGHUP. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { connect } from "#src/client/index.ts";
import { RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { output } from "../../support/clusters/growing-cluster.ts";
import { at, freeBasePort } from "../../support/ports.ts";

interface ReloadedNode {
  readonly node: RunningProcess;
  readonly port: number;
  /** Replaces the file, signals the node, and returns the result of each process. */
  readonly reload: (text: string, pid?: number) => Promise<readonly string[]>;
}

async function start(t: TestContext, processes: number, ...flags: string[]): Promise<ReloadedNode> {
  const directory = mkdtempSync(join(tmpdir(), "gramme-reload-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "gramme.yaml");
  writeFileSync(file, "log: { level: error }");
  const port = await freeBasePort(processes);
  const args = ["--config", file, "--memory", `--listen=${at(port)}`, `--processes=${processes}`];
  const node = await RunningProcess.start(["start", ...args, ...SMALL_RING, ...flags]);
  t.after(() => node.stop());
  const reload: ReloadedNode["reload"] = (text, pid = node.process.pid!) => {
    const before = node.entries.length;
    writeFileSync(file, text);
    process.kill(pid, "SIGHUP");
    return eventually("every process has reported the reload", async () => {
      const entries = node.entries.slice(before);
      assert.equal(entries.filter(({ kind }) => kind.startsWith("reload")).length, processes);
      return entries
        .filter(({ kind }) => /^(reload|setting-)/.test(kind))
        .map(({ message }) => message.replace(directory, ""));
    });
  };
  return { node, port, reload };
}

test("reload: SIGHUP applies the reloadable settings, and reports the others", async (t) => {
  const { node, port, reload } = await start(t, 1, "--set=hints.windowMs=1h");
  await using store = await connect([at(port)], { requestTimeoutMs: 50_000 });
  const limit = "request: { timeoutMsMax: 20 s }\n";
  await store.put("k", 1);

  assert.deepEqual(await reload(`${limit}shutdownTimeoutMs: 1 min\nhints: { windowMs: 2 h }`), [
    "n0 does not apply the new value of hints.windowMs; --set overrides /gramme.yaml:3.",
    "n0 does not apply the new value of shutdownTimeoutMs; to change it: restart the node with the new value.",
    "n0 reloaded its settings: request.timeoutMsMax changed from 1 min to 20 s, log.level changed from error to info.",
  ]);
  await assert.rejects(store.put("k", 2), /timeoutMs must be from 1 to 20000/);

  for (const [text, problem] of [
    [
      "log: { level: debug }\nrequest: { timeoutMsMax: soon }",
      /gramme.yaml:2: request.timeoutMsMax/,
    ],
    [
      "log: { level: debug }\nrequest: { timeoutMs: 5 min }",
      /must not exceed request.timeoutMsMax/,
    ],
    ["log: { level: debug", /gramme.yaml:1/],
  ] as const) {
    const [message] = await reload(text);
    assert.match(message!, /^n0 keeps its previous settings: /);
    assert.match(message!, problem);
    await assert.rejects(store.put("k", 2), /timeoutMs must be from 1 to 20000/);
  }
  assert.ok(node.entries.every(({ level }) => level !== "debug"));
  assert.deepEqual(await reload(limit), ["n0 reloaded its settings: no setting has changed."]);

  await reload("log: { level: debug }");
  await store.put("k", 3);
  await output(node, /^request-finished /m);
  assert.equal(await node.stop(), 0);
});

test("reload: SIGHUP to any process of a node reloads all of them", async (t) => {
  const { node, port, reload } = await start(t, 2);
  await using store = await connect([at(port)]);
  const { pid } = (await store.status())[0]!;
  assert.notEqual(pid, node.process.pid);
  for (const [signaled, from, to] of [
    [node.process.pid, "error", "warn"],
    [pid, "warn", "info"],
  ] as const) {
    const line = `n0 reloaded its settings: log.level changed from ${from} to ${to}.`;
    assert.deepEqual(await reload(`log: { level: ${to} }`, signaled), [line, line]);
  }
  await reload("maxMemory: 64 MiB");
  await eventually("each process has its share of the new budget", async () => {
    const limits = (await store.status()).map(({ memory }) => memory.limitBytes);
    assert.equal(
      limits.reduce((sum, bytes) => sum + bytes),
      64 * 1024 * 1024,
    );
  });
  assert.equal(await node.stop(), 0);
});
