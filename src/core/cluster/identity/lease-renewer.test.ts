import assert from "node:assert/strict";
import { test } from "node:test";
import { LEASE_BLOCK } from "../../model/causality/epoch-lease.ts";
import type { AppendResult, DiskError } from "../../storage/disk.ts";
import type { BootInput } from "./boot.ts";
import { decideBoot } from "./boot.ts";
import { IdentityFile } from "./identity-file.ts";
import type { NodeIdentity } from "./identity.ts";
import { LeaseRenewer } from "./lease-renewer.ts";
import { ScriptedDisk } from "./scripted-disk.fixture.ts";

const ROWS = { store: new Uint8Array(8), writes: 5 };

const BOOT: BootInput = {
  clusterId: "c1",
  nodeId: "n1",
  freshActor: { high: 1, low: 2 },
  wallMs: 1_000,
  dirFingerprint: undefined,
  engineLost: false,
  rows: ROWS,
  layout: "",
  restored: false,
  knownGeneration: undefined,
};

class Run {
  readonly disk: ScriptedDisk;
  readonly lease;
  readonly renewer: LeaseRenewer;
  readonly reason: string;
  readonly faults: ("full" | DiskError)[] = [];

  constructor(disk: ScriptedDisk) {
    this.disk = disk;
    const file = new IdentityFile(disk);
    const decided = decideBoot(file.stored, { ...BOOT, rows: { ...ROWS, writes: 9 } });
    assert.ok("identity" in decided);
    const { identity, lease, reason } = decided;
    file.write(identity, (result) => assert.equal(result, "done"));
    disk.run();
    this.lease = lease;
    this.reason = reason;
    const onFault = (fault: "full" | DiskError): number => this.faults.push(fault);
    this.renewer = new LeaseRenewer({ identity, lease, file, onFault });
  }

  take(count: number): number[] {
    return Array.from({ length: count }, () => this.lease.take()!);
  }

  stopClean(): AppendResult | undefined {
    let results: AppendResult | undefined;
    this.renewer.stopClean({ ...ROWS, writes: 9 }, (result) => (results = result));
    this.disk.run();
    return results;
  }
}

function onDisk(disk: ScriptedDisk): NodeIdentity {
  const { stored } = new IdentityFile(disk);
  assert.ok(stored.kind === "found");
  return stored.identity;
}

test("markVerified is durable when it calls back, and survives a clean stop", () => {
  const disk = new ScriptedDisk();
  const run = new Run(disk);
  assert.equal(onDisk(disk).isVerified, false);
  let results: AppendResult | undefined;
  run.renewer.markVerified((result) => (results = result));
  while (results === undefined) {
    assert.equal(disk.calls.length > 0, true);
    disk.step();
  }
  assert.equal(results, "done");
  assert.equal(onDisk(disk).isVerified, true);
  assert.equal(run.stopClean(), "done");
  assert.equal(onDisk(disk).isVerified, true);
});

test("a block is durable before its epochs are issued", () => {
  const { disk, lease, renewer, ...run } = new Run(new ScriptedDisk());
  assert.equal(run.reason, "first");
  const calls = disk.calls.length;
  renewer.extendIfLow();
  assert.equal(disk.calls.length, calls, "the lease is not low yet");
  for (let i = 0; i < LEASE_BLOCK * 0.8; i++) lease.take();
  renewer.extendIfLow();
  renewer.extendIfLow();
  for (let step = 0; step < 6; step++) {
    assert.equal(lease.end, 1 + LEASE_BLOCK);
    disk.step();
  }
  assert.equal(lease.end, 1 + 2 * LEASE_BLOCK);
  assert.equal(disk.calls.length, calls + 6);
  assert.equal(onDisk(disk.crash()).leaseEnd, lease.end);
});

test("no epoch is issued twice across many clean and unclean stops", () => {
  const taken = new Set<number>();
  let disk = new ScriptedDisk();
  const reasons: string[] = [];
  for (let round = 0; round < 12; round++) {
    const run = new Run(disk);
    reasons.push(run.reason);
    for (let i = 0; i < LEASE_BLOCK * 1.9; i++) {
      run.renewer.extendIfLow();
      if (i % 3 === 0) disk.step();
      const epoch = run.lease.take();
      if (epoch === undefined) break;
      assert.ok(!taken.has(epoch), `${epoch} in round ${round}`);
      assert.ok(epoch > run.lease.bootFloor);
      taken.add(epoch);
    }
    if (round % 3 === 0) assert.equal(run.stopClean(), "done");
    for (let i = 0; i < round; i++) disk.step();
    disk = disk.crash();
  }
  const cycle = ["clean", "unclean", "unclean"];
  assert.deepEqual(reasons, ["first", ...cycle, ...cycle, ...cycle, "clean", "unclean"]);
});

test("a full disk lets the lease run out, and the next attempt extends it", () => {
  const run = new Run(new ScriptedDisk());
  run.take(LEASE_BLOCK - 1);
  run.disk.faults.set("append", "full");
  run.renewer.extendIfLow();
  run.disk.run();
  assert.deepEqual(run.faults, ["full"]);
  run.take(1);
  assert.equal(run.lease.take(), undefined);
  run.renewer.extendIfLow();
  run.disk.run();
  assert.equal(run.lease.take(), 1 + LEASE_BLOCK);
  assert.equal(run.lease.end, 1 + 2 * LEASE_BLOCK);
});

test("a disk error is reported once and leaves the lease unchanged", () => {
  const run = new Run(new ScriptedDisk());
  run.take(LEASE_BLOCK);
  run.disk.faults.set("sync", { problem: "broken" });
  run.renewer.extendIfLow();
  run.disk.run();
  const calls = run.disk.calls.length;
  run.renewer.extendIfLow();
  assert.equal(run.disk.calls.length, calls);
  assert.deepEqual(run.faults, [{ problem: "broken" }]);
  assert.equal(run.lease.take(), undefined);
  assert.throws(() => run.renewer.stopClean(ROWS, () => {}), /not after a disk error/);
});

test("a stop during an extension is clean and does not lease the new block", () => {
  const run = new Run(new ScriptedDisk());
  run.take(LEASE_BLOCK);
  run.renewer.extendIfLow();
  assert.equal(run.stopClean(), "done");
  assert.equal(run.lease.take(), undefined);
  const stored = onDisk(run.disk.crash());
  assert.equal(stored.isClean, true);
  assert.equal(stored.rows?.writes, 9);
  assert.equal(stored.leaseEnd, 1 + 2 * LEASE_BLOCK);
  run.renewer.extendIfLow();
  assert.equal(run.disk.step(), false, "no write follows the clean stop");
});
