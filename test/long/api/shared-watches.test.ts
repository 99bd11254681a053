/** Tests that the watches of a bucket share their requests, and still get their own changes. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Change, type Changes, bytes, open, text } from "gramme";
import { Store, type StoreRows } from "#src/client/api/store.ts";
import { formatCursor, parseCursor } from "#src/client/journal/journal-reader.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { Random } from "#src/core/base/random.ts";
import { FROM_NOW, type JournalQuery } from "#src/core/journal/reads.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { eventually } from "../../support/eventually.ts";

const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
const client = await RemoteClient.connect(cluster.addresses);
const embedded = await open({ memory: true });

/** The requests of the remote store for journals. */
const requests: JournalQuery[] = [];
let unreachable: string | undefined;
/** Before this time, each journal has a backlog whose reading takes longer than any test. */
const BACKLOG_END = 1_000_000;
const copy: StoreRows["copy"] = async (node, request, timeoutMs) => {
  if (request.kind !== "journal-request") return client.copy(node, request, timeoutMs);
  requests.push(request);
  if (node === unreachable) return { kind: "bulk-rejected", id: 0, reason: "busy", epoch: 0 };
  if (request.after !== FROM_NOW && request.after < BACKLOG_END) {
    const backlog = { entries: EMPTY_BYTES, from: request.after, upTo: request.after + 1 };
    return { ...(await client.copy(node, request, timeoutMs)), ...backlog, hasMore: true };
  }
  return client.copy(node, request, timeoutMs);
};
const [admin, close] = [client.admin.bind(client), () => client.close()];
const rows = { layout: () => client.layout(), admin, copy, close };
const remote = new Store({ backend: client, rows, status: async () => [] });
after(() => Promise.all([remote.close(), embedded.close()]).then(() => cluster.stop()));

/** Collects the changes of a watch in the background. */
class Watcher implements Disposable {
  readonly changes: Change<unknown>[] = [];
  readonly #feed: Changes<unknown>;

  constructor(feed: Changes<unknown>) {
    this.#feed = feed;
    void this.#follow();
  }

  get values(): unknown[] {
    return this.changes.map((change) => (change.type === "put" ? change.value : change.type));
  }

  [Symbol.dispose](): void {
    this.#feed.close();
  }

  async #follow(): Promise<void> {
    for await (const change of this.#feed) this.changes.push(change);
  }
}

function expectValues(watchers: readonly Watcher[], of: (at: number) => unknown): Promise<void> {
  return eventually("the changes", async () => {
    for (const [at, { values }] of watchers.entries()) assert.deepEqual(values, of(at));
  });
}

function closeAll(watchers: readonly Watcher[]): void {
  for (const watcher of watchers) watcher[Symbol.dispose]();
}

function range(length: number): number[] {
  return Array.from({ length }, (_, at) => at);
}

/** Waits until the readers of the remote store ask for exactly these prefixes. */
function expectPrefixes(expected: readonly string[]): Promise<void> {
  return eventually("the prefixes of the requests", async () => {
    requests.length = 0;
    await sleep(1_100);
    assert.deepEqual([...new Set(requests.map(({ prefix }) => prefix))], expected);
  });
}

for (const [name, db] of Object.entries({ embedded, remote })) {
  test(`${name}: thousands of watches share their requests, also when they resume`, async () => {
    const bucket = db.bucket("many");
    const watchAll = (cursors: readonly string[] = []): Promise<Watcher[]> => {
      const watches = range(2_000).map((at) => {
        return bucket.watch({ prefix: `user:${at}:`, cursor: cursors[at] });
      });
      return Promise.all(watches.map(async (watch) => new Watcher(await watch)));
    };
    const putAll = (value: string): Promise<unknown> => {
      return Promise.all(range(2_000).map((at) => bucket.put(`user:${at}:k`, value + at)));
    };
    requests.length = 0;
    const first = await watchAll();
    await putAll("a");
    await expectValues(first, (at) => [`a${at}`]);
    closeAll(first);
    await putAll("b");
    const resumed = await watchAll(first.map(({ changes }) => changes[0]!.cursor));
    await expectValues(resumed, (at) => [`b${at}`]);
    closeAll(resumed);
    assert.ok(requests.length < 2_000, `${requests.length} requests`);
  });

  test(`${name}: each watch has its own start, prefix and codec`, async () => {
    const [asText, asBytes] = [db.bucket("mixed", text), db.bucket("mixed", bytes)];
    using ofA = new Watcher(await asText.watch({ prefix: "a" }));
    await asText.put("a", "1");
    using ofPlain = new Watcher(await asBytes.watch({ prefix: "" }));
    using ofTuples = new Watcher(await asText.watch({ prefix: ["a"] }));
    await asText.put(["a", 1], "2");
    using ofAll = new Watcher(await asText.watch());
    await asText.put("b", "3");
    const expected = [["1"], [new TextEncoder().encode("3")], ["2"], ["3"]];
    await expectValues([ofA, ofPlain, ofTuples, ofAll], (at) => expected[at]);
  });

  test(`${name}: a watch gets its part of a transaction as one write`, async () => {
    const bucket = db.group("shared").bucket("parts");
    using ofA = new Watcher(await bucket.watch({ prefix: "a" }));
    using ofB = new Watcher(await bucket.watch({ prefix: "b" }));
    await bucket.transaction((tx) => {
      for (const key of ["a1", "a2", "b1"]) tx.put(key, key);
    });
    await expectValues([ofA, ofB], (at) => (at === 0 ? ["a1", "a2"] : ["b1"]));
    const ends = ofA.changes.map((change) => change.type === "put" && change.endsWrite);
    assert.deepEqual(ends, [false, true]);
  });

  test(`${name}: a slow watch stalls no other, and reads again what it has no room for`, async () => {
    const bucket = db.bucket<string>("slow");
    using feed = await bucket.watch({ prefix: "big" });
    const slow = feed[Symbol.asyncIterator]();
    using fast = new Watcher(await bucket.watch());
    const values = range(100).map((at) => `${at}`.padEnd(100_000));
    await Promise.all([bucket.put("big", "first"), slow.next()]);
    for (const value of values) await bucket.put("big", value);
    await eventually("the fast watch", async () => assert.equal(fast.changes.length, 101));
    requests.length = 0;
    for (const value of values) {
      const { value: change } = await slow.next();
      assert.ok(change?.type === "put" && change.value === value);
    }
    if (db !== remote) return;
    assert.ok(requests.some(({ prefix }) => prefix === "slow/big"));
    await Promise.all([slow.next(), expectPrefixes([""]).finally(() => feed.close())]);
  });
}

test("a reader asks only for the common prefix, and ends with its last watch", async () => {
  const bucket = remote.bucket("common");
  const watchers = [new Watcher(await bucket.watch({ prefix: "user:1" }))];
  watchers.push(new Watcher(await bucket.watch({ prefix: "user:2" })));
  await expectPrefixes(["common/user:"]);
  closeAll(watchers);
  await expectPrefixes([]);
});

test("the watches of one prefix of a Dynamo bucket count its recent writes once", async () => {
  const watchers = await Promise.all(
    range(1_000).map(async () => new Watcher(await embedded.watch())),
  );
  await embedded.put("k", "x".repeat(100_000));
  await embedded.put("k", "y");
  await eventually("the changes", async () => {
    assert.ok(watchers.every(({ changes }) => changes.length === 2));
  });
  closeAll(watchers);
});

test("every watch of a reader gets a gap, unless it starts after the gap", async () => {
  const bucket = embedded.bucket("lost");
  await bucket.configure({ journal: { retentionMs: 60_000 } });
  using before = bucket.changes();
  const cursor = await before.start();
  await bucket.configure({ journal: null });
  await bucket.put("a", 0);
  const watches = [{ prefix: "a", cursor }, { prefix: "b", cursor }, {}].map((options) => {
    return bucket.watch(options);
  });
  const watchers = (await Promise.all(watches)).map((watch) => new Watcher(watch));
  await bucket.put("b", 1);
  await expectValues(watchers, (at) => [["gap"], ["gap", 1], [1]][at]);
  closeAll(watchers);
});

test("a resumed watch gets the entries that it has skipped at an unreachable member", async () => {
  const bucket = remote.bucket("back", text, { w: "all" });
  await bucket.put("k", "declared");
  using early = await bucket.watch();
  const batches = early.batches();
  unreachable = "n2";
  await bucket.put("k", "before");
  await sleep(100);
  using late = new Watcher(await bucket.watch({ prefix: "k" }));
  using other = new Watcher(await bucket.watch({ prefix: "k" }));
  // The cursor passes the write, except in the journal of that member.
  while ((await batches.next()).value!.changes.length === 0);
  const { cursor } = (await batches.next()).value!;
  early.close();
  using resumed = new Watcher(await bucket.watch({ prefix: "k", cursor }));
  await bucket.put("k", "during");
  await expectValues([late, other], () => ["during"]);
  unreachable = undefined;
  // The copy of the old write arrives only at the watch that has not passed it.
  await eventually("the copy", async () => assert.ok(resumed.values.includes("before")));
  assert.ok(!late.values.includes("before"));
});

test("a cursor that is far behind in the journal of each member stalls no other watch", async () => {
  const bucket = remote.bucket("forged");
  using running = new Watcher(await bucket.watch());
  using recent = await bucket.watch();
  const position = parseCursor(await recent.start(), "forged");
  const members = new Map([...position.members.keys()].map((member) => [member, 1]));
  const cursor = formatCursor({ ...position, members });
  await expectPrefixes([""]);
  const behind = await Promise.all(
    range(3).map(async () => new Watcher(await bucket.watch({ cursor }))),
  );
  using later = new Watcher(await bucket.watch());
  for (const count of [1, 2]) {
    await bucket.put("k", count - 1);
    await expectValues([running, later], () => range(count));
  }
  closeAll(behind);
});

for (const order of ["before", "after"]) {
  test(`a watch that starts ${order} one with an old position at a returning member goes on`, async () => {
    const bucket = remote.bucket(order);
    await bucket.put("k", "declared");
    unreachable = "n2";
    /** Returns a watch whose reader has skipped the unreachable member. */
    const watch = async (isForged: boolean): Promise<Watcher> => {
      using recent = await bucket.watch();
      const position = parseCursor(await recent.start(), order);
      const members = new Map([...position.members].map(([id, at]) => [id, id === "n2" ? 1 : at]));
      const cursor = isForged ? formatCursor({ ...position, members }) : undefined;
      const watcher = new Watcher(await bucket.watch({ cursor }));
      await bucket.put("k", "during");
      await eventually("the change", async () => assert.ok(watcher.values.includes("during")));
      return watcher;
    };
    using first = await watch(order === "after");
    using second = await watch(order === "before");
    unreachable = undefined;
    await sleep(500);
    await bucket.put("k", "returned");
    const honest = order === "before" ? first : second;
    await eventually("the change", async () => assert.equal(honest.values.at(-1), "returned"));
  });
}

test("a new watch joins a reader that has skipped an unreachable member for long", async () => {
  const bucket = remote.bucket("outage");
  using _first = new Watcher(await bucket.watch({ prefix: "a1" }));
  unreachable = "n2";
  await sleep(6_000);
  using _second = new Watcher(await bucket.watch({ prefix: "a2" }));
  await expectPrefixes(["outage/a"]).finally(() => (unreachable = undefined));
});

test("watches that come and go get each write once, while a member comes and goes", async () => {
  const bucket = remote.bucket<number>("churn");
  const random = new Random(1);
  const keys = ["aa", "ab", "b"];
  const written = new Map(keys.map((key): [string, number[]] => [key, []]));
  const users = await Promise.all(
    range(12).map(async (at) => {
      const prefix = keys[at % keys.length]!;
      const feed = await bucket.watch({ prefix });
      return { prefix, cursor: await feed.start(), past: [] as unknown[], now: new Watcher(feed) };
    }),
  );
  for (let value = 0; value < 400; value++) {
    unreachable = value >= 50 && value < 350 ? "n2" : undefined;
    const key = keys[random.integer(keys.length)]!;
    await bucket.put(key, value);
    written.get(key)!.push(value);
    const user = users[random.integer(users.length)]!;
    closeAll([user.now]);
    user.past.push(...user.now.values);
    user.cursor = user.now.changes.at(-1)?.cursor ?? user.cursor;
    user.now = new Watcher(await bucket.watch({ prefix: user.prefix, cursor: user.cursor }));
    await sleep(5);
  }
  await eventually("the changes", async () => {
    for (const { prefix, past, now } of users) {
      assert.deepEqual([...past, ...now.values], written.get(prefix));
    }
  });
  await expectPrefixes(["churn/"]);
  closeAll(users.map(({ now }) => now));
});
