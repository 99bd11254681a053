/**
 * Tests the console port of `gramme dev` without a browser. test/long/browser/ tests the buttons.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { get, type IncomingMessage } from "node:http";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { gramme } from "../../support/clusters/cli.ts";
import { DevConsole } from "../../support/clusters/dev-console.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freeBasePort, untilFree } from "../../support/ports.ts";

const dir = mkdtempSync(join(tmpdir(), "gramme-dev-"));
let dev: DevConsole;
before(async () => {
  dev = await DevConsole.start(["--data-dir", dir]);
});
after(async () => {
  await dev.running.stop();
  rmSync(dir, { recursive: true, force: true });
});

async function put(prefix: string, query = ""): Promise<number> {
  return (await dev.fetch(`${prefix}v1/kv/default/k${query}`, { method: "PUT", body: "v" })).status;
}

test("dev server: its address is printed first, and only its page has the controls", async () => {
  assert.ok(dev.running.stdout.startsWith(`Open the console: ${dev.url}\n`), dev.running.stdout);
  assert.match(await (await dev.fetch("nodes/n1/")).text(), /<html data-dev/);
  const node = `http://${at(dev.basePort + 4)}`;
  assert.doesNotMatch(await (await fetch(node)).text(), /data-dev/);
  assert.equal((await fetch(`${node}/v1/dev`)).status, 404);
  const withoutHttp = await gramme(["dev", "--base-port", "1", "--console-port", "2"]);
  assert.match(withoutHttp.stderr, /--console-port requires .*\n.*--http-port/);
});

test("dev server: it serves the playground, and no other file of the package", async () => {
  const page = await dev.fetch("playground");
  assert.equal(page.url, `${dev.url}playground/`);
  assert.match(await page.text(), /<title>Playground/);
  const thread = await dev.fetch("playground/bundle/playground-thread.js");
  assert.match(thread.headers.get("content-type")!, /^text\/javascript/);
  assert.equal((await dev.fetch("playground/bundle/index.js")).status, 404);
});

test("dev server: it rejects other sites, other host names and invalid actions", async () => {
  const statusOf = async (action: object, headers = {}): Promise<number> =>
    (await dev.post("v1/dev/actions", action, headers)).status;
  const kill = { kind: "kill", node: "n0" };
  assert.equal(await statusOf(kill, { origin: "http://localhost:1" }), 403);
  assert.equal(await statusOf(kill, { "content-type": "text/plain" }), 415);
  assert.equal(await statusOf({ kind: "wipe", node: ".." }), 400);
  assert.equal(await statusOf({ kind: "cut", links: [["n0", "n0"]] }), 400);
  assert.equal(await statusOf({ kind: "explode" }), 400);
  const rebound = get(`${dev.url}v1/dev`, { headers: { host: "attacker.example" } });
  const [response] = (await once(rebound, "response")) as [IncomingMessage];
  assert.equal(response.resume().statusCode, 421);
  assert.ok((await dev.view()).nodes.every(({ state }) => state === "running"));
});

test("dev server: it forwards a request that declares a trailer but cannot have one", async (t) => {
  await dev.untilState("n0", "running");
  const { hostname, port } = new URL(dev.url);
  const socket = connect(Number(port), hostname);
  t.after(() => socket.destroy());
  const headers = "host: localhost\r\ntrailer: a\r\ncontent-length: 1";
  socket.write(`PUT /v1/kv/b/trailer HTTP/1.1\r\n${headers}\r\n\r\nv`);
  const [response] = await Promise.race([once(socket, "data"), once(socket, "close")]);
  assert.match(String(response), /^HTTP\/1.1 204 /, dev.running.stderr);
});

test("dev server: it survives clients that disconnect before the node responds", async () => {
  const { hostname, port } = new URL(dev.url);
  for (let count = 0; count < 20; count++) {
    const socket = connect(Number(port), hostname).resume();
    await once(socket.end("GET /v1/status HTTP/1.1\r\nhost: localhost\r\n\r\n"), "close");
  }
  assert.equal((await dev.fetch("v1/status")).status, 200);
  assert.equal(dev.running.process.exitCode, null, dev.running.stderr);
});

test("dev server: a cut separates the nodes, outlasts a restart, and heals", async () => {
  // n0 dials n1 and n1 dials n2, so this covers both directions.
  const links = ["n0", "n2"].map((id) => [id, "n1"] as const);
  await dev.perform({ kind: "cut", links });
  assert.ok((await put("nodes/n1/")) >= 503);
  assert.equal(await put("nodes/n1/", "?w=1"), 204);
  assert.equal(await put(""), 204);
  await dev.perform({ kind: "restart", node: "n0" });
  await eventually("n0 reaches n2", async () => assert.equal(await put("nodes/n0/"), 204));
  assert.ok((await put("nodes/n0/", "?w=all")) >= 503);
  await dev.perform({ kind: "heal" });
  await eventually("all links work", async () => assert.equal(await put("", "?w=all"), 204));
});

test("dev server: it outlives all nodes, and does not touch a process of someone else", async () => {
  for (const node of ["n0", "n1", "n2"]) {
    assert.equal((await dev.fetch("v1/status")).status, 200);
    await dev.perform({ kind: "kill", node });
  }
  assert.equal((await dev.fetch("v1/status")).status, 503);
  assert.equal((await dev.fetch("")).status, 200);
  const other = createServer().listen(dev.basePort, "127.0.0.1");
  await once(other, "listening");
  const wipe = await dev.post("v1/dev/actions", { kind: "wipe", node: "n0" });
  await once(other.close(), "close");
  assert.equal(wipe.status, 412);
  for (const node of ["n0", "n1", "n2"]) await dev.perform({ kind: "restart", node });
  for (const node of ["n0", "n1", "n2"]) await dev.untilState(node, "running");
});

test("dev server: the next run follows added and removed nodes, even after a kill", async () => {
  await dev.perform({ kind: "add-node" });
  await dev.untilState("n3", "running");
  await eventually("n0 is removed", async () => {
    const removal = await gramme([
      "layout",
      "apply",
      "--remove",
      "n0",
      "--node",
      at(dev.basePort + 1),
    ]);
    assert.equal(removal.code, 0, removal.stderr);
  });
  await dev.untilState("n0", "stopped");
  await dev.perform({ kind: "pause", node: "n2" });
  await dev.running.stop("SIGKILL");
  await untilFree(Array.from({ length: 9 }, (_, index) => dev.basePort + index));
  await eventually("the nodes have released their directories", async () => {
    dev = await DevConsole.start(["--data-dir", dir], dev.basePort);
  });
  assert.equal(await put("nodes/n3/", "?w=all"), 204);
});

test("dev server: an action waits for the startup, and the console outlives all nodes", async () => {
  const port = await freeBasePort(9);
  const killing = eventually(
    "the console accepts an action",
    async () => {
      const response = await fetch(`http://${at(port + 8)}/v1/dev/actions`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ kind: "kill", node: "n0" }),
      });
      assert.equal(response.status, 200, await response.text());
    },
    30_000,
  );
  const single = await DevConsole.start(["--memory", "--nodes", "1"], port);
  try {
    await killing;
    await single.perform({ kind: "restart", node: "n0" });
    await single.untilState("n0", "running");
    process.kill((await single.view()).nodes[0]!.pid!, "SIGKILL");
    await single.untilState("n0", "stopped");
    await single.perform({ kind: "restart", node: "n0" });
    await single.untilState("n0", "running");
  } finally {
    await single.running.stop();
  }
});
