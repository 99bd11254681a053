import assert from "node:assert/strict";
import { test } from "node:test";
import { FROM_NOW, type PubSubResponse } from "../../core/wire/pubsub-codec.ts";
import { resolveSettings, initialLayout } from "../config/node-settings.ts";
import { PubSubBuffer } from "./pubsub-buffer.ts";

const LAYOUT = initialLayout(resolveSettings({ id: "n0", listen: "127.0.0.1:1", partitions: 16 }));
const HOST = { layout: () => LAYOUT, onEvent: () => () => {} };

function request(buffer: PubSubBuffer, from: number): Promise<PubSubResponse> {
  return new Promise((respond) =>
    buffer.poll({ kind: "pubsub-request", id: 0, from }, "client", (response) =>
      respond(response!),
    ),
  );
}

test("pub/sub buffer: repeats a lost response, and skips the items that were evicted", async () => {
  const buffer = new PubSubBuffer(HOST);
  const { next } = await request(buffer, FROM_NOW);
  const waiting = request(buffer, next);
  for (const topic of ["a1", "a2"]) buffer.publish({ topic, body: new Uint8Array(0) });
  const response = await waiting;
  assert.deepEqual(
    response.items.map(({ topic }) => topic),
    ["a1", "a2"],
  );
  assert.deepEqual(await request(buffer, next), response);
  const body = new Uint8Array(1024 * 1024);
  for (let i = 0; i < 40; i++) buffer.publish({ topic: "b", body });
  assert.deepEqual(await request(buffer, next), { ...response, next: next + 42, items: [] });
  assert.deepEqual((await request(new PubSubBuffer(HOST), next)).items, [], "after a restart");
});

test("pub/sub buffer: a client that holds every poll cannot lock out another", async () => {
  const buffer = new PubSubBuffer(HOST);
  const { next: from } = await request(buffer, FROM_NOW);
  const rejected: string[] = [];
  const poll = (client: string, count: number): void => {
    for (let id = 0; id < count; id++) {
      buffer.poll({ kind: "pubsub-request", id, from }, client, (response) => {
        if (response === undefined) rejected.push(client);
      });
    }
  };
  poll("greedy", 4_096);
  assert.equal(rejected.length, 0);
  const waiting = request(buffer, from);
  poll("greedy", 1);
  assert.deepEqual(rejected, ["greedy", "greedy"]);
  buffer.publish({ topic: "a1", body: new Uint8Array(0) });
  const { items, next } = await waiting;
  assert.equal(items.length, 1);
  buffer.poll({ kind: "pubsub-request", id: 0, from: next }, "greedy", (response) =>
    assert.ok(response, "answered polls free their permits"),
  );
});

test("pub/sub buffer: drops an item after 30 seconds, although a reader goes on polling", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const buffer = new PubSubBuffer(HOST);
  const { next } = await request(buffer, FROM_NOW);
  const topicsAfter = async (seconds: number, from: number): Promise<readonly string[]> => {
    for (let left = seconds; left > 0; left--) t.mock.timers.tick(1_000);
    return (await request(buffer, from)).items.map(({ topic }) => topic);
  };
  buffer.publish({ topic: "old", body: new Uint8Array(0) });
  assert.deepEqual(await topicsAfter(15, next), ["old"]);
  buffer.publish({ topic: "new", body: new Uint8Array(0) });
  assert.deepEqual(await topicsAfter(15, next), ["old", "new"]);
  assert.deepEqual([await topicsAfter(1, next), await topicsAfter(0, next + 1)], [[], ["new"]]);
});
