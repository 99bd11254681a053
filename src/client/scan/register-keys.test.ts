import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../../core/model/ring/key.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeId } from "../../core/model/ring/node-id.ts";
import { PatientCalls } from "./patient-calls.ts";
import { RegisterKeys } from "./register-keys.ts";

const NODES = ["n1", "n2", "n3", "n4"].map((id) => nodeId(id));
const LOCK = keyOf("locks", "door");
const PARTITIONS = 16;

/** Partition 0 has the first owners, all others the second ones. */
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

/** These nodes know one register, and the others of none. */
interface World {
  layout: Layout;
  using: readonly NodeId[];
}

function keysOf(world: World): RegisterKeys {
  const door = {
    layout: () => world.layout,
    copy: (node: NodeId) => {
      const isUsed = world.using.includes(node);
      const told = { isNone: !isUsed, isLast: true, isUsed, isWhole: isUsed };
      const keys = isUsed ? [LOCK] : [];
      return Promise.resolve({ kind: "register-keys-told", id: 1, ...told, keys } as const);
    },
  };
  return new RegisterKeys(new PatientCalls(door, { timeoutMs: 10, pauseMs: 0 }));
}

const NONE = { keys: new Set(), problem: undefined };
const ONE = { keys: new Set([LOCK]), problem: undefined };

test("register keys: who had none is asked again once there are some", async () => {
  const world: World = { layout: layoutOf(1, [0, 1, 2], [0, 1, 3]), using: [] };
  const keys = keysOf(world);
  assert.deepEqual(await keys.of(0), NONE);
  world.using = NODES;
  assert.deepEqual(await keys.of(1), ONE);
});

test("register keys: who had none may have been given a partition with some", async () => {
  const world: World = { layout: layoutOf(1, [0], [1]), using: [NODES[1]!] };
  const keys = keysOf(world);
  assert.deepEqual(await keys.of(0), NONE);
  world.layout = layoutOf(3, [0], [0]);
  world.using = [NODES[0]!];
  assert.deepEqual(await keys.of(1), ONE);
});
