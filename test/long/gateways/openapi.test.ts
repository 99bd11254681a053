/**
 * Calls every operation of a real cluster, and validates the requests and responses against the
 * OpenAPI document that the cluster serves.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Ajv2020 } from "ajv/dist/2020.js";
import { connect } from "gramme";
import { JOB_STATES } from "#src/client/api/queues/queue-stats.ts";
import { Dev } from "../../support/clusters/cli.ts";
import { QUEUE_INDEXES } from "#src/core/model/buckets/index-definition.ts";
import { eventually } from "../../support/eventually.ts";
import { FILLED_COUNTS, fillQueue } from "../../support/filled-queue.ts";
import { storeJobs } from "../../support/job-records.ts";
import { at, freeBasePort } from "../../support/ports.ts";

interface Described {
  readonly content?: Readonly<Record<string, { readonly schema: object }>>;
  readonly headers?: Readonly<Record<string, object>>;
}

interface Operation {
  readonly operationId: string;
  readonly requestBody?: Described;
  readonly responses: Readonly<Record<string, Described>>;
}

interface OpenApi {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, object>> };
}

interface CallOptions {
  /** An object is sent as JSON. */
  readonly body?: object | string;
  readonly headers?: Readonly<Record<string, string>>;
  /** The default is any status of success. */
  readonly status?: number;
  /** A stream of events is read until it matches. */
  readonly until?: RegExp;
}

type Document = Readonly<Record<string, unknown>>;

class CheckedClient {
  /** The operations that have not succeeded yet. */
  readonly untested: Set<string>;
  readonly #base: string;
  readonly #document: OpenApi;
  readonly #ajv = new Ajv2020({
    allowUnionTypes: true,
    validateFormats: false,
    strictTypes: false,
  });

  /** Closes every object, so that a field without a schema is an error. */
  constructor(base: string, text: string) {
    this.#base = base;
    this.#document = JSON.parse(text, (name, value: Document | null) => {
      if (name === "$ref") return (value as unknown as string).replace("#/components/schemas/", "");
      const isObject = value?.["type"] === "object" && "properties" in value;
      return isObject ? { additionalProperties: false, ...value } : value;
    }) as OpenApi;
    for (const [name, schema] of Object.entries(this.#document.components.schemas)) {
      this.#ajv.addSchema(schema, name);
    }
    const operations = Object.values(this.#document.paths).flatMap((each) => Object.values(each));
    this.untested = new Set(operations.map(({ operationId }) => operationId));
  }

  /** `line` is a method and a URL. Returns the JSON documents of the response. */
  async call(line: string, options: CallOptions = {}): Promise<Document[]> {
    const [method, url] = line.split(" ") as [string, string];
    const { operationId, requestBody, responses } = this.#operationOf(method, url);
    const { body, status } = options;
    const headers = new Headers(options.headers);
    if (typeof body === "object") {
      this.#validate(line, requestBody!.content!["application/json"]!.schema, body);
      headers.set("content-type", "application/json");
    }
    const sent = typeof body === "object" ? JSON.stringify(body) : (body ?? null);
    const response = await fetch(this.#base + url, { method, headers, body: sent });
    const text = await textOf(response, options.until);
    const subject = `${line}: ${response.status} ${text.slice(0, 2_000)}`;
    assert.ok(status === undefined ? response.ok : response.status === status, subject);
    if (response.ok) this.untested.delete(operationId);
    const shared: Described = { content: { "application/json": { schema: { $ref: "Failure" } } } };
    const failed = responses["default"]!.content ? responses["default"] : shared;
    const described = responses[response.status] ?? (response.status >= 400 ? failed : undefined);
    assert.ok(described !== undefined, subject);
    if (response.status < 400) assertHeaders(response.headers, described, subject);
    const type = response.headers.get("content-type")?.split(";")[0];
    if (type === undefined) assert.equal(described.content, undefined, subject);
    if (type === undefined || described.content?.["*/*"] !== undefined) return [];
    const { schema } = described.content?.[type] ?? assert.fail(subject);
    const documents = jsonTextsOf(type, text).map((each) => JSON.parse(each) as Document);
    for (const document of documents) this.#validate(subject, schema, document);
    return documents;
  }

  #operationOf(method: string, url: string): Operation {
    const [, operations] = Object.entries(this.#document.paths).find(([path]) => {
      return new RegExp(`^${path.replace(/\{\w+\}/g, "[^/?]+")}(\\?|$)`).test(url);
    })!;
    return operations[method.toLowerCase()]!;
  }

  #validate(subject: string, schema: object, document: unknown): void {
    if (this.#ajv.validate(schema, document)) return;
    assert.fail(`${JSON.stringify(this.#ajv.errors)}\n${subject}`);
  }
}

function assertHeaders(headers: Headers, described: Described, subject: string): void {
  const declared = Object.keys(described.headers ?? {}).map((name) => name.toLowerCase());
  for (const name of headers.keys()) {
    if (/^(etag|gramme-)/.test(name)) assert.ok(declared.includes(name), `${name} of ${subject}`);
  }
}

async function textOf(response: Response, until: RegExp | undefined): Promise<string> {
  if (until === undefined) return response.text();
  let text = "";
  for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
    text += chunk;
    if (until.test(text) && text.endsWith("\n\n")) break;
  }
  return text;
}

function jsonTextsOf(type: string, text: string): readonly string[] {
  if (type === "text/event-stream") return text.match(/(?<=^data: ).*/gm)!;
  return type.endsWith("json") ? text.trim().split("\n") : [];
}

async function callValueRoutes(api: CheckedClient): Promise<void> {
  const journal = { retentionMs: 600_000 };
  const settings = { kind: "dynamo", conflicts: "siblings", journal, w: "all", maxKeys: 1_000 };
  await api.call("PATCH /v1/buckets/shop/settings", { body: settings });
  await api.call("GET /v1/buckets/shop/settings");
  const items = [
    { type: "put", key: "json", value: { total: 3 } },
    { type: "put", tuple: ["ada", 1, { base64: "/w==" }], text: "tea" },
    { type: "put", key: { base64: "/w==" }, base64: "/w==" },
    { type: "put", key: "rejected", value: 1, context: "AAAA" },
    { type: "delete", key: "none" },
  ];
  await api.call("POST /v1/batch?ttlMs=600000", { body: { bucket: "shop", items } });
  const checks = [{ key: "{a}n", ifAbsent: true }];
  const body = { bucket: "locks", checks, items: [{ type: "add", key: "{a}n", amount: 1 }] };
  await api.call("POST /v1/atomic-batch", { body });
  await api.call("POST /v1/atomic-batch", { body, status: 412 });
  for (const value of ["1", "two"]) {
    await api.call("PUT /v1/kv/shop/both", { body: value });
  }
  await api.call("GET /v1/kv/shop/both", { status: 300 });
  await api.call("GET /v1/kv/shop/json");
  await api.call("GET /v1/kv/shop/none", { status: 404 });
  await api.call("GET /v1/kv/shop/json?r=9", { status: 400 });
  const absent = { body: "1", headers: { "if-none-match": "*" } };
  await api.call("PUT /v1/kv/locks/a", absent);
  await api.call("PUT /v1/kv/locks/a", { ...absent, status: 412 });
  await api.call("DELETE /v1/kv/locks/a");
}

async function callListingRoutes(api: CheckedClient): Promise<void> {
  for (const [key, body] of [
    ["set", { op: "set.add", members: ["a"] }],
    ["map", { op: "map.set", field: "a", value: [1] }],
    ["top", { op: "sorted-set.add", member: "a", amount: 1.5 }],
    ["list", { op: "list.push", values: [{ text: "a" }, { value: null }] }],
    ["list", { op: "list.pop" }],
  ] as const) {
    await api.call(`POST /v1/collections/shop/${key}`, { body });
    await api.call(`GET /v1/collections/shop/${key}`);
  }
  await api.call("GET /v1/collections/shop/top?member=a");
  await api.call("GET /v1/kv/shop/set", { status: 409 });
  for (const key of ["json", "both", "map", "top", "none"]) {
    for (const route of ["inspect", "replicas"]) await api.call(`GET /v1/${route}/shop/${key}`);
  }
  await api.call("GET /v1/kv/shop");
  await api.call("GET /v1/kv/shop?limit=1");
  await api.call('GET /v1/range/shop?prefix=["ada"]&versions=true');
  await api.call("GET /v1/buckets");
  await api.call("GET /v1/buckets/shop/count");
}

async function callIndexRoutes(api: CheckedClient): Promise<void> {
  const indexes = { byN: { paths: ["n"] } };
  await api.call("PATCH /v1/buckets/indexed/settings", { body: { indexes } });
  await api.call("PUT /v1/kv/indexed/a", { body: '{"n":1}' });
  await eventually("the index is built", async () => {
    assert.equal((await api.call("GET /v1/indexes/indexed/byN"))[0]!["isReady"], true);
  });
  assert.equal((await api.call("GET /v1/indexes/indexed/byN/range?prefix=[1]")).length, 2);
  await api.call("GET /v1/indexes/indexed/byN/count");
}

async function callQueueRoutes(api: CheckedClient, addresses: Dev["addresses"]): Promise<void> {
  await api.call("PATCH /v1/buckets/mails/settings", { body: { indexes: QUEUE_INDEXES } });
  await api.call("POST /v1/queues/mails/jobs/a?priority=1", { body: "1" });
  await api.call("POST /v1/queues/none/jobs/a", { body: "1", status: 404 });
  await eventually("the queue has been read", async () => {
    assert.match(JSON.stringify(await api.call("GET /v1/queues")), /"oldestDue"/);
  });
  await using db = await connect(addresses);
  await fillQueue(db, "filled");
  await storeJobs(db, "filled", [["canceled", { state: "stopping", at: Date.now(), claim: "c" }]]);
  for (const state of JOB_STATES) {
    const [listing] = await api.call(`GET /v1/queues/filled/jobs?state=${state}`);
    assert.equal((listing!["jobs"] as unknown[]).length, FILLED_COUNTS[state] || 1, state);
  }
  await api.call('POST /v1/queues/filled/jobs/["dead",1]/replay?tuple=true');
  await api.call("POST /v1/queues/mails/jobs/a/replay", { status: 404 });
  await api.call("DELETE /v1/queues/mails/jobs/a?state=running", { status: 404 });
  await api.call("DELETE /v1/queues/mails/jobs/a");
}

async function callRedisRoutes(api: CheckedClient): Promise<void> {
  await api.call("POST /", { body: ["set", "a", 1] });
  await api.call("POST /", { body: ["lpop", "a"], status: 400 });
  for (const path of ["pipeline", "multi-exec"]) {
    await api.call(`POST /${path}`, {
      body: [
        ["get", "a"],
        ["lpop", "a"],
      ],
    });
    await api.call(`POST /${path}`, { body: "[]", status: 415 });
  }
}

async function callFeedRoutes(api: CheckedClient, base: string): Promise<void> {
  const [ready] = await api.call("GET /v1/watch/shop", { until: /event: ready/ });
  const cursor = ready!["cursor"] as string;
  await api.call("DELETE /v1/kv/shop/json");
  await api.call(`GET /v1/changes/shop?cursor=${cursor}`, { until: /"type":"delete"/ });
  await api.call("GET /v1/changes/shop?snapshot=true", { until: /event: heartbeat/ });
  await api.call("GET /v1/changes/shop?consumer=closed", { until: /event: lease/ });
  await api.call("DELETE /v1/changes/shop/consumers/none");
  // A lease is valid only while its stream is open.
  const stream = (await fetch(`${base}/v1/changes/shop?consumer=open`)).body!;
  let events = "";
  for await (const chunk of stream.pipeThrough(new TextDecoderStream())) {
    const lease = /"lease":"(.+?)"/.exec((events += chunk))?.[1];
    if (lease === undefined) continue;
    await api.call("PUT /v1/changes/shop/consumers/open", { body: { lease, cursor } });
    await api.call("DELETE /v1/changes/shop/consumers/open", { status: 412 });
    break;
  }
}

async function callNodeRoutes(api: CheckedClient): Promise<void> {
  const routes = ["status", "cluster", "events", "history", "top", "layout", "hints", "grants"];
  for (const route of [...routes, "locate/shop/json"]) await api.call(`GET /v1/${route}`);
  for (const path of ["healthz", "readyz", "metrics", "openapi.json", "", "console/icon.svg"]) {
    await api.call(`GET /${path}`);
  }
  for (const allNodes of [false, true]) {
    await api.call("POST /v1/repair", { body: { allNodes } });
    await api.call("POST /v1/hints/deliver", { body: { allNodes } });
    await api.call("POST /v1/hints/drop", { body: { target: "n2", allNodes } });
  }
}

/** The change cannot complete, because the new member does not exist. */
async function callLayoutRoutes(api: CheckedClient): Promise<void> {
  const members = [{ id: "n0" }, { id: "n1" }, { id: "n2" }, { id: "n3", address: "127.0.0.1:1" }];
  const desired = { members, isForced: true };
  const [plan] = await api.call("POST /v1/layout/plan", { body: { desired } });
  await api.call("POST /v1/layout/apply", { body: { desired, epoch: plan!["epoch"] } });
  // On a busy machine, a node may need longer to store a layout than a command waits for that.
  const command = (name: string): Promise<unknown> =>
    eventually(`${name} succeeds`, () => api.call(`POST /v1/layout/${name}`, { body: {} }));
  await command("pause");
  await callNodeRoutes(api);
  await command("resume");
  await command("revert");
}

test("openapi: the requests and responses of every operation match the document", async (t) => {
  const port = await freeBasePort(3);
  const http = ["--http-port", `${port}`, "--http-cors-origins", "https://shop.example"];
  const dev = await Dev.start([...http, "--set", "request.timeoutMs=10000"]);
  t.after(() => dev.stop());
  const base = `http://${at(port)}`;
  const api = new CheckedClient(base, await (await fetch(`${base}/openapi.json`)).text());
  await eventually("n0 is safe to stop", () => api.call("GET /v1/safe-to-stop"));
  await callValueRoutes(api);
  await callListingRoutes(api);
  await callIndexRoutes(api);
  await callQueueRoutes(api, dev.addresses);
  await callRedisRoutes(api);
  await callFeedRoutes(api, base);
  await callNodeRoutes(api);
  await api.call("DELETE /v1/buckets/shop/settings");
  await api.call("DELETE /v1/buckets/shop");

  await dev.killNode("n2");
  await eventually("a put without n2", () => api.call("PUT /v1/kv/default/hinted", { body: "1" }));
  await api.call("GET /v1/kv/default/hinted?r=all&timeoutMs=500", { status: 503 });
  await api.call("GET /v1/replicas/default/hinted");
  await api.call("GET /v1/safe-to-stop", { status: 503 });
  await callLayoutRoutes(api);
  assert.deepEqual([...api.untested], []);
});
