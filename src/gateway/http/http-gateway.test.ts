/** Tests the HTTP gateway with a standalone node, using `fetch` and raw sockets. */
import assert from "node:assert/strict";
import { get, type IncomingMessage } from "node:http";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { after, before, test } from "node:test";
import {
  startStandaloneNode,
  type StandaloneNode,
} from "../../server/lifecycle/standalone-node.ts";
import type { HttpLimits } from "./http-limits.ts";
import { HttpGateway } from "./http-gateway.ts";
import { ROUTES } from "./routes.ts";

const LOOPBACK = { listen: "127.0.0.1:0" };
const SMALL: Partial<HttpLimits> = {
  bodyBytesMax: 1_000,
  headerBytesMax: 8_192,
};
const bugs: unknown[] = [];

let gateway: HttpGateway;
let node: StandaloneNode;

before(async () => {
  gateway = await HttpGateway.listen(LOOPBACK, {
    limits: SMALL,
    onBug: (error) => bugs.push(error),
  });
  const onEvent = gateway.onEvent.bind(gateway);
  node = await startStandaloneNode({ onEvent });
  gateway.serve(node);
});

after(async () => {
  await gateway.close();
  await node.host.close();
  assert.deepEqual(bugs, []);
});

function request(
  path: string,
  init: RequestInit = {},
  at: HttpGateway = gateway,
): Promise<Response> {
  return fetch(`http://${at.address}${path}`, init);
}

async function codeOf(response: Response): Promise<[number, string]> {
  const { error } = (await response.json()) as { error: { code: string } };
  return [response.status, error.code];
}

test("http: binary keys and values round-trip", async () => {
  const value = new Uint8Array([0, 255, 10]);
  const path = "/v1/kv/things/%00%ff%2F%25";
  const stored = await request(path, { method: "PUT", body: value });
  assert.equal(stored.status, 204);
  const receipt = stored.headers.get("gramme-receipt");
  assert.match(receipt!, /^coordinator="solo", epoch=1, needed=1, answered=1, stored=1, hinted=0/);
  const found = await request(path);
  assert.equal(found.status, 200);
  assert.equal(found.headers.get("content-type"), "application/octet-stream");
  assert.deepEqual(new Uint8Array(await found.arrayBuffer()), value);
  const head = await request(path, { method: "HEAD" });
  assert.deepEqual([head.status, head.headers.get("content-length")], [200, "3"]);
  assert.equal((await request(path, { method: "DELETE" })).status, 204);
  assert.deepEqual(await codeOf(await request(path, { method: "DELETE" })), [404, "NOT_FOUND"]);
  assert.deepEqual(await codeOf(await request(path)), [404, "NOT_FOUND"]);
});

function sendJson(method: string, path: string, document: unknown): Promise<Response> {
  const headers = { "content-type": "application/json" };
  return request(path, { method, headers, body: JSON.stringify(document) });
}

test("http: the bucket default has quorums, batches, and siblings with contexts", async () => {
  const path = "/v1/kv/default/cart";
  const put = async (body: string, read?: Response): Promise<void> => {
    const headers = read ? { "gramme-context": read.headers.get("gramme-context")! } : {};
    assert.equal((await request(`${path}?w=1`, { method: "PUT", body, headers })).status, 204);
  };
  await put("tea");
  const first = await request(`${path}?r=all`);
  assert.equal(await first.text(), "tea");
  for (const body of ["milk", "eggs"]) await put(body, first);
  const newest = await request(path);
  assert.deepEqual([newest.status, await newest.text()], [200, "eggs"]);
  const all = await request(`${path}?siblings=all`);
  assert.deepEqual([all.status, await all.json()], [300, [{ text: "eggs" }, { text: "milk" }]]);
  await put("milk, eggs", all);
  assert.equal(await (await request(`${path}?siblings=all`)).text(), "milk, eggs");
  assert.deepEqual(await codeOf(await request(`${path}?r=2`)), [400, "INVALID_REQUEST"]);
  await sendJson("POST", "/v1/batch?w=all", { items: [{ type: "put", key: "cart", text: "jam" }] });
  assert.equal(await (await request(`${path}?siblings=all`)).text(), "jam");
  assert.equal((await request(`${path}?r=1&w=1`, { method: "DELETE" })).status, 204);
  assert.equal((await request(path)).status, 404);
});

test("http: under the rule siblings, a get returns all of them", async () => {
  const settingsPath = "/v1/buckets/carts/settings";
  assert.deepEqual(await (await request(settingsPath)).json(), { kind: "linearizable" });
  const settings = { kind: "dynamo", conflicts: "siblings" };
  assert.deepEqual(await (await sendJson("PATCH", settingsPath, settings)).json(), settings);
  const path = "/v1/kv/carts/alice";
  for (const body of ["milk", "eggs"]) await request(path, { method: "PUT", body });
  const several = await request(path);
  assert.equal(several.status, 300);
  assert.deepEqual(await several.json(), [{ text: "eggs" }, { text: "milk" }]);
  assert.equal(await (await request(`${path}?siblings=newest`)).text(), "eggs");
});

test("http: under the rule siblings, a scan and a range return all of them", async () => {
  const path = "/v1/kv/lists/%5B%22ada%22%5D?tuple=true";
  const settingsPath = "/v1/buckets/lists/settings";
  const firstLines = (): Promise<string[]> =>
    Promise.all(
      ["/v1/kv/lists", '/v1/range/lists?prefix=["ada"]'].map(async (listing) => {
        return (await (await request(listing)).text()).split("\n")[0]!;
      }),
    );
  await sendJson("PATCH", settingsPath, { kind: "dynamo", conflicts: "siblings" });
  for (const body of ["milk", "eggs"]) await request(path, { method: "PUT", body });
  const all = '{"tuple":["ada"],"text":"eggs","siblings":[{"text":"eggs"},{"text":"milk"}]}';
  assert.deepEqual(await firstLines(), [all, all]);
  await sendJson("PATCH", settingsPath, { conflicts: "newest" });
  const newest = '{"tuple":["ada"],"text":"eggs"}';
  assert.deepEqual(await firstLines(), [newest, newest]);
});

test("http: a request that needs the other kind of bucket gets the remedy", async () => {
  const { headers: read } = await request("/v1/kv/named/k", { method: "PUT", body: "v" });
  const context = (await request("/v1/kv/default/k")).headers.get("gramme-context")!;
  const write = (method: string, path: string, headers = {}): Promise<Response> =>
    request(`/v1/kv/${path}`, { method, headers });
  const indexes = { byN: { paths: ["n"], unique: true } };
  const needsLinearizable = [
    write("PUT", "default/k", { "if-none-match": "*" }),
    write("PUT", "default/k", { "if-match": read.get("etag") }),
    write("DELETE", "default/k", { "if-match": read.get("etag") }),
    sendJson("POST", "/v1/atomic-batch", { checks: [{ key: "k", ifAbsent: true }] }),
    sendJson("PATCH", "/v1/buckets/default/settings", { indexes }),
  ];
  const items = [{ type: "delete", key: "k", context }];
  const needsDynamo = [
    write("PUT", "named/k?w=1"),
    write("PUT", "named/k", { "gramme-context": context }),
    write("DELETE", "named/k", { "gramme-context": context }),
    sendJson("POST", "/v1/atomic-batch", { bucket: "named", items }),
    ...["kv/named/k", "kv/named", "inspect/named/k", "buckets/named/count"].map((path) => {
      return request(`/v1/${path}?r=1`);
    }),
    request("/v1/kv/named?values=false&r=1"),
    request('/v1/range/named?prefix=["a"]&r=1'),
  ];
  for (const [responses, remedy] of [
    [needsLinearizable, /"KIND_MISMATCH".*bucket with another name/],
    [needsDynamo, /"KIND_MISMATCH".*gramme bucket set named --kind dynamo/],
  ] as const) {
    for (const response of await Promise.all(responses)) {
      const text = await response.text();
      assert.match(text, remedy, `${response.url} ${text}`);
    }
  }
  assert.equal(await (await request("/v1/kv/named/k")).text(), "v");
});

test("http: a linearizable bucket exposes versions as entity tags", async () => {
  const path = "/v1/kv/stock/shoes";
  const first = await request(path, {
    method: "PUT",
    body: "7",
    headers: { "if-none-match": "*" },
  });
  assert.equal(first.status, 204);
  const again = await request(path, {
    method: "PUT",
    body: "8",
    headers: { "if-none-match": "*" },
  });
  const version = first.headers.get("etag")!;
  assert.equal(again.headers.get("etag"), version);
  assert.ok(Number(first.headers.get("gramme-fencing-token")) > 0);
  assert.deepEqual(await codeOf(again), [412, "CONFLICT"]);
  const next = await request(path, { method: "PUT", body: "6", headers: { "if-match": version } });
  assert.equal(next.status, 204);
  const late = await request(path, { method: "PUT", body: "5", headers: { "if-match": version } });
  assert.equal(late.status, 412);
  assert.equal(await (await request(path)).text(), "6");
});

test("http: a value expires after its TTL", async () => {
  const path = "/v1/kv/sessions/a";
  await request(`${path}?ttlMs=1`, { method: "PUT", body: "x" });
  for (let tries = 0; (await request(path)).status !== 404; tries++) assert.ok(tries < 1_000);
});

test("http: a batch returns a result for each item, and a malformed batch is rejected", async () => {
  const headers = { "content-type": "application/json" };
  const post = (document: unknown): Promise<Response> =>
    request("/v1/batch", { method: "POST", headers, body: JSON.stringify(document) });
  const items = [
    { type: "put", key: "a", value: "text" },
    { type: "put", key: { base64: "AP8=" }, base64: "AAEC" },
    { type: "delete", key: "none" },
    { type: "put", key: "bad", value: "", context: "AAAA" },
  ];
  const { results } = (await (await post({ items })).json()) as {
    results: { ok: boolean; existed?: boolean; error?: { code: string } }[];
  };
  assert.deepEqual(
    results.map(({ ok, existed, error }) => [ok, existed, error?.code]),
    [
      [true, undefined, undefined],
      [true, undefined, undefined],
      [true, false, undefined],
      [false, undefined, "CONTEXT_INVALID"],
    ],
  );
  const bytes = await (await request("/v1/kv/default/%00%ff")).arrayBuffer();
  assert.deepEqual(new Uint8Array(bytes), new Uint8Array([0, 1, 2]));
  for (const document of [
    null,
    [],
    {},
    { items: 1 },
    { items: [1] },
    { items: [{ type: "put", key: "x" }] },
    { items: [{ type: "drop", key: "x" }] },
    { items: [{ type: "delete", key: { base64: "?" } }] },
    { items: [{ type: "delete", key: "x", value: "" }] },
    { items: [], more: 1 },
  ]) {
    assert.deepEqual(await codeOf(await post(document)), [400, "MALFORMED"]);
  }
  const twice = await post({ items: [items[0], items[0]] });
  assert.deepEqual(await codeOf(twice), [400, "INVALID_ARGUMENT"]);
  const plain = await request("/v1/batch", { method: "POST", body: "{}" });
  assert.deepEqual(await codeOf(plain), [415, "NOT_JSON"]);
});

test("http: an atomic batch commits only while its checks of keys and ranges hold", async () => {
  const path = '/v1/kv/checked/["ada",1]?tuple=true';
  const etag = (await request(path, { method: "PUT", body: "open" })).headers.get("etag")!;
  assert.equal((await request(path)).headers.get("etag"), etag);
  const listing = await (await request('/v1/range/checked?prefix=["ada"]&versions=true')).text();
  const { version } = JSON.parse(listing.split("\n")[0]!) as { version: string };
  assert.equal(`"${version}"`, etag);
  const post = (...checks: object[]): Promise<Response> => {
    const items = [
      { type: "put", tuple: ["ada", 2], value: "x" },
      { type: "add", key: "{ada}n", amount: 2 },
    ];
    const [headers, body] = [
      { "content-type": "application/json" },
      JSON.stringify({ bucket: "checked", checks, items }),
    ];
    return request("/v1/atomic-batch", { method: "POST", headers, body });
  };
  const [range, absent] = [
    { prefix: ["ada"], ifVersions: [version] },
    { key: "{ada}n", ifAbsent: true },
  ];
  assert.equal((await post(range, absent, { tuple: ["ada", 1], ifVersion: version })).status, 200);
  for (const check of [range, absent]) {
    assert.deepEqual(await codeOf(await post(check)), [412, "CONFLICT"]);
  }
  for (const check of [{ key: "ada" }, { ...range, key: "ada" }, { prefix: ["ada"] }]) {
    assert.equal((await post(check)).status, 400);
  }
  assert.equal(await (await request("/v1/kv/checked/%7Bada%7Dn")).text(), "2");
  const put = { method: "PUT", body: "shipped", headers: { "if-match": etag } };
  assert.deepEqual(
    [(await request(path, put)).status, (await request(path, put)).status],
    [204, 412],
  );
});

test("http: each item and check of an atomic batch can name its bucket", async () => {
  const post = (...items: object[]): Promise<Response> =>
    request("/v1/atomic-batch", {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({
        bucket: "members",
        checks: [
          { key: "bob", ifAbsent: true },
          { bucket: "emails", key: "a@x", ifAbsent: true },
        ],
        items,
      }),
    });
  const put = (key: string, text: string, bucket?: string) => ({ type: "put", bucket, key, text });
  const read = async (path: string) => (await request(`/v1/kv/${path}`)).text();
  assert.deepEqual(await codeOf(await post(put("k", "", "default"))), [409, "KIND_MISMATCH"]);
  const twice = await post(put("k", ""), put("k", "", "members"));
  assert.deepEqual(await codeOf(twice), [400, "INVALID_ARGUMENT"]);
  const first = await post(put("ada", "1"), put("a@x", "2", "emails"), put("ada", "3", "emails"));
  assert.equal(first.status, 200);
  assert.deepEqual(await codeOf(await post(put("ada", "4"))), [412, "CONFLICT"]);
  const paths = ["members/ada", "emails/a@x", "emails/ada"];
  assert.deepEqual(await Promise.all(paths.map(read)), ["1", "2", "3"]);
});

test("http: an atomic batch succeeds or fails as a whole", async () => {
  const post = (...items: object[]): Promise<Response> =>
    request("/v1/atomic-batch", {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ items }),
    });
  const read = (): Promise<Response> => request('/v1/kv/default/["ada",1]?tuple=true');
  const put = { type: "put", tuple: ["ada", 1], text: "tea" };
  const other = { type: "delete", tuple: ["ada", { base64: "AP8=" }] };
  assert.equal(
    (await codeOf(await post(put, { ...other, context: "AAAA" })))[1],
    "CONTEXT_INVALID",
  );
  assert.deepEqual(await codeOf(await post(put, { ...other, tuple: ["bob"] })), [
    400,
    "CROSS_PARTITION",
  ]);
  assert.deepEqual(await codeOf(await post(put, { ...other, key: "ada" })), [400, "MALFORMED"]);
  assert.equal((await read()).status, 404);
  const { results } = (await (await post(put, other)).json()) as { results: object[] };
  assert.deepEqual(results[1], { ok: true, existed: false });
  assert.equal(await (await read()).text(), "tea");
});

test("http: JSON, text and bytes are distinct in documents, and numbers keep their digits", async () => {
  const large = '{"value":12345678901234567890,"n":[1.10,1e999,[[[[[[[[[]]]]]]]]]]}';
  const cases = [
    ['"value":42', "42"],
    ['"value":"42"', '"42"'],
    ['"value":null', "null"],
    ['"value":{"base64":"AA=="}', '{"base64":"AA=="}'],
    [`"value":${large}`, large],
    ['"text":"4 2"', "4 2"],
    ['"text":""', ""],
    ['"base64":"/w=="', "\ufffd"],
  ] as const;
  const lines = cases.map(([field], n) => `{"tuple":["a",${n}],${field}}`);
  const items = lines.map((line) => `{"type":"put",${line.slice(1)}`);
  const body = `{"bucket":"forms","items":[${items.join()}]}`;
  await request("/v1/batch", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body,
  });
  const textOf = async (path: string): Promise<string> => (await request(`/v1/${path}`)).text();
  for (const [n, [, stored]] of cases.entries()) {
    assert.equal(await textOf(`kv/forms/["a",${n}]?tuple=true`), stored);
  }
  const expected = [...lines, '{"next":null}', ""];
  assert.deepEqual((await textOf('range/forms?prefix=["a"]')).split("\n"), expected);
  assert.deepEqual((await textOf("kv/forms")).split("\n").sort(), expected.sort());
  assert.ok(
    (await textOf('inspect/forms/["a",4]?tuple=true')).includes(`"value":${large},"text":`),
  );
  await request("/v1/kv/indented/a", { method: "PUT", body: '{\r\n  "a": " 1"\n}\n' });
  assert.equal(await textOf("kv/indented"), '{"key":"a","value":{"a": " 1"}}\n{"next":null}\n');
});

interface Line {
  readonly key?: unknown;
  readonly text?: unknown;
  readonly next?: string | null;
}

async function linesOf(path: string): Promise<readonly Line[]> {
  const response = await request(path);
  assert.equal(response.headers.get("content-type"), "application/x-ndjson");
  const text = await response.text();
  return text
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line) as Line);
}

test("http: a scan returns one line per key and ends with a cursor", async () => {
  const names = ["a1", "a2", "a3", "b%ff"];
  for (const name of names) {
    await request(`/v1/kv/list/${name}`, { method: "PUT", body: `of ${name}` });
  }
  const all = await linesOf("/v1/kv/list");
  assert.deepEqual(all.at(-1), { next: null });
  assert.deepEqual(
    new Set(all.slice(0, -1).map(({ key }) => JSON.stringify(key))),
    new Set(['"a1"', '"a2"', '"a3"', '{"base64":"Yv8="}']),
  );
  assert.equal(all.find(({ key }) => key === "a2")?.text, "of a2");
  const some = await linesOf("/v1/kv/list?prefix=a&limit=2&values=false");
  assert.equal(some.length, 3);
  const rest = await linesOf(`/v1/kv/list?prefix=a&values=false&cursor=${some.at(-1)!.next}`);
  const received = [...some.slice(0, -1), ...rest.slice(0, -1)].map(({ key }) => String(key));
  assert.deepEqual(received.sort(), ["a1", "a2", "a3"]);
  assert.deepEqual(await linesOf("/v1/kv/empty"), [{ next: null }]);
  assert.deepEqual(await codeOf(await request("/v1/kv/list?cursor=x")), [400, "INVALID_ARGUMENT"]);
  assert.equal((await request("/v1/kv/list", { method: "HEAD" })).status, 200);
});

test("http: pipelined responses release their buffers when the client disconnects", async () => {
  const path = "/v1/kv/held/a";
  await request(path, { method: "PUT", body: "x".repeat(900) });
  const until = async (isHeld: boolean): Promise<void> => {
    for (let tries = 0; node.status().memory.bufferBytes > 0 !== isHeld; tries++) {
      assert.ok(tries < 500);
      await sleep(10);
    }
  };
  const socket = connect(Number(gateway.address.split(":")[1]), "127.0.0.1");
  const paths = ["/v1/watch/held", path, path];
  socket.write(paths.map((each) => `GET ${each} HTTP/1.1\r\nhost: localhost\r\n\r\n`).join(""));
  await once(socket, "data");
  await until(true);
  socket.destroy();
  await until(false);
});

test("http: a disconnect in the middle of a body is not reported as a bug", async () => {
  const { hostname, port } = new URL(`http://${gateway.address}`);
  const socket = connect(Number(port), hostname);
  socket.end("PUT /v1/kv/a/b HTTP/1.1\r\nhost: localhost\r\ncontent-length: 9\r\n\r\nabc");
  await once(socket.resume(), "close");
  assert.deepEqual(await codeOf(await request("/v1/kv/a/b")), [404, "NOT_FOUND"]);
  assert.deepEqual(bugs, []);
});

test("http: admin routes validate their JSON bodies and run the command", async () => {
  const headers = { "content-type": "application/json" };
  const postCommand = async (path: string, body: unknown): Promise<string> => {
    const response = await request(`/v1/${path}`, {
      method: "POST",
      headers,
      body: JSON.stringify(body),
    });
    return `${response.status} ${await response.text()}`;
  };
  const desired = { members: [{ id: "solo" }, { id: "n1", address: "127.0.0.1:1" }] };
  const { epoch } = node.layout();
  assert.match(
    await postCommand("layout/plan", { desired }),
    new RegExp(`^200 .*"epoch":${epoch},"isNoop":false.*"moved":[1-9]`),
  );
  assert.match(
    await postCommand("layout/apply", { desired, epoch: epoch + 7 }),
    new RegExp(`^412 .*at epoch ${epoch}`),
  );
  assert.match(await postCommand("layout/apply", { desired }), /^400 .*body.epoch is required/);
  for (const action of ["pause", "resume", "revert"]) {
    assert.match(await postCommand(`layout/${action}`, {}), /^400 .*INVALID_REQUEST/);
  }
  assert.match(await postCommand("hints/drop", { target: "n 1" }), /^400 .*target: a node id/);
  assert.match(await postCommand("repair", {}), /^200 {"remaining":0}/);
  assert.match(await postCommand("hints/deliver", {}), /^200 .*"targets"/);
  assert.match(await postCommand("hints/drop", { target: "n1", all: true }), /^400 .*no field/);
  assert.match(await postCommand("batch", [[[[[[[[[]]]]]]]]]), /^400 .*8 deep/);
  assert.deepEqual(await codeOf(await request("/v1/repair", { method: "POST" })), [
    415,
    "NOT_JSON",
  ]);
  const invalidValue = await request("/v1/kv/a/b", { headers: { "gramme-consistency": "some" } });
  assert.match(await invalidValue.text(), /consistency must be one of one, quorum, all, local-one/);
});

test("http: invalid requests get a specific status and error code", async () => {
  const put = { method: "PUT", body: "x" };
  const cases: readonly [string, RequestInit, number, string][] = [
    ["/v1/kv/a/b/c", {}, 404, "NO_SUCH_ROUTE"],
    ["/v1/kv/a/b", { method: "POST" }, 405, "METHOD_NOT_ALLOWED"],
    ["/v1/kv/a/%zz", {}, 400, "MALFORMED"],
    ["/v1/kv/a/", {}, 400, "INVALID_ARGUMENT"],
    ["/v1/kv/b%20b/a", {}, 400, "INVALID_ARGUMENT"],
    ["/v1/kv/a/b?x=1", {}, 400, "MALFORMED"],
    ["/v1/kv/a/b?ttlMs=5", {}, 400, "MALFORMED"],
    ["/v1/kv/a/b?r=two", {}, 400, "INVALID_ARGUMENT"],
    ["/v1/kv/default/b?r=3", {}, 400, "INVALID_REQUEST"],
    ["/v1/kv/a/b?session=yes", {}, 400, "MALFORMED"],
    ["/v1/kv/a/b?mode=siblings", {}, 400, "MALFORMED"],
    ["/v1/kv/a/b", { ...put, headers: { "gramme-context": "?" } }, 400, "INVALID_ARGUMENT"],
    ["/v1/kv/default/b", { ...put, headers: { "gramme-context": "AAAA" } }, 400, "CONTEXT_INVALID"],
    ["/v1/kv/a/b", { ...put, headers: { "if-match": '"AAAA"' } }, 400, "INVALID_ARGUMENT"],
    ["/v1/kv/a/b", { ...put, body: "x".repeat(1_001) }, 413, "VALUE_TOO_LARGE"],
  ];
  for (const [path, init, status, code] of cases) {
    assert.deepEqual(await codeOf(await request(path, init)), [status, code], path);
  }
  const { error } = (await (await request("/v1/kv/default/b?r=3")).json()) as {
    error: { needed: number; got: number };
  };
  assert.deepEqual([error.needed, error.got], [3, 1]);
});

test("http: a chunked body is rejected when it exceeds the limit", async () => {
  const body = new ReadableStream({
    pull: (controller) => {
      controller.enqueue(new Uint8Array(600));
      if (++pulls === 3) controller.close();
    },
  });
  let pulls = 0;
  const init = { method: "PUT", body, duplex: "half" } as RequestInit;
  assert.deepEqual(await codeOf(await request("/v1/kv/a/long", init)), [413, "VALUE_TOO_LARGE"]);
});

test("http: status, layout, hints, probes and metrics report the node's state", async () => {
  const status = (await (await request("/v1/status")).json()) as { id: string };
  assert.equal(status.id, "solo");
  const layout = (await (await request("/v1/layout")).json()) as { owners: string[][] };
  assert.deepEqual(layout.owners[0], ["solo"]);
  assert.deepEqual(await (await request("/v1/hints")).json(), { isCounted: true, targets: [] });
  assert.deepEqual(await (await request("/healthz")).json(), { alive: true });
  assert.deepEqual(await (await request("/readyz")).json(), { ready: true, reasons: [] });
  const metrics = await (await request("/metrics")).text();
  assert.match(
    metrics,
    /^gramme_requests_total\{operation="put",outcome="stored",bucket="\w+"\} [1-9]/m,
  );
  assert.match(metrics, /^gramme_http_requests_total\{route="\/v1\/status",status="200"\} 1$/m);
});

test("http: the OpenAPI document has every route and no dangling references", async () => {
  const text = await (await request("/openapi.json")).text();
  const document = JSON.parse(text) as {
    paths: Record<string, Record<string, { operationId: string; parameters: { name: string }[] }>>;
    components: Record<string, Record<string, object>>;
  };
  for (const { path, method, name } of ROUTES) {
    const operation = document.paths[path]![method.toLowerCase()]!;
    assert.equal(operation.operationId, name);
    for (const [, part] of path.matchAll(/\{(\w+)\}/g)) {
      assert.ok(operation.parameters.some((parameter) => parameter.name === part));
    }
  }
  for (const [, room, name] of text.matchAll(/#\/components\/(\w+)\/(\w+)/g)) {
    assert.ok(document.components[room!]![name!] !== undefined);
  }
});

/** Sends raw bytes and returns everything received until the connection closes. */
function raw(chunks: readonly string[], at: HttpGateway = gateway): Promise<string> {
  return new Promise((resolve) => {
    const { hostname, port } = new URL(`http://${at.address}`);
    const socket: Socket = connect(Number(port), hostname);
    let received = "";
    socket.on("data", (chunk) => (received += chunk.toString("latin1")));
    socket.on("error", () => {});
    socket.on("close", () => resolve(received));
    for (const chunk of chunks) socket.write(chunk, "latin1");
  });
}

test("http: a non-loopback Host header is rejected", async () => {
  const end = "connection: close\r\n\r\n";
  const invalidValue = await raw([`GET /v1/kv/a/b HTTP/1.1\r\nhost: evil.example\r\n${end}`]);
  assert.match(invalidValue, /^HTTP\/1.1 421 [^]*WRONG_HOST/);
  for (const host of ["localhost", "127.0.0.1:1", "[::1]:80"]) {
    const known = await raw([`GET /healthz HTTP/1.1\r\nhost: ${host}\r\n${end}`]);
    assert.match(known, /^HTTP\/1.1 200 /, host);
  }
  assert.match(await raw([`GET /healthz HTTP/1.0\r\n\r\n`]), /^HTTP\/1.1 200 /);
});

test("http: anonymous access, as in the image, keeps the check against DNS rebinding", async (t) => {
  const open = await HttpGateway.listen({ listen: "127.0.0.1:0", allowAnonymous: true });
  t.after(() => open.close());
  const statusOf = async (host: string): Promise<number | undefined> => {
    const sent = get(`http://${open.address}/healthz`, { headers: { host }, agent: false });
    return ((await once(sent, "response")) as [IncomingMessage])[0].resume().statusCode;
  };
  assert.deepEqual([await statusOf("evil.example"), await statusOf("gramme-0:7480")], [421, 200]);
});

test("http: a page of another site cannot write, and a stored value is sandboxed", async () => {
  const put = async (site: string): Promise<number> => {
    const init = { method: "PUT", body: "<script>", headers: { "sec-fetch-site": site } };
    return (await request("/v1/kv/pages/a", init)).status;
  };
  assert.deepEqual([await put("cross-site"), await put("same-origin")], [403, 204]);
  const { headers } = await request("/v1/kv/pages/a");
  assert.equal(headers.get("content-security-policy"), "sandbox");
  assert.equal(headers.get("x-content-type-options"), "nosniff");
});

test("http: a store without a cluster refuses Redis commands, with an error as text", async () => {
  const headers = { "content-type": "application/json" };
  const response = await request("/", { method: "POST", headers, body: '["ping"]' });
  assert.equal(response.status, 501);
  assert.match(await response.text(), /^{"error":"NOT_IMPLEMENTED: /);
});

test("http: a page of another site cannot start a feed, with any headers that it can send", async () => {
  const statusOf = async (line: string, ...headers: string[]): Promise<string> => {
    const lines = [`${line} HTTP/1.1`, "host: localhost:1", "connection: close", ...headers];
    return (await raw([`${lines.join("\r\n")}\r\n\r\n`])).split(" ")[1]!;
  };
  // The cursor is invalid, so a request that passes the check ends at once.
  const feeds = ["/v1/changes/a?consumer=b&cursor=x", "/v1/watch/a?cursor=x"];
  const lines = ["PUT /v1/kv/pages/b", ...feeds.flatMap((url) => [`GET ${url}`, `HEAD ${url}`])];
  const browser = "user-agent: Mozilla/5.0";
  for (const line of lines) {
    const foreign = ["sec-fetch-site: cross-site", "origin: http://evil.example", "origin: null"];
    for (const header of foreign) assert.equal(await statusOf(line, browser, header), "403", line);
    assert.equal((await statusOf(line, browser)) === "403", !line.startsWith("PUT"), line);
    for (const header of ["sec-fetch-site: same-origin", "referer: http://localhost:1/"]) {
      assert.notEqual(await statusOf(line, browser, header), "403", line);
    }
    assert.notEqual(await statusOf(line, "user-agent: curl/8"), "403", line);
  }
  assert.equal(await statusOf("GET /healthz", "sec-fetch-site: cross-site"), "200");
});

test("http: invalid HTTP closes the connection and does not affect later requests", async () => {
  assert.match(await raw(["\x00\xff nonsense\r\n\r\n"]), /^HTTP\/1.1 400 /);
  assert.match(await raw(["GET / HTTP/1.1\r\n", `x: ${"y".repeat(9_000)}\r\n`]), /^HTTP\/1.1 431 /);
  assert.match(
    await raw(["GET \xff?%zz=%f HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n"]),
    /^HTTP\/1.1 4/,
  );
  const twoLengths = "content-length: 1\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n";
  const smuggled = `PUT /v1/kv/a/b HTTP/1.1\r\nhost: localhost\r\n${twoLengths}`;
  assert.match(await raw([smuggled]), /^HTTP\/1.1 400 /);
  assert.equal((await request("/healthz")).status, 200);
});

test("http: slow headers and slow bodies time out with 408", async () => {
  const limits = { headerTimeoutMs: 50, requestTimeoutMs: 100 };
  const strict = await HttpGateway.listen(LOOPBACK, { limits });
  strict.serve(node);
  const put = "PUT /v1/kv/a/b HTTP/1.1\r\nhost: localhost\r\ncontent-length: 5\r\n\r\nab";
  const [head, body] = await Promise.all([raw(["GET / HT"], strict), raw([put], strict)]);
  assert.match(head, /^HTTP\/1.1 408 /);
  assert.match(body, /^HTTP\/1.1 408 /);
  await strict.close();
});

test("http: before the node starts, the gateway is alive and reports the wait reason", async () => {
  const early = await HttpGateway.listen(LOOPBACK);
  early.onEvent({ kind: "restore-check-waiting", gcEpoch: 1, reason: "n2 cannot be asked" });
  assert.equal((await request("/healthz", {}, early)).status, 200);
  const ready = await request("/readyz", {}, early);
  assert.equal(ready.status, 503);
  assert.deepEqual(await ready.json(), { ready: false, reasons: ["n2 cannot be asked"] });
  const read = await request("/v1/kv/a/b", {}, early);
  assert.equal(read.headers.get("retry-after"), "1");
  assert.deepEqual(await codeOf(read), [503, "UNAVAILABLE"]);
  assert.equal((await request("/metrics", {}, early)).status, 200);
  await early.close();
});

test("http: shutdown completes requests in flight and closes unused connections", async () => {
  const closing = await HttpGateway.listen(LOOPBACK, { limits: { drainMs: 600_000 } });
  closing.serve(node);
  const { hostname, port } = new URL(`http://${closing.address}`);
  const unusedSockets = connect(Number(port), hostname);
  const pending = connect(Number(port), hostname);
  await Promise.all([once(unusedSockets, "connect"), once(pending, "connect")]);
  pending.write("PUT /v1/kv/a/d HTTP/1.1\r\nhost: localhost\r\n");
  pending.write("expect: 100-continue\r\ncontent-length: 1\r\n\r\n");
  assert.match(String(await once(pending, "data")), /^HTTP\/1.1 100 /);
  const closed = closing.close();
  pending.write("x");
  assert.match(String(await once(pending, "data")), /^HTTP\/1.1 204 /);
  await closed;
  assert.equal(await (await request("/v1/kv/a/d")).text(), "x");
});

test("http: a non-loopback address without tokens requires allowAnonymous", async () => {
  for (const listen of ["0.0.0.0:0", "[::]:0", "10.0.0.1:7480", "example.com:80", "nowhere"]) {
    await assert.rejects(HttpGateway.listen({ listen }), { name: "SettingsError" });
  }
  const open = await HttpGateway.listen({ listen: "0.0.0.0:0", allowAnonymous: true });
  await open.close();
});
