/** A one-minute chaos run on real processes, and a test of the fault-injecting network itself. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FIRST_SEED } from "../../support/seeds.ts";
import { ChaosCluster } from "../../support/chaos/chaos-cluster.ts";
import { CHAOS_DISK, chaosRun } from "../../support/chaos/chaos-run.ts";
import { packetsThrough } from "../../support/chaos/packet-probe.ts";
import { OPEN } from "../../support/chaos/link-condition.ts";
import { TestNetwork } from "../../support/chaos/test-network.ts";

const FAULTS_MS = 20_000;
/** Few enough packets to fit in the socket buffer of a receiver that gets no CPU time. */
const SENT = 150;

for (const name of ChaosCluster.removeStale()) {
  console.log(`removed ${name}, left behind by an earlier run`);
}
const skip = ChaosCluster.skipReason(CHAOS_DISK) ?? false;

test("chaos network: cuts, degrades and restores one direction of a link", { skip }, async () => {
  const network = TestNetwork.open(3);
  try {
    const counts = async (): Promise<readonly number[]> => [
      await packetsThrough(network, 0, 1, SENT),
      await packetsThrough(network, 1, 0, SENT),
    ];
    assert.deepEqual(await counts(), [SENT, SENT]);
    network.setConditions((from, to) => (from === 0 && to === 1 ? { ...OPEN, isCut: true } : OPEN));
    assert.deepEqual(await counts(), [0, SENT]);
    network.setConditions((from, to) =>
      from === 1 && to === 0 ? { ...OPEN, lossShare: 0.5 } : OPEN,
    );
    const [through, back] = await counts();
    assert.equal(through, SENT);
    assert.ok(
      back! > SENT * 0.3 && back! < SENT * 0.7,
      `${back} of ${SENT} packets arrived, expected about half`,
    );
    assert.ok(network.dropped() > SENT, "dropped packets are counted");
    network.setConditions(() => OPEN);
    assert.deepEqual(await counts(), [SENT, SENT]);
  } finally {
    network.close();
  }
});

test(
  "chaos: no violations in a minute of kills, pauses, partitions and full disks",
  { skip },
  async (t) => {
    t.diagnostic(`seed ${FIRST_SEED}`);
    const options = { seed: FIRST_SEED, faultsMs: FAULTS_MS, keepsLogs: false, isInjected: false };
    const report = await chaosRun(options);
    for (const line of report.lines) t.diagnostic(line);
    assert.deepEqual(report.problems.slice(0, 20), []);
  },
);
