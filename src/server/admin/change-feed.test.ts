import assert from "node:assert/strict";
import { test } from "node:test";
import { FROM_NOW, type ChangeFeedResponse } from "../../core/wire/change-feed-codec.ts";
import { resolveSettings, initialLayout } from "../config/node-settings.ts";
import { ChangeFeed } from "./change-feed.ts";

const LAYOUT = initialLayout(resolveSettings({ id: "n0", listen: "127.0.0.1:1", partitions: 16 }));
const HOST = { layout: () => LAYOUT, onEveryEvent: () => () => {} };

function request(feed: ChangeFeed, from: number): Promise<ChangeFeedResponse> {
  return new Promise((respond) =>
    feed.poll({ kind: "change-feed-request", id: 0, from, prefix: "a" }, "client", (response) =>
      respond(response!),
    ),
  );
}

test("change feed: repeats a lost response, and reports a gap once the items are evicted", async () => {
  const feed = new ChangeFeed(HOST);
  const { next } = await request(feed, FROM_NOW);
  const waiting = request(feed, next);
  for (const topic of ["a1", "b", "a2"]) feed.publish({ topic, body: new Uint8Array(0) });
  const response = await waiting;
  assert.deepEqual(
    [response.items.map(({ topic }) => topic), response.hasGap],
    [["a1", "a2"], false],
  );
  assert.deepEqual(await request(feed, next), response);
  const body = new Uint8Array(1024 * 1024);
  for (let i = 0; i < 40; i++) feed.publish({ topic: "b", body });
  assert.ok((await request(feed, next)).hasGap);
  assert.ok((await request(new ChangeFeed(HOST), next)).hasGap, "after a restart");
});

test("change feed: a client that holds every poll cannot lock out another", async () => {
  const feed = new ChangeFeed(HOST);
  const { next: from } = await request(feed, FROM_NOW);
  const rejected: string[] = [];
  const poll = (client: string, count: number): void => {
    for (let id = 0; id < count; id++) {
      feed.poll({ kind: "change-feed-request", id, from, prefix: "a" }, client, (response) => {
        if (response === undefined) rejected.push(client);
      });
    }
  };
  poll("greedy", 4_096);
  assert.equal(rejected.length, 0);
  const waiting = request(feed, from);
  poll("greedy", 1);
  assert.deepEqual(rejected, ["greedy", "greedy"]);
  feed.publish({ topic: "a1", body: new Uint8Array(0) });
  const { items, next } = await waiting;
  assert.equal(items.length, 1);
  feed.poll({ kind: "change-feed-request", id: 0, from: next, prefix: "a" }, "greedy", (response) =>
    assert.ok(response, "answered polls free their slots"),
  );
});
