/** Tests the change feed over HTTP and gRPC. */
import { Code, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Catalogue } from "#src/gateway/grpc/generated/gramme/v1/catalogue_pb.ts";
import { Maps } from "#src/gateway/grpc/generated/gramme/v1/collections_pb.ts";
import { type Change, ChangeType, KV } from "#src/gateway/grpc/generated/gramme/v1/kv_pb.ts";
import { GrpcGateway } from "#src/gateway/grpc/grpc-gateway.ts";
import { HttpGateway } from "#src/gateway/http/http-gateway.ts";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken, type Token } from "#src/net/auth/token.ts";
import { startStandaloneNode } from "#src/server/lifecycle/standalone-node.ts";

const GRANTS = {
  root: ["read *", "write *", "admin"],
  narrow: ["read orders/a*"],
  revoked: ["read orders/*"],
  leaving: ["read shared/a*"],
  worker: ["read jobs/*", "read _consumers/jobs/worker/*", "write _consumers/jobs/worker/*"],
};
type Caller = keyof typeof GRANTS;

const dir = mkdtempSync(join(tmpdir(), "gramme-changes-"));
const file = join(dir, "tokens");
const secrets = new Map(Object.keys(GRANTS).map((name) => [name, generateToken(name)]));
const tokens = Object.entries(GRANTS).map(([name, lines]): Token => {
  const grants = lines.map((line) => parseGrant(line) as Grant);
  const rate = name === "narrow" ? { rate: 1 } : {};
  return { name, hash: hashToken(secrets.get(name)!), grants, expiresMs: undefined, ...rate };
});
writeTokens(file, tokens);

const node = await startStandaloneNode();
const http = await HttpGateway.listen({ listen: "127.0.0.1:0", tokens: file });
const grpc = await GrpcGateway.listen({ listen: "127.0.0.1:0", tokens: file });
for (const gateway of [http, grpc]) gateway.serve(node);
after(async () => {
  await Promise.all([http.close(), grpc.close()]);
  await node.host.close();
  rmSync(dir, { recursive: true });
});

const transport = createGrpcTransport({ baseUrl: `http://${grpc.address}` });
const kv = createClient(KV, transport);
const text = (value: string): Uint8Array => new TextEncoder().encode(value);

function as(caller: Caller, headers = {}): { readonly headers: Record<string, string> } {
  return { headers: { authorization: `Bearer ${secrets.get(caller)}`, ...headers } };
}

function send(path: string, init: RequestInit = as("root")): Promise<Response> {
  return fetch(`http://${http.address}/v1/${path}`, init);
}

async function put(path: string, body: string): Promise<void> {
  assert.equal((await send(`kv/${path}`, { method: "PUT", body, ...as("root") })).status, 204);
}

async function keepJournal(bucket: string): Promise<void> {
  const settings = { journal: { retentionMs: 600_000n } };
  await createClient(Catalogue, transport).setBucketSettings({ bucket, settings }, as("root"));
}

interface ServerEvent {
  readonly id: string | undefined;
  readonly data: Record<string, unknown>;
}

class EventStream implements AsyncDisposable {
  readonly #reader: ReadableStreamDefaultReader<string>;
  #received = "";

  constructor(response: Response) {
    assert.equal(response.headers.get("content-type"), "text/event-stream");
    this.#reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  }

  /** Skips the events before the next one with this name. */
  async next(name: string): Promise<ServerEvent> {
    for (;;) {
      const match = /^event: (\w+)\n(?:id: (.+)\n)?data: (.+)\n\n/.exec(this.#received);
      if (match === null) {
        this.#received += (await this.#reader.read()).value ?? assert.fail("the stream has ended");
        continue;
      }
      this.#received = this.#received.slice(match[0].length);
      if (match[1] === name) return { id: match[2], data: JSON.parse(match[3]!) as never };
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#reader.cancel();
  }
}

async function take(
  stream: AsyncIterator<{ readonly changes: readonly Change[] }>,
  count: number,
): Promise<readonly Change[]> {
  const changes: Change[] = [];
  while (changes.length < count) {
    const next = await stream.next();
    assert.ok(next.done !== true, "the stream has ended");
    changes.push(...next.value.changes);
  }
  return changes;
}

test("http: a feed begins with a snapshot, and resumes by Last-Event-ID", async () => {
  assert.equal((await send("changes/carts")).status, 400);
  await keepJournal("carts");
  await put("carts/ada", "tea");
  const path = "changes/carts?prefix=a&snapshot=true";
  await using first = new EventStream(await send(path));
  const { id, data } = await first.next("change");
  const fields = { type: "put", key: "ada", text: "tea", endsWrite: true, isSnapshot: true };
  assert.deepEqual(data, { ...fields, id: data["id"], cursor: id });
  const heartbeat = await first.next("heartbeat");
  assert.notEqual((await first.next("heartbeat")).id, heartbeat.id);

  for (const key of ["bob", "ada"]) await put(`carts/${key}`, "ink");
  await send("kv/carts/ada", { method: "DELETE", ...as("root") });
  await using resumed = new EventStream(
    await send(path, as("root", { "last-event-id": heartbeat.id })),
  );
  const changes = [await resumed.next("change"), await resumed.next("change")];
  assert.deepEqual(
    changes.map((each) => [each.data["type"], each.data["key"], each.data["text"]]),
    [
      ["put", "ada", "ink"],
      ["delete", "ada", undefined],
    ],
  );
});

test("http: a watch needs no setting, and resumes too", async () => {
  await using first = new EventStream(await send("watch/plain"));
  const { id } = await first.next("ready");
  await put("plain/k", "1");
  await using resumed = new EventStream(await send(`watch/plain?cursor=${id}`));
  for (const stream of [first, resumed]) {
    assert.equal((await stream.next("change")).data["key"], "k");
  }
});

test("http: a feed needs read for its prefix, ignores the rate, and ends with its token", async () => {
  await keepJournal("orders");
  assert.equal((await send("changes/orders", as("narrow"))).status, 403);
  await using limited = new EventStream(await send("changes/orders?prefix=a", as("narrow")));
  await using revoked = new EventStream(await send("changes/orders", as("revoked")));
  for (let count = 0; count < 20; count++) {
    await put("orders/a", `${count}`);
    assert.equal((await limited.next("change")).data["value"], count);
  }
  writeTokens(
    file,
    tokens.filter(({ name }) => name !== "revoked"),
  );
  assert.match(JSON.stringify((await revoked.next("failure")).data), /FORBIDDEN.*revoked/);
});

test("http: hundreds of watches share a reader, and each ends with its own token", async () => {
  await using leaving = new EventStream(await send("watch/shared?prefix=a", as("leaving")));
  const streams: EventStream[] = [];
  while (streams.length < 600) streams.push(new EventStream(await send("watch/shared")));
  for (const key of ["b", "a"]) await put(`shared/${key}`, "1");
  assert.equal((await leaving.next("change")).data["key"], "a");
  writeTokens(
    file,
    tokens.filter(({ name }) => name !== "leaving"),
  );
  assert.match(JSON.stringify((await leaving.next("failure")).data), /FORBIDDEN.*revoked/);
  await put("shared/c", "1");
  for (const each of streams) {
    await using stream = each;
    for (const key of "bac") assert.equal((await stream.next("change")).data["key"], key);
  }
});

test("http: a watch goes on when its reader is evicted with the feeds of another token", async () => {
  await keepJournal("jobs");
  await using first = new EventStream(await send("watch/jobs"));
  await put("jobs/a", "1");
  assert.equal((await first.next("change")).data["key"], "a");
  await using joined = new EventStream(await send("watch/jobs", as("worker")));
  await put("jobs/b", "1");
  assert.equal((await joined.next("change")).data["key"], "b");
  const streams: EventStream[] = [];
  while (streams.length < 511) streams.push(new EventStream(await send("changes/jobs?prefix=x")));
  // The reader counts toward the token that has started it, and is its oldest feed.
  streams.push(new EventStream(await send("changes/jobs?prefix=x", as("worker"))));
  await put("jobs/c", "1");
  assert.equal((await joined.next("change")).data["key"], "c");
  assert.match(JSON.stringify((await streams[0]!.next("failure")).data), /OVERLOADED/);
  for (const stream of streams) await stream[Symbol.asyncDispose]();
});

test("grpc: a feed has a snapshot and collections, and resumes from a cursor", async (t) => {
  const stop = new AbortController();
  t.after(() => stop.abort());
  const call = { ...as("root"), signal: stop.signal };
  const bucket = "stock";
  await keepJournal(bucket);
  await kv.put({ bucket, key: text("tea"), value: text("3") }, call);
  const feed = kv.changes({ bucket, snapshot: true }, call)[Symbol.asyncIterator]();
  const [listed] = await take(feed, 1);
  assert.deepEqual([listed!.isSnapshot, listed!.values.map(({ length }) => length)], [true, [1]]);
  await kv.delete({ bucket, key: text("tea") }, call);
  const field = { location: { bucket, key: text("map") }, field: "f", value: text("v") };
  await createClient(Maps, transport).set(field, call);
  const [deleted] = await take(feed, 2);
  assert.equal(deleted!.type, ChangeType.DELETE);

  const resumed = kv.changes({ bucket, cursor: deleted!.cursor }, call)[Symbol.asyncIterator]();
  const { collection, members } = (await take(resumed, 1))[0]!;
  assert.deepEqual([collection, Buffer.from(members[0]!.value).toString()], ["map", "v"]);
  const refused = kv.changes({ bucket }, as("narrow"))[Symbol.asyncIterator]();
  await assert.rejects(refused.next(), { code: Code.PermissionDenied });
});

test("grpc: a watch reports the writes made after its first message", async (t) => {
  const stop = new AbortController();
  t.after(() => stop.abort());
  const call = { ...as("root"), signal: stop.signal };
  const watch = kv.watch({ bucket: "watched" }, call)[Symbol.asyncIterator]();
  await watch.next();
  for (const key of "abc") {
    await kv.put({ bucket: "watched", key: text(key), value: new Uint8Array(200_000) }, call);
  }
  const changes = await take(watch, 3);
  assert.equal(changes.map(({ key }) => Buffer.from(key).toString()).join(""), "abc");
});

test("consumer: a client commits its cursor over HTTP, and another continues over gRPC", async (t) => {
  await keepJournal("jobs");
  assert.equal((await send("changes/jobs?consumer=other", as("worker"))).status, 403);
  const first = new EventStream(await send("changes/jobs?consumer=worker", as("worker")));
  const { lease } = (await first.next("lease")).data;
  for (const key of "ab") await put(`jobs/${key}`, "1");
  const [processed] = [await first.next("change"), await first.next("change")];
  assert.equal(processed.id, undefined);
  const body = JSON.stringify({ lease, cursor: processed.data["cursor"] });
  const commit = { method: "PUT", body, ...as("worker", { "content-type": "application/json" }) };
  assert.equal((await send("changes/jobs/consumers/worker", commit)).status, 204);
  await first[Symbol.asyncDispose]();

  const stop = new AbortController();
  t.after(() => stop.abort());
  const name = { bucket: "jobs", consumer: "worker" };
  for await (const message of kv.changes(name, { ...as("worker"), signal: stop.signal })) {
    if (message.changes.length === 0) continue;
    assert.equal(Buffer.from(message.changes[0]!.key).toString(), "b");
    await kv.commitCursor({ ...name, lease: message.lease, cursor: message.cursor }, as("worker"));
    assert.equal((await send("changes/jobs/consumers/worker", commit)).status, 412);
    break;
  }
  stop.abort();
  assert.equal((await kv.removeConsumer(name, as("worker"))).existed, true);
  const again = await send("changes/jobs/consumers/worker", { method: "DELETE", ...as("worker") });
  assert.deepEqual(await again.json(), { existed: false });
});

test("changes: a linearizable write has the same position over HTTP and gRPC", async (t) => {
  const settings = { journal: { retentionMs: 600_000 } };
  const json = as("root", { "content-type": "application/json" });
  assert.ok(
    (
      await send("buckets/seats/settings", {
        method: "PATCH",
        body: JSON.stringify(settings),
        ...json,
      })
    ).ok,
  );
  await using stream = new EventStream(await send("changes/seats"));
  const from = { bucket: "seats", cursor: (await stream.next("ready")).id! };
  await put("seats/17", "ada");
  const { position } = (await stream.next("change")).data;
  const stop = new AbortController();
  t.after(() => stop.abort());
  for await (const { changes } of kv.changes(from, { ...as("root"), signal: stop.signal })) {
    if (changes.length === 0) continue;
    const { partition, sequence, index } = changes[0]!.position!;
    assert.deepEqual(position, { partition, sequence: Number(sequence), index });
    break;
  }
});
