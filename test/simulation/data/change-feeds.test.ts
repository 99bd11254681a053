/** The journals have what a consumer needs for its copy to end with the values of the store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { utf8Decode, utf8Encode } from "#src/core/base/utf8.ts";
import { WallTime } from "#src/core/base/wall-time.ts";
import { DynamoFilter } from "#src/core/feed/dynamo-filter.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { decodeEntries } from "#src/core/journal/entry.ts";
import type { Step } from "#src/sim/cluster/commands.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import {
  ContinuousBackup,
  FeedConsumer,
  SIMULATED_RETENTION_MS,
} from "#src/sim/cluster/journal-clients.ts";
import { storedParts } from "#src/sim/cluster/stored-parts.ts";
import { Simulation } from "#src/sim/index.ts";
import { patchMethod } from "../../support/simulator/bugs/patch.ts";
import { done } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import {
  KEY,
  mutate,
  mutation,
  puts,
  send,
  start,
} from "../../support/scenarios/large-collection.ts";

const PATH = "fmember";
const ADD: Step = { kind: "add", name: "member", amount: 1, arithmetic: "integer" };
const PUT: Step = { kind: "put", name: "member", value: "7", when: "always" };
const REMOVE: Step = { kind: "remove", name: "member" };

function expectCopy(sim: Simulation, { record }: FeedConsumer, expected: string): void {
  sim.runFor(30_000);
  const copies = record.writes.flatMap(({ changes }) => {
    return changes.flatMap((change) => {
      const hasMember = change.kind === "collection" && change.parts.has("member");
      return hasMember ? [change.parts.get("member")] : [];
    });
  });
  const values = [copies.at(-1), storedParts(sim, KEY, sim.nodes).get(PATH)?.[0]];
  assert.deepEqual(
    values.map((value) => value && utf8Decode(value)),
    [expected, expected],
  );
}

for (const [name, inMinority, inMajority, expected] of [
  ["increments", [ADD], [ADD], 2],
  ["a put and a removal", [PUT], [ADD, REMOVE], 7],
] as const) {
  for (const repair of ["late messages", "hints", "anti-entropy"] as const) {
    test(`change feeds: ${name} in two rows of a collection are merged, after ${repair}`, () => {
      const sim = start(100, {
        buckets: { default: { journal: { retentionMs: SIMULATED_RETENTION_MS } } },
        config: { hintedHandoff: repair === "hints", antiEntropyIntervalMs: 10_000 },
      });
      const consumer = new FeedConsumer(sim, new Random(1), "default");
      sim.runFor(10_000);
      const [first, second, third] = sim.replicas(KEY);
      for (const other of repair === "late messages" ? [second!, third!] : []) {
        sim.network.clog(first!, other, 2_000);
        sim.network.clog(other, first!, 2_000);
      }
      if (repair !== "late messages") sim.network.partition([first!]);
      const write = (steps: readonly Step[], node: typeof first): void => {
        send(sim, { ...mutation(steps), r: "one", w: "one", forwarded: true }, node);
      };
      // The other new members fill a row, so the two sides choose different rows.
      write(puts(100, 140), first);
      write(inMinority, first);
      for (const step of inMajority) write([step], second);
      sim.runFor(1_500);
      sim.network.heal();
      expectCopy(sim, consumer, `${expected}`);
      mutate(sim, [ADD]);
      expectCopy(sim, consumer, `${expected + 1}`);
    });
  }
}

test("change feeds: a member that joined later reports a hole after it has lost its disk", () => {
  const buckets = { default: { journal: { retentionMs: SIMULATED_RETENTION_MS } } };
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3, replicas: 3, buckets });
  const node = sim.node("n4");
  const query = { journal: "default", prefix: "", leaseMs: 0, consumer: "", consumerTime: 0 };
  const read = { ...query, author: "", after: 1, bytesMax: 1 } as const;
  sim.runFor(2_000);
  sim.changeMembers(sim.nodes, "n1", () => {});
  sim.runFor(20_000);
  const before = node.readJournal(read)!;
  assert.equal(before.from, 1);
  node.crash();
  // The node learns the time from its first connections, and the layout only later.
  node.slowDisk(300);
  node.restart("new-identity");
  sim.runFor(5_000);
  assert.ok(node.readJournal(read)!.from >= before.upTo);
});

test("change feeds: a new member has no hole, even if it does not know the time yet", () => {
  const buckets = { default: { journal: { retentionMs: SIMULATED_RETENTION_MS } } };
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3, replicas: 3, buckets });
  const query = { journal: "default", prefix: "", leaseMs: 0, consumer: "", consumerTime: 0 };
  sim.runFor(2_000);
  for (const node of sim.nodes) sim.node(node).stop();
  const undo = patchMethod(WallTime.prototype, "agree", () => () => {});
  try {
    for (const node of sim.nodes) sim.node(node).restart();
    sim.runFor(1_000);
    sim.changeMembers(sim.nodes, "n1", () => {});
    sim.runFor(20_000);
  } finally {
    undo();
  }
  sim.runFor(5_000);
  const result = sim.node("n4").readJournal({ ...query, author: "", after: 1, bytesMax: 1 })!;
  assert.deepEqual([result.isKept, result.from], [true, 1]);
});

test("change feeds: an acceptor that has missed commits journals the same rows as its leader", () => {
  const bucket = "linearizable";
  const buckets = { [bucket]: { journal: { retentionMs: SIMULATED_RETENTION_MS } } } as const;
  const config = { hintedHandoff: false, antiEntropyIntervalMs: 600_000 };
  const sim = new Simulation({ seed: 1, nodes: 3, replicas: 3, wire: true, buckets, config });
  const key = keyIn(bucket, "map");
  const [leader, , behind] = sim.replicas(key);
  const write = (...steps: readonly Step[]): void => {
    sim.client("c").send(clientRequest({ ...mutation(steps), key }), leader!);
    sim.runFor(900);
  };
  sim.runFor(3_000);
  const heal = dropMessages(sim, ({ kind }, to) => kind === "commit-log" && to === behind);
  write(PUT, ...puts(0, 1));
  heal();
  assert.equal(sim.row(behind!, key), undefined);
  write(REMOVE);
  const query = { journal: bucket, prefix: "", leaseMs: 0, consumer: "", consumerTime: 0 };
  const [ours, theirs] = [leader!, behind!].map((node) => {
    const read = () =>
      sim.node(node).readJournal({ ...query, author: "", after: 1, bytesMax: 1e4 });
    read();
    sim.runFor(100);
    return { ...decodeEntries(read()!.entries)!.at(-1)!, time: 0 };
  });
  assert.deepEqual(theirs, ours);
  assert.deepEqual(theirs!.rows[0]!.paths, [PATH]);
});

test("change feeds: each expiry in a linearizable bucket arrives once, with a position", () => {
  const bucket = "linearizable";
  const buckets = { [bucket]: { journal: { retentionMs: SIMULATED_RETENTION_MS } } } as const;
  const config = { antiEntropyIntervalMs: 20_000 };
  const sim = new Simulation({ seed: 1, nodes: 3, replicas: 3, buckets, config });
  const { record } = new FeedConsumer(sim, new Random(1), bucket);
  sim.runFor(10_000);
  // These are more keys than tombstone GC deletes at once.
  const keys = Array.from({ length: 300 }, (_, at) => keyIn(bucket, `{tag}${at}`));
  const [leader, , behind] = sim.replicas(keys[0]!);
  for (const key of keys) {
    const put = { operation: "put", key, value: utf8Encode("1"), ttlMs: 3_000 } as const;
    sim.client("c").send(clientRequest(put), leader!);
    sim.runFor(1);
  }
  sim.runFor(2_000);
  // The first deletes fail, and one replica then gets the tombstones only from a repair.
  const failsUntil = sim.now + 8_000;
  const heal = dropMessages(sim, ({ kind }, to) => {
    return kind === "commit-log" && (to === behind || sim.now < failsUntil);
  });
  sim.runFor(20_000);
  heal();
  sim.runFor(90_000);
  const expired = record.writes.flatMap(({ commit, changes }) => {
    assert.ok(commit);
    return changes.flatMap((each) => (each.kind === "removal" && each.isExpiry ? each.key : []));
  });
  assert.deepEqual(expired.sort(), keys.sort());
  assert.ok(keys.every((key) => sim.row(behind!, key) === undefined));
});

/** Returns a cluster with a linearizable bucket whose key "k" has the value "old". */
function withCommitLog(config: { antiEntropyIntervalMs?: number } = {}) {
  const bucket = "linearizable";
  const buckets = { [bucket]: { journal: { retentionMs: SIMULATED_RETENTION_MS } } } as const;
  const sim = new Simulation({ seed: 1, nodes: 3, replicas: 3, wire: true, buckets, config });
  const replicas = sim.replicas(keyIn(bucket, "k"));
  const put = (value: string) => sim.client(value).put("k", value, { bucket, node: replicas[0]! });
  const open = (): FeedConsumer => new FeedConsumer(sim, new Random(1), bucket);
  sim.runFor(3_000);
  // This feed keeps the journals readable, so that a later one opens at once.
  open();
  done(sim, put("old"));
  sim.runFor(1_000);
  return { sim, put, open };
}

function sequencesOf(sim: Simulation, { record }: FeedConsumer): readonly unknown[] {
  sim.runFor(60_000);
  return record.writes.map(({ commit }) => commit?.sequence);
}

test("change feeds: a commit that is in flight at the start arrives, even if it is replaced", () => {
  const { sim, put, open } = withCommitLog();
  // A range still returns the old value while the acceptors lack the entry.
  const heal = dropMessages(sim, (message) => {
    const messages = message.kind === "commit-log" ? message.messages : [];
    return messages.some(({ kind }) => kind === "log-accept");
  });
  const first = put("first");
  sim.runFor(20);
  const consumer = open();
  assert.equal(consumer.record.openedAt, sim.now);
  const second = put("second");
  heal();
  const tokens = [first, second].map((each) => done(sim, each).entry.receipt!.sequence);
  assert.deepEqual(sequencesOf(sim, consumer), tokens);
});

test("change feeds: a commit from before the start does not arrive with its late copies", () => {
  const { sim, put, open } = withCommitLog();
  done(sim, put("first"));
  const consumer = open();
  assert.equal(consumer.record.openedAt, sim.now);
  assert.deepEqual(sequencesOf(sim, consumer), []);
});

test("backups: a linearizable row arrives only with its commit, even if a replica is repaired", () => {
  const { sim, put } = withCommitLog({ antiEntropyIntervalMs: 10_000 });
  const key = keyIn("linearizable", "k");
  const behind = sim.replicas(key)[2]!;
  const { record } = new ContinuousBackup(sim, new Random(1), 0);
  sim.runFor(10_000);
  const before = sim.row(behind, key);
  dropMessages(sim, ({ kind }, to) => kind === "commit-log" && to === behind);
  const { sequence } = done(sim, put("new")).entry.receipt!;
  sim.runFor(120_000);
  assert.notDeepEqual(sim.row(behind, key), before);
  const sequences = new Set(record.entries.map(({ commit }) => commit?.sequence));
  assert.deepEqual([...sequences], [sequence]);
});

test("change feeds: a write that only one replica has arrives after a move has copied it", () => {
  const bucket = "siblings";
  const sim = new Simulation({
    seed: 1,
    nodes: 5,
    replicas: 3,
    buckets: { [bucket]: { journal: { retentionMs: SIMULATED_RETENTION_MS } } },
    config: { hintedHandoff: false, antiEntropyIntervalMs: 600_000 },
  });
  const consumer = new FeedConsumer(sim, new Random(1), bucket);
  sim.runFor(10_000);
  const keys = Array.from({ length: 20 }, (_, index) => `k${index}`);
  const heal = dropMessages(sim, ({ kind }) => kind === "write");
  // The feed reads each key, as it does for a late entry. A majority can lack the write.
  const undo = patchMethod(DynamoFilter.prototype, "judge", (judge) => {
    return function (this: DynamoFilter, entry) {
      const verdict = judge.call(this, entry);
      return verdict && { ...verdict, read: "always" };
    };
  });
  for (const key of keys) sim.client(key).put(key, "v", { bucket, w: 1 });
  sim.runFor(60_000);
  undo();
  heal();
  const missed = (): number => {
    const changes = consumer.record.writes.flatMap((write) => write.changes);
    const last = new Map(changes.map(({ key, kind }) => [key, kind]));
    return keys.filter((key) => last.get(keyIn(bucket, key)) !== "value").length;
  };
  assert.ok(missed() > 0);
  sim.changeBucket(bucket, { group: "main" }, "n1");
  sim.runFor(90_000);
  assert.equal(sim.layout.catalogue.groupOf(bucket), "main");
  assert.equal(missed(), 0);
});
