import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { encodeAcceptorState } from "../paxos/acceptor-state.ts";
import type { Key } from "../../model/ring/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { MemoryEngine } from "../../storage/memory-engine.ts";
import { ACCEPTOR_PARTITION_BASE, AcceptorStore } from "./acceptor-store.ts";
import { TombstoneScanner } from "./tombstone-scanner.ts";

const [A, B] = ["a", "b"].map(nodeId);
const PARTITIONS = 16;

/** Node a owns the first `countOfA` partitions, and node b owns the rest. */
function layoutOf(countOfA: number): Layout {
  return new Layout({
    epoch: 1,
    clusterId: "test",
    strategy: "by-hand",
    replicas: 1,
    partitionCount: PARTITIONS,
    nodes: [A!, B!].map((id) => ({ id, address: `${id}:1`, weight: 1, zone: "" })),
    ownerIndexes: Uint16Array.from({ length: PARTITIONS }, (_, at) => (at < countOfA ? 0 : 1)),
  });
}

test("tombstone scanner: skips the rest of a partition that moves away during the scan", () => {
  const engine = new MemoryEngine({ completed() {}, failed() {} }, { high: 1, low: 2 });
  const promise = { counter: 7, proposer: 1 };
  const row = encodeAcceptorState({ promise, accepted: NO_BALLOT, value: EMPTY_BYTES });
  const writes = Array.from({ length: 8 }, (_, number) => {
    const partition = ACCEPTOR_PARTITION_BASE + (number >> 2);
    return { partition, key: `locks/${number}` as Key, row };
  });
  engine.write(writes, 1);
  let layout = layoutOf(2);
  const scanner = new TombstoneScanner(
    A!,
    new AcceptorStore(engine, () => {}),
    () => layout,
    1_000,
  );
  assert.equal(scanner.next(0, 2).length, 2);
  layout = layoutOf(0);
  assert.deepEqual(scanner.next(0, 2), []);
  assert.equal(scanner.dueAt, 1_000);
  layout = layoutOf(2);
  scanner.request(1, 400);
  assert.equal(scanner.next(500, 100).length, 4);
  assert.equal(scanner.next(1_500, 100).length, 8);
});
