/** The end of a base backup covers the commits that its scan may have seen, in their order. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import type { Archive } from "#src/backup/archive/archive.ts";
import { SEGMENT_HEADER, segmentName } from "#src/backup/archive/chains.ts";
import { JournalRecorder } from "#src/backup/archive/journal-recorder.ts";
import type { RowBackend } from "#src/client/scan/row-backend.ts";
import { SettlingLogs } from "#src/core/feed/settling-logs.ts";
import { FROM_NOW, type JournalResult } from "#src/core/journal/reads.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { unavailable } from "#src/core/retry/call-outcome.ts";
import { memoryArchive } from "../../support/scenarios/simulated-backup.ts";
import {
  put,
  type TransactionCluster,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";

const SMALL = { partitions: 16 };

/** Each read of entries runs the cluster, and a write keeps the reader from waiting for news. */
function backendOf(
  { sim, sendTo }: TransactionCluster,
  change = (_node: NodeId, result: JournalResult): JournalResult => result,
): RowBackend {
  const header = { kind: "journal-response", id: 0, epoch: 0, grantedPrefix: "" } as const;
  return {
    layout: () => sim.layout,
    copy: async (node, request) => {
      assert.ok(request.kind === "journal-request");
      await setImmediate();
      if (request.after !== FROM_NOW) sendTo("default/news" as Key, "incr", {}, 50);
      const result = sim.node(node).readJournal(request);
      return result === undefined ? unavailable("down") : { ...header, ...change(node, result) };
    },
  };
}

/** Returns the earliest time of each key in the first segments of an archive. */
async function timesIn(archive: Archive, segments: number): Promise<ReadonlyMap<Key, number>> {
  const times = new Map<Key, number>();
  for (let segment = 1; segment <= segments; segment++) {
    const { batches } = await archive.read(segmentName(1, segment), SEGMENT_HEADER);
    for await (const rows of batches) {
      for (const { key, time } of rows) times.set(key, Math.min(time!, times.get(key) ?? Infinity));
    }
  }
  return times;
}

test("rule X16: a base ends after the commit that only a lost leader had journaled", async () => {
  const cluster = transactionCluster(SMALL);
  const { sim, low, commit, stored } = cluster;
  const archive = await memoryArchive();
  const recorder = await JournalRecorder.start(backendOf(cluster), archive, {
    chain: 1,
    segment: 0,
  });
  commit([put(low.key, "1"), put(low.keyOf("b"), "1")]);
  assert.deepEqual([stored(low.key), stored(low.key, low.follower)], ["1", undefined]);
  sim.node(low.leader).crash();
  const end = await recorder.archiveAfterScan(false, Infinity);
  await recorder[Symbol.asyncDispose]();
  const times = await timesIn(archive, recorder.segment);
  assert.ok(times.get(low.keyOf("b"))! <= end!.time);
});

test("rule X16: a log is settled after two more entries, or once a majority has none left", () => {
  const { sim } = transactionCluster(SMALL);
  const query = { journal: "*", author: "", after: FROM_NOW, bytesMax: 0, prefix: "" } as const;
  const unused = { leaseMs: 1_000, consumer: "", consumerTime: 0, knownStep: 0 };
  const idle = sim.node(sim.members[0]!).readJournal({ ...query, ...unused })!;
  /** A poll has each member's progress: "a" is active, "l" has lost its logs, and "-" is down. */
  const timesOf = (...polls: string[]): readonly (number | undefined)[] => {
    const logs = new SettlingLogs();
    return polls.map((poll, at) => {
      const results = poll.split(" ").map((state, member) => {
        const log = { partition: 3, sequence: parseInt(state), isActive: state.endsWith("a") };
        const own = { time: 10 * at + member, hasLostLogs: state === "l" };
        const result = { ...idle, ...own, logs: state === "l" ? [] : [log] };
        return [sim.members[member]!, state === "-" ? undefined : result] as const;
      });
      return logs.update(new Map(results));
    });
  };
  const open = undefined;
  assert.deepEqual(timesOf("5 5 -"), [1]);
  assert.deepEqual(timesOf("5 3a 5"), [2]);
  assert.deepEqual(timesOf("5a 5 -", "5 5a -", "6 5a -"), [open, open, 21]);
  assert.deepEqual(timesOf("5a 5a -", "6a 5a -", "6a 6a -", "7a 6a -"), [open, open, open, 31]);
  assert.deepEqual(timesOf("6a 5a -", "- 5a 5a", "- 6a 5a", "- 7a 7a"), [open, open, open, open]);
  assert.deepEqual(timesOf("5 - -", "5 l -", "5 l 5"), [open, open, 22]);
});

test("backups: a corrected time moves later commits too, also after a restart", async () => {
  const cluster = transactionCluster(SMALL);
  const { sim, low, middle, high, commit } = cluster;
  const [archive, hourUs] = [await memoryArchive(), 3_600_000_000];
  const nowUs = (): number => Math.ceil(sim.node(low.leader).clockMs) * 1_000;
  let unconfirmed: JournalResult["unconfirmed"];
  const backend = backendOf(cluster, (_, result) => ({ ...result, unconfirmed }));
  const record = async (segment: number, key: Key): Promise<number> => {
    const recorder = await JournalRecorder.start(backend, archive, { chain: 1, segment });
    commit([put(key, "1")], { forMs: 1_000 });
    const end = await recorder.archiveAfterScan(false, Infinity);
    await recorder[Symbol.asyncDispose]();
    assert.ok((await timesIn(archive, recorder.segment)).get(key)! <= end!.time);
    return recorder.segment;
  };
  unconfirmed = { from: nowUs(), to: nowUs() + hourUs, behindUs: 2 * hourUs };
  const [segment, corrected] = [await record(0, low.key), unconfirmed.to];
  unconfirmed = undefined;
  const times = await timesIn(archive, await record(await record(segment, middle.key), high.key));
  const keys = [low.key, middle.key, high.key];
  assert.deepEqual(
    keys.map((key) => times.get(key)),
    [corrected, corrected, corrected],
  );
});
