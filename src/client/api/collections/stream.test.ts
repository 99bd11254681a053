import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "../../../core/base/utf8.ts";
import { encodeFields, encodeId, SEQUENCES } from "../../../core/model/crdt/stream-entries.ts";
import type { FoundRange } from "../../../core/commands/signatures.ts";
import { open, text } from "../../../index.ts";
import { CollectionHandle } from "./collection-handle.ts";
import { Stream, type StreamSelection } from "./stream.ts";

/** A loaded machine can take longer than the default timeout for hundreds of requests. */
const PATIENT = { timeoutMs: 60_000 };

test("stream: concurrent appends get increasing IDs, and selections page through them", async () => {
  await using db = await open({ memory: true });
  const stream = db.stream(["ada", "events"]);
  const numbers = Array.from({ length: 600 }, (_, at) => at);
  const ids = await Promise.all(numbers.map((n) => stream.append({ n, größe: [n] }, PATIENT)));
  const read = async (selection?: StreamSelection): Promise<unknown[]> => {
    return (await stream.entries(selection)).map(({ fields }) => fields["n"]);
  };
  assert.equal(await stream.size(), 600);
  assert.deepEqual(await read(), numbers);
  assert.deepEqual(await stream.entries({ reverse: true, limit: 1 }), [
    { id: ids[599], fields: { n: 599, größe: [599] } },
  ]);
  assert.deepEqual(await read({ start: ids[3], end: ids[6] }), [3, 4, 5]);
  assert.deepEqual(await read({ after: ids[3], end: ids[6], reverse: true }), [5, 4]);
  assert.deepEqual(await read({ after: ids[99], limit: 300 }), numbers.slice(100, 400));
  for (const selection of [{ after: ids[599] }, { limit: 0 }, { end: 0 }, { start: 2 ** 50 }]) {
    assert.deepEqual(await read(selection), []);
  }
});

test("stream: a trim keeps the newest entries, and IDs are not used again", async () => {
  await using db = await open({ memory: true });
  const stream = db.stream("events");
  assert.equal(await stream.trim({ maxSize: 0 }), 0);
  assert.equal(await db.has("events"), false);
  const ids: string[] = [];
  for (let n = 0; n < 1_500; n++) ids.push(await stream.append({ n }, PATIENT));
  // This removal takes several writes.
  const last = await stream.append({ n: 1_500 }, { maxSize: 10, ...PATIENT });
  const kept = (await stream.entries()).map(({ id }) => id);
  assert.deepEqual(kept, [...ids.slice(-9), last]);
  assert.equal(await stream.trim({ start: kept[2], maxSize: 9 }), 2);
  assert.equal(await stream.trim({ start: kept[2], maxSize: 5 }), 3);
  assert.equal(await stream.trim({ maxSize: 0 }), 5);
  const next = await stream.append({ n: 0 });
  assert.deepEqual(await stream.entries({ after: last }), [{ id: next, fields: { n: 0 } }]);
});

test("stream: transactions append without conflicts, and a feed reports the entries", async () => {
  await using store = await open({ memory: true });
  const db = store.bucket("named");
  using feed = await db.watch();
  let runs = 0;
  const order = (n: number): Promise<void> =>
    db.transaction((tx) => {
      runs++;
      tx.put(["ada", n], "order");
      tx.stream(["ada", "events"]).append({ n }, { maxSize: 2 });
    });
  await Promise.all([1, 2, 3].map(order));
  assert.equal(runs, 3);
  const entries = new Map<unknown, unknown>();
  for await (const change of feed) {
    if (change.type !== "collection") continue;
    for (const { name, fields } of change.members) entries.set(name, { id: name, fields });
    for (const name of change.removed) entries.delete(name);
    if (change.removed.length > 0) break;
  }
  assert.deepEqual([...entries.values()], await db.stream(["ada", "events"]).entries());
  const size = await db.transaction((tx) => {
    tx.stream(["ada", "events"]).trim({ maxSize: 1 });
    return tx.stream(["ada", "events"]).size();
  });
  assert.equal(size, 1);
});

test("stream: a limit does not separate entries that have the same ID", async () => {
  const value = encodeFields([utf8Encode("f"), utf8Encode("v")]);
  const names = [1n, 2n, 2n, 2n, 3n].map((ms, at) => `e${encodeId(ms * SEQUENCES)}${at}`);
  const pages = [names.slice(0, 3), names.slice(2, 4)];
  const handle = new CollectionHandle("stream", async () => {
    const parts = pages.shift()!.map((name) => [name, value] as const);
    const summary = { dataType: "stream", expiresAtMs: Infinity, size: names.length } as const;
    return { parts, summary, count: parts.length } satisfies FoundRange as never;
  });
  const entries = await new Stream(handle, text).entries({ limit: 2 });
  assert.deepEqual(
    entries.map(({ id }) => id),
    ["1-0", "2-0", "2-0", "2-0"],
  );
});

test("stream: invalid arguments and other types are rejected", async () => {
  await using db = await open({ memory: true });
  const stream = db.stream("events");
  const mistakes = [
    ...[{}, "text", ["a"], null, new Map([["a", 1]])].map((fields) => {
      return () => stream.append(fields as never);
    }),
    () => stream.append({ a: 1 }, { maxSize: 0 }),
    () => stream.append({ a: 1 }, { ttlMs: 1 } as never),
    () => stream.trim({}),
    () => stream.trim(5 as never),
    () => stream.entries({ start: "yesterday" }),
    () => stream.entries({ offset: 1 } as never),
  ];
  for (const mistake of mistakes) await assert.rejects(mistake, { code: "INVALID_ARGUMENT" });
  await db.fieldMap("events").set("e", 1);
  await assert.rejects(stream.append({ a: 1 }), { code: "WRONG_TYPE" });
  await assert.rejects(stream.trim({ maxSize: 0 }), { code: "WRONG_TYPE" });
});
