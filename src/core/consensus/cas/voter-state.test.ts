import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import { MemoryEngine } from "../../storage/memory-engine.ts";
import { VoterState } from "./voter-state.ts";
import { AcceptorStore } from "./acceptor-store.ts";

const IDENTITY = { high: 5, low: 6 };

/** Returns a function that boots on the same disk each time. Every write becomes durable. */
function disk(): (identity?: typeof IDENTITY) => VoterState {
  const engine = new MemoryEngine({ completed() {}, failed() {} }, { high: 1, low: 2 });
  return (identity = IDENTITY) => {
    const rows: AcceptorStore = new AcceptorStore(engine, (writes, token) => {
      engine.write(writes, token);
      queueMicrotask(() => rows.completed(0, token, "durable"));
    });
    return new VoterState(rows, identity, new Random("standing"));
  };
}

function settled(write: (done: () => void) => void): Promise<void> {
  return new Promise((resolve) => write(resolve));
}

test("voter state: a partition stays lost across restarts until it is recovered", async () => {
  const boot = disk();
  const first = boot();
  assert.equal(first.voterId, undefined);
  await settled((done) => first.createId(done));
  assert.deepEqual([first.since, first.lost.size], [0, 0]);
  await settled((done) => first.markLost(7, new Set([1, 2]), false, done));
  await settled((done) => first.markRecovered(2, done));
  assert.deepEqual([...first.lost], [1]);
  const second = boot();
  assert.deepEqual([second.since, [...second.lost]], [7, [1]]);
  assert.deepEqual(second.voterId, first.voterId);
});

test("voter state: a recovery from one loss does not count for the next", async () => {
  const boot = disk();
  const voterState = boot();
  await settled((done) => voterState.createId(done));
  await settled((done) => voterState.markLost(7, new Set([1]), false, done));
  await settled((done) => voterState.markRecovered(1, done));
  await settled((done) => voterState.markLost(9, new Set([1, 2]), false, done));
  assert.deepEqual([...boot().lost], [1, 2]);
});

test("voter state: a node that lost its disk gets a new voter ID", async () => {
  const boot = disk();
  const voterState = boot();
  await settled((done) => voterState.createId(done));
  const before = voterState.voterId;
  await settled((done) => voterState.markLost(7, new Set([1]), true, done));
  assert.notDeepEqual(voterState.voterId, before);
  assert.deepEqual(boot().voterId, voterState.voterId);
});

test("voter state: a copy of the disk has a different voter ID", async () => {
  const boot = disk();
  const voterState = boot();
  await settled((done) => voterState.createId(done));
  assert.notDeepEqual(boot({ high: 1, low: 6 }).voterId, voterState.voterId);
});
