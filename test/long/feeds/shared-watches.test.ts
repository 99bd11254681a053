/** Tests the watches that share a reader while nodes restart, join and leave. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Changes, connect } from "gramme";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

test("watches get each write once while a node restarts, one joins and one leaves", async (t) => {
  const dataRoot = mkdtempSync(join(tmpdir(), "gramme-watches-"));
  const cluster = await LocalCluster.start({ dataRoot, settings: { partitions: 16 } });
  t.after(() => cluster.stop().then(() => rmSync(dataRoot, { recursive: true })));
  await using db = await connect(cluster.addresses);
  const bucket = db.bucket<number>("events");
  const keys = ["aa", "ab", "b"];
  const written = keys.map((): number[] => []);

  const follow = async (feed: Changes<number>, user: { cursor: string; seen: unknown[] }) => {
    for await (const change of feed) {
      user.seen.push(change.type === "put" ? change.value : change.type);
      user.cursor = change.cursor;
    }
  };
  const users = await Promise.all(
    [...keys, ...keys, ...keys].map(async (prefix) => {
      const feed = await bucket.watch({ prefix });
      const user = { prefix, feed, cursor: await feed.start(), seen: [] };
      void follow(feed, user);
      return user;
    }),
  );
  let isWriting = true;
  const writeAndResume = async (): Promise<void> => {
    for (let value = 0; isWriting; value++) {
      await bucket.put(keys[value % keys.length]!, value);
      written[value % keys.length]!.push(value);
      // The first watch of each key is never interrupted.
      const user = users[keys.length + (value % (2 * keys.length))]!;
      if (value % 7 === 0) {
        user.feed.close();
        user.feed = await bucket.watch({ prefix: user.prefix, cursor: user.cursor });
        void follow(user.feed, user);
      }
      await sleep(10);
    }
  };
  const writing = writeAndResume();

  await cluster.nodes[1]!.stop();
  await sleep(1_500);
  await cluster.startNode(1);
  await cluster.connected();
  const [port] = await freePorts(1);
  const address = at(port!);
  cluster.events.push([]);
  await cluster.startNode(3, {
    id: "n4",
    listen: address,
    advertise: address,
    join: [cluster.addresses[0]!],
    autoJoin: true,
    dataDir: join(dataRoot, "n4"),
  });
  const client = await RemoteClient.connect(cluster.addresses);
  t.after(() => client.close());
  const first = cluster.nodes[0]!;
  const members = (): string =>
    first
      .layout()
      .nodes.map(({ id }) => id)
      .join();
  const expectMembers = (expected: string): Promise<void> => {
    return eventually("the new members", async () => {
      assert.deepEqual([members(), first.layout().change], [expected, undefined]);
    });
  };
  await expectMembers("n1,n2,n3,n4");
  const { epoch: baseEpoch, nodes, replicas } = first.layout();
  const staying = nodes.filter(({ id }) => id !== "n3");
  const rules = { strategy: "balanced", virtualNodes: undefined, isForced: false } as const;
  const target = { nodes: staying, replicas, ...rules };
  const response = await client.admin(undefined, "layout.change", { baseEpoch, target });
  assert.equal(response.kind, "agreed");
  await expectMembers("n1,n2,n4");
  await cluster.nodes[2]!.stop();
  await sleep(1_500);
  isWriting = false;
  await writing;
  await eventually("the changes", async () => {
    for (const { prefix, seen } of users) assert.deepEqual(seen, written[keys.indexOf(prefix)]);
  });
});
