import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import { MemoryEngine } from "../../storage/memory-engine.ts";
import { VoterState } from "./voter-state.ts";
import { AcceptorStore } from "./acceptor-store.ts";

const IDENTITY = { high: 5, low: 6 };

/** The same disk for one life after the other; what is written is durable at once. */
function disk(): (identity?: typeof IDENTITY) => VoterState {
  const engine = new MemoryEngine({ completed() {}, failed() {} });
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

test("standing: what was lost is lost until it is learned, also after a restart", async () => {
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

test("standing: what was learned after one loss is not after the next", async () => {
  const boot = disk();
  const voterState = boot();
  await settled((done) => voterState.createId(done));
  await settled((done) => voterState.markLost(7, new Set([1]), false, done));
  await settled((done) => voterState.markRecovered(1, done));
  await settled((done) => voterState.markLost(9, new Set([1, 2]), false, done));
  assert.deepEqual([...boot().lost], [1, 2]);
});

test("standing: who has lost its disk is somebody else from then on", async () => {
  const boot = disk();
  const voterState = boot();
  await settled((done) => voterState.createId(done));
  const before = voterState.voterId;
  await settled((done) => voterState.markLost(7, new Set([1]), true, done));
  assert.notDeepEqual(voterState.voterId, before);
  assert.deepEqual(boot().voterId, voterState.voterId);
});

test("standing: a copy of the disk is somebody else", async () => {
  const boot = disk();
  const voterState = boot();
  await settled((done) => voterState.createId(done));
  assert.notDeepEqual(boot({ high: 1, low: 6 }).voterId, voterState.voterId);
});
