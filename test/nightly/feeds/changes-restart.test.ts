/** A node that restarts and catches up repeats no commit, and leaves a Dynamo copy right. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import * as v from "valibot";
import { type Change, connect, type Gap, json } from "gramme";
import { parseCursor } from "#src/client/journal/journal-reader.ts";
import { LocalCluster, until } from "../../support/clusters/local-cluster.ts";

const COUNT = 300;
const WINDOW_US = 7_000_000;
const WITHIN_MS = 60_000;

test("changes: a clean restart of a node repeats no commit, and leaves a copy right", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "gramme-changes-"));
  const cluster = await LocalCluster.start({ dataRoot: root });
  t.after(async () => {
    await cluster.stop();
    rmSync(root, { recursive: true, force: true });
  });
  await using db = await connect(cluster.addresses);

  const follow = async (kind: "dynamo" | "linearizable") => {
    const bucket =
      kind === "dynamo"
        ? db.bucket(kind, json(v.number()), { conflicts: "newest" })
        : db.bucket(kind, json(v.number()));
    await bucket.configure({ journal: { retentionMs: 600_000 } });
    const feed = bucket.changes();
    const state = { bucket, cursor: await feed.start(), changes: [] as KeyChange[] };
    const read = async (): Promise<void> => {
      for await (const { changes, cursor } of feed.batches()) {
        state.cursor = cursor;
        for (const change of changes) {
          assert.ok(change.type !== "gap");
          if (change.key === "end") return;
          state.changes.push(change);
        }
      }
    };
    return Object.assign(state, { done: read(), at: () => parseCursor(state.cursor, kind) });
  };
  const [dynamo, linearizable] = [await follow("dynamo"), await follow("linearizable")];
  const feeds = [dynamo, linearizable];

  await cluster.nodes[2]!.stop();
  for (const { bucket } of feeds) {
    for (let at = 0; at < COUNT; at += 3) {
      await Promise.all([
        bucket.put(`value ${at}`, at),
        bucket.counter(`counter ${at % 7}`).add(1),
        bucket.fieldMap("map").set(`field ${at}`, at),
      ]);
    }
  }
  // The node returns only after the writes have left the window of each feed.
  for (const { changes, at } of feeds) {
    await until("the writes arrive", () => changes.length >= COUNT, WITHIN_MS);
    const { time } = parseCursor(changes.at(-1)!.cursor, at().journal);
    await until("the window has moved on", () => at().time > time + WINDOW_US, WITHIN_MS);
  }
  const { cursor } = linearizable;
  await cluster.startNode(2);
  const hasNoHints = (): boolean => cluster.nodes.every((node) => node.status().hints === 0);
  await until("the hints are delivered", hasNoHints, WITHIN_MS);
  const { id, subsystems } = cluster.nodes[2]!.host;
  const caughtUpAt = subsystems.journals.clusterTime;
  for (const { bucket, at, done } of feeds) {
    await until("the feed has read the node", () => at().members.get(id)! > caughtUpAt, WITHIN_MS);
    await bucket.put("end", 0);
    await done;
  }
  assert.equal(linearizable.changes.length, COUNT);
  const copy = new Map(dynamo.changes.map(({ key, value }) => [key, value]));
  copy.delete("map");
  assert.equal(copy.size, COUNT / 3 + 7);
  for (const [key, value] of copy) assert.equal(value, await dynamo.bucket.get(key));
  assert.ok(dynamo.changes.every(({ position }) => position === undefined));

  const latest = new Map<number, readonly [number, number]>();
  for (const { position } of linearizable.changes) {
    const { partition, sequence, index } = position!;
    const [lastSequence, lastIndex] = latest.get(partition) ?? [0, 0];
    assert.ok((sequence - lastSequence || index - lastIndex) > 0);
    latest.set(partition, [sequence, index]);
  }
  for await (const change of linearizable.bucket.changes({ cursor })) {
    assert.equal((change as KeyChange).key, "end");
    break;
  }
});

type KeyChange = Exclude<Change<number>, Gap>;
