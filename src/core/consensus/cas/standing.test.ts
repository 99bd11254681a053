import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import { MemoryEngine } from "../../storage/memory-engine.ts";
import { Standing } from "./standing.ts";
import { VoteRows } from "./vote-rows.ts";

const IDENTITY = { high: 5, low: 6 };

/** The same disk for one life after the other; what is written is durable at once. */
function disk(): (identity?: typeof IDENTITY) => Standing {
  const engine = new MemoryEngine({ completed() {}, failed() {} });
  return (identity = IDENTITY) => {
    const rows: VoteRows = new VoteRows(engine, (writes, token) => {
      engine.write(writes, token);
      queueMicrotask(() => rows.completed(0, token, "durable"));
    });
    return new Standing(rows, identity, new Random("standing"));
  };
}

function settled(write: (done: () => void) => void): Promise<void> {
  return new Promise((resolve) => write(resolve));
}

test("standing: what was lost is lost until it is learned, also after a restart", async () => {
  const boot = disk();
  const first = boot();
  assert.equal(first.words, undefined);
  await settled((done) => first.draw(done));
  assert.deepEqual([first.since, first.lost.size], [0, 0]);
  await settled((done) => first.lose(7, new Set([1, 2]), false, done));
  await settled((done) => first.learn(2, done));
  assert.deepEqual([...first.lost], [1]);
  const second = boot();
  assert.deepEqual([second.since, [...second.lost]], [7, [1]]);
  assert.deepEqual(second.words, first.words);
});

test("standing: what was learned after one loss is not after the next", async () => {
  const boot = disk();
  const standing = boot();
  await settled((done) => standing.draw(done));
  await settled((done) => standing.lose(7, new Set([1]), false, done));
  await settled((done) => standing.learn(1, done));
  await settled((done) => standing.lose(9, new Set([1, 2]), false, done));
  assert.deepEqual([...boot().lost], [1, 2]);
});

test("standing: who has lost its disk is somebody else from then on", async () => {
  const boot = disk();
  const standing = boot();
  await settled((done) => standing.draw(done));
  const before = standing.words;
  await settled((done) => standing.lose(7, new Set([1]), true, done));
  assert.notDeepEqual(standing.words, before);
  assert.deepEqual(boot().words, standing.words);
});

test("standing: a copy of the disk is somebody else", async () => {
  const boot = disk();
  const standing = boot();
  await settled((done) => standing.draw(done));
  assert.notDeepEqual(boot({ high: 1, low: 6 }).words, standing.words);
});
