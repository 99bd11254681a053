import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../../core/model/ring/key.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeId } from "../../core/model/ring/node-id.ts";
import { RetryingCalls } from "./retrying-calls.ts";
import { RegisterKeys } from "./register-keys.ts";

const NODES = ["n1", "n2", "n3", "n4"].map((id) => nodeId(id));
const LOCK = keyOf("locks", "door");
const PARTITIONS = 16;

/** Partition 0 has the owners in `first`, and all other partitions have those in `second`. */
function layoutOf(epoch: number, first: readonly number[], second: readonly number[]): Layout {
  const rows = Array.from({ length: PARTITIONS }, (_, at) => (at === 0 ? first : second));
  return new Layout({
    epoch,
    clusterId: "test",
    strategy: "by-hand",
    replicas: first.length,
    partitionCount: PARTITIONS,
    nodes: NODES.map((id) => ({ id, address: `${id}:1`, weight: 1, zone: "" })),
    ownerIndexes: Uint16Array.from(rows.flat()),
  });
}

/** The nodes in `using` have one register, and the others have none. */
interface Fixture {
  layout: Layout;
  using: readonly NodeId[];
}

function keysOf(fixture: Fixture): RegisterKeys {
  const backend = {
    layout: () => fixture.layout,
    copy: (node: NodeId) => {
      const isUsed = fixture.using.includes(node);
      const listings = { hasNoRegisters: !isUsed, isLast: true, isUsed, isIntact: isUsed };
      const keys = isUsed ? [LOCK] : [];
      return Promise.resolve({ kind: "register-keys-response", id: 1, ...listings, keys } as const);
    },
  };
  return new RegisterKeys(new RetryingCalls(backend, { timeoutMs: 10, pauseMs: 0 }));
}

const NONE = { keys: new Set(), problem: undefined };
const ONE = { keys: new Set([LOCK]), problem: undefined };

test("register keys: queries an empty node again once registers are in use", async () => {
  const fixture: Fixture = { layout: layoutOf(1, [0, 1, 2], [0, 1, 3]), using: [] };
  const keys = keysOf(fixture);
  assert.deepEqual(await keys.list(0), NONE);
  fixture.using = NODES;
  assert.deepEqual(await keys.list(1), ONE);
});

test("register keys: queries an empty node again after a layout change", async () => {
  const fixture: Fixture = { layout: layoutOf(1, [0], [1]), using: [NODES[1]!] };
  const keys = keysOf(fixture);
  assert.deepEqual(await keys.list(0), NONE);
  fixture.layout = layoutOf(3, [0], [0]);
  fixture.using = [NODES[0]!];
  assert.deepEqual(await keys.list(1), ONE);
});
