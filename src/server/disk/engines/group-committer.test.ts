import assert from "node:assert/strict";
import { test } from "node:test";
import { SUMMARY_BOUNDS } from "./database-keys.ts";
import type { CommitBatch } from "./database.ts";
import { GroupCommitter } from "./group-committer.ts";
import type { OrderedStore } from "./ordered-store.ts";
import { StoreSummary } from "./store-summary.ts";

interface Sent {
  readonly dbKeys: string[];
  readonly succeed: () => void;
  readonly fail: (error: Error) => void;
}

/** A committer over a fake database whose commits succeed or fail on demand. */
class Fixture {
  readonly sent: Sent[] = [];
  readonly log: string[] = [];
  readonly committer: GroupCommitter;

  constructor() {
    const database = {
      read: (): undefined => undefined,
      commit: (batch: CommitBatch): Promise<void> =>
        new Promise((succeed, fail) =>
          this.sent.push({ dbKeys: [...batch.keys()], succeed, fail }),
        ),
      close: (): Promise<void> => Promise.resolve(void this.log.push("library closed")),
    };
    const events = {
      completed: (token: number, result: string): void => void this.log.push(`${token} ${result}`),
      failed: (problem: string): void => void this.log.push(problem),
    };
    const space = { onCommitStarted: (): void => {}, onCommitEnded: (): void => {} };
    const store = { database, summary: new StoreSummary(), space, onCommitted: (): void => {} };
    this.committer = new GroupCommitter(store as unknown as OrderedStore, events);
  }

  write(token: number): void {
    this.committer.put(`place ${token}`, new Uint8Array(4));
    this.committer.endWrite(token, "durable");
  }
}

function tick(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

test("group commit: runs one commit at a time and batches the writes made meanwhile", async () => {
  const fixture = new Fixture();
  const { committer, sent, log } = fixture;
  fixture.write(1);
  fixture.write(2);
  committer.flush();
  for (const token of [3, 4]) {
    fixture.write(token);
    committer.flush();
  }
  assert.equal(sent.length, 1);
  sent[0]!.succeed();
  await tick();
  assert.deepEqual(log, ["1 durable", "2 durable"]);
  assert.deepEqual(
    sent.map(({ dbKeys }) => dbKeys.filter((dbKey) => dbKey < SUMMARY_BOUNDS.from)),
    [
      ["place 1", "place 2"],
      ["place 3", "place 4"],
    ],
  );
});

test("group commit: the end of a commit starts no other during a combined write", async () => {
  const fixture = new Fixture();
  const { committer, sent } = fixture;
  for (const token of [1, 2]) {
    fixture.write(token);
    committer.flush();
  }
  committer.isHeld = true;
  fixture.write(3);
  sent[0]!.succeed();
  await tick();
  assert.equal(sent.length, 1);
  committer.isHeld = false;
  committer.flush();
  assert.deepEqual(sent[1]!.dbKeys.slice(0, 2), ["place 2", "place 3"]);
});

test("group commit: stops committing after a failure and does not retry", async () => {
  const fixture = new Fixture();
  const { committer, sent, log } = fixture;
  fixture.write(1);
  committer.flush();
  fixture.write(2);
  committer.flush();
  sent[0]!.fail(new Error("the disk is gone"));
  await tick();
  fixture.write(3);
  committer.flush();
  await tick();
  assert.equal(sent.length, 1);
  assert.deepEqual(log, ["the rows could not be written: the disk is gone"]);
  committer.close(() => log.push("closed"));
  await tick();
  assert.deepEqual(log.slice(1), ["library closed", "closed"]);
});

test("group commit: close waits for the running commit and for unflushed writes", async () => {
  const fixture = new Fixture();
  const { committer, sent, log } = fixture;
  fixture.write(1);
  committer.flush();
  fixture.write(2);
  committer.close(() => log.push("closed"));
  for (const batch of [0, 1]) {
    await tick();
    sent[batch]!.succeed();
  }
  await tick();
  assert.deepEqual(log, ["1 durable", "2 durable", "library closed", "closed"]);
});
