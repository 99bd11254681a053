/**
 * Tests the HTTP gateway of real processes: the examples in docs/reference/http.md, and graceful
 * shutdown.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { test } from "node:test";
import { ROUTES } from "#src/gateway/http/routes.ts";
import { connect as connectStore } from "gramme";
import { gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";

const DOC = readFileSync("docs/reference/http.md", "utf8");
const HERE = "127.0.0.1:7480";
const HAS_SIGTERM = process.platform !== "win32";

/** The commands on the page, in order. */
const COMMANDS = [...DOC.matchAll(/```sh\n(.*?)```/gs)].flatMap(([, example]) => {
  return example!.split(/^(?=curl )/m).filter((command) => command !== "");
});

async function started(
  args: readonly string[] = [],
): Promise<{ node: RunningProcess; http: string }> {
  const [port, http] = (await freePorts(2)).map(at);
  const flags = ["--listen", port!, "--http", http!, "--partitions", "16"];
  const node = await RunningProcess.start(["start", "--id", "n0", ...flags, ...args]);
  assert.match(node.log, new RegExp(`n0 serves http at http://${http}`));
  return { node, http: http! };
}

/** Implements the subset of curl that the page uses, because curl may not be installed. */
async function curl(command: string, http: string, before: Headers): Promise<Response> {
  const headers = new Headers({ "content-type": "application/x-www-form-urlencoded" });
  const init: RequestInit = { headers };
  let url = "";
  const args = [...command.matchAll(/'([^']*)'|"([^"]*)"|(\S+)/g)].slice(1);
  const next = (): string => {
    const [, quoted, filled, plain] = args.shift()!;
    const expanded = filled?.replace("$CONTEXT", before.get("gramme-context") ?? "");
    return quoted ?? expanded?.replace("$ETAG", before.get("etag") ?? "") ?? plain!;
  };
  while (args.length > 0) {
    const arg = next();
    if (arg === "-X") init.method = next();
    else if (arg === "-d" || arg === "--data-binary") init.body = next();
    else if (arg === "-H") headers.set(...(next().split(/: (.*)/, 2) as [string, string]));
    else if (arg !== "-i") url = arg.replace(HERE, http);
  }
  if (init.body !== undefined) init.method ??= "POST";
  return fetch(url, init);
}

test("http: the commands in docs/reference/http.md work as documented", async () => {
  const { node, http } = await started();
  const output: string[] = [];
  let headers = new Headers();
  for (const command of COMMANDS) {
    const response = await curl(command, http, headers);
    // The page takes its variables from the responses whose headers it prints.
    if (command.startsWith("curl -i ")) ({ headers } = response);
    const text = await response.text();
    output.push(`${response.status} ${response.status === 404 ? "" : text}`.trim());
  }
  const batch = output.splice(-2, 1)[0]!;
  assert.deepEqual(output, [
    ...["204", "200 book, ink", "204", "204"],
    ...["404", "204", "204", '300 [{"text":"pen"},{"text":"book"}]', "204"],
    ...["204", "204", '200 {"key":"cart","text":"book, pen"}\n{"next":null}'],
    ...["204", '200 {"tuple":["ada",17],"text":"tea"}\n{"next":null}'],
    ...['200 {"ready":true,"reasons":[]}'],
  ]);
  assert.match(batch, /^200 \{"results":\[\{"ok":true,.*\{"ok":true,"existed":false\}\]\}$/);
  const values = ["default/cart", "stock/shoes", "users/ada"].map(async (path) => {
    return (await fetch(`http://${http}/v1/kv/${path}`)).text();
  });
  assert.deepEqual(await Promise.all(values), ["book, pen", "6", '{ "born": 1815 }']);
  const code = await node.stop();
  if (HAS_SIGTERM) assert.equal(code, 0);
});

test("http: docs/reference/http.md lists every route", () => {
  for (const { method, path } of ROUTES) {
    const rows = DOC.split("\n").filter(
      (line) => line.startsWith("|") && line.includes(`\`${path}\``),
    );
    assert.ok(
      rows.some((row) => row.includes(`\`${method}\``)),
      `${method} ${path}`,
    );
  }
});

test("http: a stopping node fails /readyz first, keeps serving, and exits with 0", async (t) => {
  if (!HAS_SIGTERM) return t.skip("on Windows, SIGTERM kills a process at once");
  const [redis = 0] = await freePorts(1);
  const { node, http } = await started(["--shutdown-delay", "1500ms", "--redis", at(redis)]);
  const stopped = node.stop();
  let ready = 200;
  while (ready === 200) ready = (await fetch(`http://${http}/readyz`)).status;
  assert.equal(ready, 503);
  const repair = await fetch(`http://${http}/v1/repair`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: '{"partition":16}',
  });
  assert.match(await repair.text(), /there is no partition 16; the partitions are 0 to 15/);
  await assert.rejects(connectStore([http]), /this is an HTTP or gRPC port/);
  const url = `http://${http}/v1/kv/default/last`;
  assert.equal((await fetch(url, { method: "PUT", body: "word" })).status, 204);
  const socket = connect(redis, "127.0.0.1");
  socket.write("PING\r\n");
  assert.equal(String(await once(socket, "data")), "+PONG\r\n");
  socket.destroy();
  assert.equal(await stopped, 0);
});

test("http: a public address requires --http-allow-anonymous", async () => {
  const rejected = await gramme(["start", "--id", "n0", "--http", "0.0.0.0:7480"]);
  assert.equal(rejected.code, 2);
  assert.match(rejected.stderr, /could read and write all data/);
  assert.match(rejected.stderr, /--http-allow-anonymous/);
  const withoutListener = await gramme(["start", "--id", "n0", "--http-allow-anonymous"]);
  assert.equal(withoutListener.code, 2);
});
