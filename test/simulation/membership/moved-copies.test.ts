/** Rebalancing never reduces the number of copies of a write. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { Simulation } from "#src/sim/index.ts";
import { recordSettings } from "../../support/usage.ts";
import { observeTransfers } from "../../support/scenarios/transferred-rows.ts";

const KEYS = 40;
const [N1, N2, N3] = [nodeId("n1"), nodeId("n2"), nodeId("n3")];

function written(sim: Simulation, value: string, w = 2): readonly Key[] {
  const client = sim.client("c1", { node: "n2", w });
  const puts = Array.from({ length: KEYS }, (_, index) => client.put(`k${index}`, value).entry);
  sim.runFor(3_000);
  return puts.filter(({ status }) => status === "ok").map(({ key }) => key);
}

test("copies: the old owner keeps rows while the only other copy is on a fallback that is the new owner", () => {
  const sim = new Simulation({
    seed: 1,
    nodes: 3,
    replicas: 2,
    rebalance: { cleanupDelayMsMax: 10 },
  });
  sim.runFor(2_000);
  sim.node(N1).fillDisk();
  const keys = written(sim, "v").filter((key) => sim.row(N3, key) && !sim.row(N2, key));
  assert.ok(keys.length > 0, "n3 has the keys as a replica, and n2 as hints for n1");
  sim.changeMembers([N1, N2], N2, () => {});
  sim.runFor(60_000);
  const moved = keys.filter((key) => !sim.layout.isHolder(N3, sim.layout.partitioner.of(key)));
  assert.ok(moved.length > 0);
  sim.node(N1).crash();
  sim.runFor(120_000);
  for (const key of moved) assert.ok(sim.row(N3, key), `${key} is on only one disk`);
  sim.node(N1).restart();
  sim.node(N1).freeDisk();
  assert.ok(
    sim.runUntil(() => !sim.layout.node(N3), { within: 60_000 }),
    sim.layoutBlockers,
  );
  for (const key of keys) assert.ok(sim.row(N1, key) && sim.row(N2, key), key);
});

test("copies: a row corrupted on the new owner during the transfer is sent again", () => {
  const sim = new Simulation({ seed: 1, nodes: 3, members: 2, replicas: 2 });
  sim.runFor(2_000);
  written(sim, "v");
  sim.changeMembers([N1, N3], N1, () => {});
  assert.ok(sim.runUntil(() => sim.contents(N3).length > 0, { within: 10_000 }));
  const { key } = sim.contents(N3)[0]!;
  assert.ok(sim.runUntil(() => sim.node(N3).damage(key), { within: 10 }));
  const isRead = (): boolean => sim.layout.isOwner(N3, sim.layout.partitioner.of(key));
  assert.ok(sim.runUntil(isRead, { within: 60_000 }));
  assert.equal(sim.node(N3).isDamaged(key), false);
});

test("copies: values are transferred once, however often they are verified", () => {
  const sim = new Simulation({
    seed: 1,
    nodes: 4,
    members: 3,
    rebalance: { cleanupDelayMsMax: 10 },
  });
  sim.runFor(2_000);
  written(sim, "v".repeat(2_000));
  let bytes = 0;
  observeTransfers(sim, (rows) => {
    for (const { key, record } of rows) bytes += key.length + record.length;
  });
  sim.changeMembers([N1, N2, "n4"], N1, () => {});
  assert.ok(
    sim.runUntil(() => !sim.layout.node(N3), { within: 60_000 }),
    sim.layoutBlockers,
  );
  assert.ok(bytes > KEYS * 2_000 && bytes < 1.05 * KEYS * 2_000, `${bytes} bytes`);
});

test("copies: a busy node sends smaller blocks", () => {
  for (const [backgroundPercentMax, blockRows] of [
    [99, 128],
    [100, 150],
  ] as const) {
    const config = recordSettings({ backgroundPercentMax });
    const sim = new Simulation({ seed: 1, nodes: 3, members: 2, replicas: 2, config });
    sim.runFor(2_000);
    const client = sim.client("c1");
    for (let index = 0; index < 150; index++) client.put(`{one}${index}`, "v");
    sim.runFor(3_000);
    let rowsMax = 0;
    observeTransfers(sim, (rows) => (rowsMax = Math.max(rowsMax, rows.length)));
    sim.changeMembers([N1, N3], N1, () => {});
    assert.ok(sim.runUntil(() => !sim.layout.node(N2), { within: 60_000 }));
    assert.equal(rowsMax, blockRows);
  }
});

test("copies: a member does not leave while a remaining replica lacks its rows", () => {
  // Disable hints, or the member would be waiting for hint delivery instead.
  const config = { hintBytesMax: 1, hintBytesPerTargetMax: 1 };
  const sim = new Simulation({ seed: 1, nodes: 3, members: 2, replicas: 2, config });
  sim.runFor(2_000);
  sim.node(N1).fillDisk();
  const keys = written(sim, "v", 1);
  sim.changeMembers([N1, N3], N2, () => {});
  sim.runFor(60_000);
  assert.match(sim.layoutBlockers, /n2 handing-off/);
  sim.node(N1).freeDisk();
  assert.ok(
    sim.runUntil(() => !sim.layout.node(N2), { within: 60_000 }),
    sim.layoutBlockers,
  );
  for (const key of keys) assert.ok(sim.row(N1, key) && sim.row(N3, key), key);
});

test("copies: a replica with a full disk and missing rows does not block its own removal", () => {
  const sim = new Simulation({ seed: 1, nodes: 3, members: 2, replicas: 2 });
  sim.runFor(2_000);
  sim.node(N1).fillDisk();
  const keys = written(sim, "v", 1);
  for (const members of [
    [N1, N2, N3],
    [N2, N3],
  ]) {
    sim.changeMembers(members, N2, () => {});
    const isApplied = (): boolean => sim.members.join() === members.join() && !sim.layout.change;
    assert.ok(sim.runUntil(isApplied, { within: 60_000 }), sim.layoutBlockers);
    sim.runFor(2_000);
  }
  for (const key of keys) assert.ok(sim.row(N2, key) && sim.row(N3, key), key);
});

test("copies: a replica's confirmation no longer counts after it loses its disk", () => {
  const sim = new Simulation({ seed: 1, nodes: 3, members: 2, replicas: 2 });
  sim.runFor(2_000);
  const keys = written(sim, "v");
  sim.changeMembers([N1, N2, N3], N2, () => {});
  // The cleanup starts when the change ends, so n3 confirms the rows of n2, and n1 does not.
  const hasEnded = (): boolean => sim.layout.nodes.length === 3 && !sim.layout.change;
  assert.ok(sim.runUntil(hasEnded, { within: 10_000 }));
  sim.node(N1).crash();
  sim.runFor(30_000);
  sim.node(N3).crash();
  sim.runFor(100);
  sim.node(N3).restart("new-identity");
  sim.node(N3).fillDisk();
  sim.runFor(5_000);
  sim.node(N1).restart();
  sim.runFor(20_000);
  assert.ok(keys.some((key) => !sim.replicas(key).includes(N2)));
  for (const key of keys) assert.ok(sim.row(N2, key), key);
});

test("copies: a join of a nearly empty cluster with 256 partitions takes under two seconds", () => {
  const sim = new Simulation({ seed: 1, nodes: 4, members: 3, partitions: 256 });
  sim.runFor(2_000);
  written(sim, "v");
  sim.changeMembers(sim.nodes, N1, () => {});
  assert.ok(sim.runUntil(() => sim.members.length === 4 && !sim.layout.change, { within: 2_000 }));
});
