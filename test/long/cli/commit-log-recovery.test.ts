/**
 * Tests `gramme commit-log-recovery` after a majority of replicas lose their state. The cluster has
 * five nodes, two of which restart together with empty disks.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect, text } from "gramme/client";
import { gramme } from "../../support/clusters/cli.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";

interface RecoveryDocument {
  readonly id: string;
  readonly state: "up" | "down";
  readonly partitions: number;
  readonly forced: number;
  readonly waits: readonly { readonly node: string; readonly reason: string }[];
}

const KEYS = Array.from({ length: 40 }, (_, index) => `lock-${index}`);
const LOST = [3, 4];
const WAITS_WITHIN_MS = 30_000;

test("commit-log-recovery: force requires --yes and keeps the surviving values", async () => {
  const cluster = await LocalCluster.start({ count: 5 });
  const root = mkdtempSync(join(tmpdir(), "gramme-log-recovery-"));
  const store = await connect(cluster.addresses);
  const at = ["--node", cluster.addresses[0]!, "--timeout", "2000"];
  const nodes = async (): Promise<readonly RecoveryDocument[]> => {
    const { stdout } = await gramme(["commit-log-recovery", "status", "--json", ...at]);
    return (JSON.parse(stdout) as { nodes: readonly RecoveryDocument[] }).nodes;
  };
  try {
    const locks = store.bucket("locks", text);
    for (const key of KEYS) await locks.put(key, "taken");
    const calm = await gramme(["commit-log-recovery", "force", ...at]);
    assert.equal(calm.code, 0, calm.stderr);
    assert.match(calm.stdout, /no node is recovering commit logs/);
    const listed = await gramme(["commit-log-recovery", "force", "--json", ...at]);
    assert.equal((JSON.parse(listed.stdout) as { nodes: unknown[] }).nodes.length, 5);

    for (const index of LOST) await cluster.nodes[index]!.stop();
    // Nodes without a data directory would not wait for an operator.
    for (const index of LOST) await cluster.startNode(index, { dataDir: join(root, `${index}`) });
    await cluster.connected();
    let result: readonly RecoveryDocument[] = [];
    const areWaiting = (): boolean =>
      ["n4", "n5"].every((id) => {
        const { waits = [] } = result.find((node) => node.id === id) ?? {};
        return waits.length === 1 && waits[0]!.reason === "no-state";
      });
    const end = performance.now() + WAITS_WITHIN_MS;
    while (!areWaiting()) {
      assert.ok(performance.now() < end, JSON.stringify(result));
      result = await nodes();
    }
    assert.deepEqual(
      result.map(({ partitions }) => partitions > 0),
      [false, false, false, true, true],
    );

    const refused = await gramme(["commit-log-recovery", "force", ...at]);
    assert.equal(refused.code, 2);
    assert.match(refused.stdout, /^n4 .* n5 \(no state, \d+ partitions?\)/m);
    assert.match(refused.stderr, /nothing was changed/);
    assert.ok((await nodes()).every(({ forced }) => forced === 0));

    const given = await gramme(["commit-log-recovery", "force", "--yes", ...at]);
    assert.equal(given.code, 0, given.stdout + given.stderr);
    assert.ok((await nodes()).every(({ partitions }) => partitions === 0));
    for (const key of KEYS) assert.equal(await locks.get(key), "taken", key);
  } finally {
    await store.close();
    await cluster.stop();
    rmSync(root, { recursive: true });
  }
});
