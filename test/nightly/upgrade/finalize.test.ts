/**
 * Follows docs/how-to/upgrade.md under constant load, up to the finalization. That needs a release
 * with a higher format version, so the test builds an imaginary one. `rolling-upgrade.test.ts`
 * upgrades from a real earlier commit.
 */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "#src/client/index.ts";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { FORMAT_MAX } from "#src/core/wire/format-version.ts";
import { PROTOCOL_MAX } from "#src/core/wire/handshake.ts";
import { VERSION } from "#src/server/version.ts";
import { CLI, gramme } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { buildNextRelease, NEXT_VERSION } from "../../support/clusters/next-release.ts";
import {
  bucketsOf,
  ENV,
  PATIENT,
  UniqueWrites,
  UpgradeCluster,
} from "../../support/clusters/upgrade-cluster.ts";
import { freePorts } from "../../support/ports.ts";

const NODES = [0, 1, 2];
const NEXT_FORMAT = FORMAT_MAX + 1;

/** n0 and n1 run the next release, and n2 runs the current one. */
async function checkMixedCluster(cluster: UpgradeCluster, next: string): Promise<void> {
  const [older, newer] = [PROTOCOL_MAX, PROTOCOL_MAX + 1];
  assert.deepEqual(await cluster.statuses(({ peers }) => peers.map(({ protocol }) => protocol)), [
    [newer, older],
    [newer, older],
    [older, older],
  ]);
  const supported = await cluster.statuses(({ formatMax }) => formatMax);
  assert.deepEqual(supported, [NEXT_FORMAT, NEXT_FORMAT, FORMAT_MAX]);
  for (const index of NODES) {
    // A poll waits only 1 s for each member, which a busy machine can exceed.
    await eventually(`the view of n${index} has all members`, async () => {
      const { totals } = await cluster.get<ClusterView>(index, "cluster");
      assert.equal(totals.availability, 1);
    });
  }
  for (const cli of [CLI, next]) {
    const { stdout, stderr } = await cluster.run(cli, "status", "--details");
    assert.match(stdout, RegExp(`^n0 .* ${NEXT_VERSION} +${FORMAT_MAX} of ${NEXT_FORMAT}$`, "m"));
    assert.match(stdout, RegExp(`^n2 .* ${VERSION} +${FORMAT_MAX} of ${FORMAT_MAX}$`, "m"));
    assert.doesNotMatch(stderr, /finalize-upgrade/);
    const verdict = await cluster.run(cli, "safe-to-stop", "n2", "--wait", "20s");
    assert.equal(verdict.code, 0, verdict.stdout + verdict.stderr);
  }
  const { code, stderr } = await cluster.run(next, "finalize-upgrade", "--yes");
  assert.equal(code, 3);
  assert.match(stderr, /n2 supports format version \d+, but not \d+: upgrade it/);
}

async function finalize(cluster: UpgradeCluster, next: string): Promise<void> {
  assert.match((await cluster.run(next, "status")).stderr, /gramme finalize-upgrade completes/);
  assert.equal((await cluster.run(next, "finalize-upgrade")).code, 2);
  const formats = (): Promise<readonly number[]> => cluster.statuses((node) => node.formatVersion);
  assert.deepEqual(await formats(), [FORMAT_MAX, FORMAT_MAX, FORMAT_MAX]);
  const { stdout, stderr } = await cluster.run(next, "finalize-upgrade", "--yes", "--json");
  assert.deepEqual(JSON.parse(stdout), { formatVersion: NEXT_FORMAT }, stderr);
  assert.deepEqual(await formats(), [NEXT_FORMAT, NEXT_FORMAT, NEXT_FORMAT]);
}

/** The current release can use neither a directory of the finalized cluster, nor its nodes. */
async function checkFinalizedCluster(cluster: UpgradeCluster, next: string): Promise<void> {
  await cluster.stop(2);
  const files = readdirSync(cluster.directory(2));
  for (const args of [cluster.startArguments(2), ["inspect", cluster.directory(2)]]) {
    const { code, stderr } = await gramme(args, { env: ENV });
    assert.equal(code, 5, stderr);
    assert.match(stderr, /it has format version \d+, .* use the newer release/s);
  }
  assert.deepEqual(readdirSync(cluster.directory(2)), files);
  const incomplete = await cluster.run(next, "finalize-upgrade", "--yes");
  assert.match(incomplete.stderr, /n0 is not connected to n2/);

  rmSync(cluster.directory(2), { recursive: true });
  await cluster.expectRejection(2, /WRONG_VERSION.* upgrade n2 to the release of the other nodes/);
  await cluster.expectRejection(3, /WRONG_VERSION.* upgrade this node/);
  assert.equal((await cluster.get<NodeStatus>(0, "status")).layoutEpoch, 1);

  // An empty node adopts the format of its peers.
  rmSync(cluster.directory(2), { recursive: true });
  await cluster.start(2, next);
  assert.equal((await cluster.get<NodeStatus>(2, "status")).formatVersion, NEXT_FORMAT);
  assert.ok(readdirSync(cluster.directory(2)).includes(`format-${NEXT_FORMAT}`));

  // A joining node does so before it stores the layout.
  const { stderr } = await cluster.start(3, next);
  assert.equal(/format-raised|layout-adopted/.exec(stderr)?.[0], "format-raised");
}

test("upgrade: a cluster under load is upgraded, rolled back, upgraded again and finalized", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "gramme-upgrade-"));
  const cluster = new UpgradeCluster(root, await freePorts(8), NODES.length);
  t.after(async () => {
    await cluster.close();
    rmSync(root, { recursive: true, force: true });
  });
  const next = await buildNextRelease(join(root, "next"));
  await Promise.all(NODES.map((index) => cluster.start(index, CLI)));
  // The client stays on the current release throughout.
  await using store = await connect(NODES.map((index) => cluster.address(index)));
  const load = new UniqueWrites(store);
  try {
    await cluster.restart(0, next);
    await cluster.restart(1, next);
    await eventually("all connections", () => cluster.get(2, "safe-to-stop"));
    await checkMixedCluster(cluster, next);
    await cluster.restart(2, next);

    for (const index of NODES) await cluster.restart(index, CLI);
    // A node that had lost its rows would be refilled, which the load would not notice.
    assert.deepEqual(
      await cluster.statuses(({ version, storage }) => [version, storage!.boot, storage!.findings]),
      NODES.map(() => [VERSION, "clean", ""]),
    );

    for (const index of NODES) await cluster.restart(index, next);
    await finalize(cluster, next);
  } finally {
    await load.stop();
  }
  assert.deepEqual(load.failures, []);
  assert.ok(load.acknowledged.length > 20);
  t.diagnostic(`${load.acknowledged.length} writes and as many reads`);

  const repair = await cluster.run(CLI, "repair");
  assert.equal(repair.code, 0, repair.stderr);
  await checkFinalizedCluster(cluster, next);
  for (const bucket of bucketsOf(store)) {
    assert.deepEqual(await bucket.getMany(load.acknowledged, PATIENT), load.acknowledged);
  }
  assert.match(cluster.logs, /has shut down/);
  assert.doesNotMatch(cluster.logs, /malformed/);
});
