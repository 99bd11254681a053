/**
 * Tests tombstone GC in a cluster of real processes: tombstones stay while a member is down and are
 * collected when all members are up.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, text } from "gramme/client";
import { Dev } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";

const QUICK = ["--set", "tombstones.gcIntervalMs=200", "--set", "tombstones.gcEpochMs=100"];
const KEYS = 50;
const WITHIN_MS = 30_000;

interface NodeDocument {
  readonly id: string;
  readonly keys?: number;
  readonly tombstones?: {
    readonly gcEpoch: number;
    readonly tombstones: number;
    readonly isScanned: boolean;
    readonly collected: number;
    readonly waitingFor: readonly string[];
  };
}

async function nodesOf(dev: Dev): Promise<readonly NodeDocument[]> {
  const { nodes } = (await dev.json(["status"])) as { readonly nodes: readonly NodeDocument[] };
  return nodes;
}

async function become(
  dev: Dev,
  predicate: (nodes: readonly NodeDocument[]) => boolean,
): Promise<void> {
  await using store = await connect(dev.addresses);
  const check = async (): Promise<void> => {
    const nodes = await store.status();
    assert.ok(nodes.length === dev.addresses.length && predicate(nodes), JSON.stringify(nodes));
  };
  await eventually("the expected status", check, WITHIN_MS);
}

test("tombstones: are collected on all nodes, and deleted keys do not reappear", async () => {
  const dev = await Dev.start(QUICK);
  try {
    const store = await connect(dev.addresses);
    const texts = store.bucket("default", text);
    for (let n = 0; n < KEYS; n++) await texts.put(`k${n}`, `${n}`, { w: "all" });
    await texts.put("stays", "v", { w: "all" });
    // GC starts during the deletes, and it aborts a request that lasts for two of its short epochs.
    for (let n = 0; n < KEYS; n++) await eventually("a delete", () => texts.delete(`k${n}`));
    // Each node keeps only the live key.
    await become(dev, (nodes) =>
      nodes.every(({ keys, tombstones }) => keys === 1 && tombstones!.gcEpoch > 0),
    );
    for (let n = 0; n < KEYS; n++) assert.equal(await texts.get(`k${n}`, { r: "all" }), undefined);
    assert.equal(await texts.get("stays", { r: "all" }), "v");
    await eventually("a put", () => texts.put("k7", "again"));
    assert.equal(await texts.get("k7", { r: "all" }), "again");
    await store.close();
  } finally {
    await dev.stop();
  }
});

test("tombstones: stay while a member is down, and status names that member", async () => {
  const dev = await Dev.start(QUICK);
  try {
    const store = await connect(dev.addresses);
    const texts = store.bucket("default", text);
    for (let n = 0; n < KEYS; n++) await texts.put(`k${n}`, `${n}`, { w: "all" });
    // A tombstone is collected while all members are up.
    await texts.put("first", "v", { w: "all" });
    await texts.delete("first", { w: "all" });
    await become(dev, (nodes) => nodes.some(({ tombstones }) => tombstones?.collected === 1));
    const before = await nodesOf(dev);
    await dev.killNode("n2");
    // The client may send a delete to n2 before it notices that the connection is lost.
    for (let n = 0; n < KEYS; n++) await eventually("a delete", () => texts.delete(`k${n}`));
    await new Promise((later) => setTimeout(later, 3_000));
    const nodes = await nodesOf(dev);
    assert.ok(nodes.every(({ keys }) => keys === undefined || keys >= KEYS));
    const reports = nodes.flatMap(({ tombstones }) => tombstones ?? []);
    assert.equal(reports.length, 2);
    for (const [index, { waitingFor, isScanned, collected }] of reports.entries()) {
      assert.deepEqual(
        [waitingFor, isScanned, collected],
        [["n2"], true, before[index]!.tombstones!.collected],
      );
    }
    assert.ok(reports.some(({ tombstones }) => tombstones > 0));
    const { stdout } = await dev.run(["status"]);
    assert.match(stdout, /n[01] keeps \d+ tombstones until it can reach n2/);
    await store.close();
  } finally {
    await dev.stop();
  }
});
