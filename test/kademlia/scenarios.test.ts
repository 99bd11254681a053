/** Scripted Kademlia overlay scenarios in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "#src/core/base/bytes.ts";
import { overlayIdOfKey } from "#src/core/kademlia/overlay-id.ts";
import type { OverlayOutcome } from "#src/core/kademlia/overlay-outcomes.ts";
import type { Overlay } from "#src/core/kademlia/overlay.ts";
import {
  overlayIdOfPartition,
  type OwnerAnnouncement,
} from "#src/core/kademlia/owner-announcement.ts";
import type { CausalContext } from "#src/core/model/causality/context.ts";
import { keyOf } from "#src/core/model/ring/key.ts";
import { readKademlia, writeKademlia } from "#src/core/wire/kademlia-codec.ts";
import {
  OverlayCluster,
  type OverlayProcess,
} from "#src/sim/subsystems/kademlia/overlay-cluster.ts";
import { measureEclipseAttack, measureOverlay } from "../support/overlay-experiments.ts";

const KEY_ID = overlayIdOfKey(keyOf("carts", "alice"));
const VALUE = Uint8Array.of(1, 2, 3);

function execute(
  cluster: OverlayCluster,
  process: OverlayProcess,
  input: (overlay: Overlay, now: number, request: number) => void,
): OverlayOutcome {
  const outcomes: OverlayOutcome[] = [];
  cluster.request(process, input, (outcome) => outcomes.push(outcome));
  cluster.runFor(20_000);
  assert.equal(outcomes.length, 1);
  return outcomes[0]!;
}

function put(cluster: OverlayCluster, process: OverlayProcess, needed: number): OverlayOutcome {
  const params = { keyId: KEY_ID, needed, wallMs: 1, value: VALUE, context: undefined };
  return execute(cluster, process, (overlay, now, request) => overlay.store(now, request, params));
}

function get(cluster: OverlayCluster, process: OverlayProcess, needed: number): OverlayOutcome {
  const params = { keyId: KEY_ID, needed, wallMs: 1 };
  return execute(cluster, process, (overlay, now, request) => overlay.find(now, request, params));
}

test("overlay: lookups succeed with a mean node lifetime of ten minutes (1,000 nodes)", (t) => {
  const metrics = measureOverlay({
    seed: 1,
    count: 1_000,
    seconds: 30,
    lookupsPerSecond: 20,
    lossRate: 0.01,
    sessionMs: 600_000,
  });
  t.diagnostic(JSON.stringify(metrics));
  assert.ok(metrics.foundReplicas > 0.98, `${metrics.foundReplicas} of lookups found all replicas`);
  assert.ok(metrics.hopsMean < 3 && metrics.contactsMean < 160);
});

test("overlay: lookups succeed after all nodes join through seeds at once (300 nodes)", () => {
  const metrics = measureOverlay({
    seed: 1,
    count: 300,
    seconds: 20,
    lookupsPerSecond: 20,
    lossRate: 0,
    sessionMs: Number.POSITIVE_INFINITY,
    isCold: true,
  });
  assert.ok(
    metrics.foundReplicas > 0.995,
    `${metrics.foundReplicas} of lookups found all replicas`,
  );
});

test("overlay: a client without a layout finds the owners of a partition (300 nodes)", () => {
  const cluster = new OverlayCluster({ seed: 2, count: 300, clients: 1 });
  cluster.startWarm();
  const owner = cluster.processes[7]!;
  const client = cluster.processes.at(-1)!;
  const keyId = overlayIdOfPartition("prod", 42);
  const announcementOf = (epoch: number, indexes: readonly number[]): OwnerAnnouncement => ({
    epoch,
    partitions: 256,
    owners: indexes
      .map((index) => cluster.processes[index]!.contact)
      .map(({ node, address }) => ({ node, address })),
  });
  const announce = (announcement: OwnerAnnouncement): OverlayOutcome =>
    execute(cluster, owner, (overlay, now, request) =>
      overlay.announce(now, request, { keyId, announcement, wallMs: now }),
    );
  const ownersOf = (): OverlayOutcome =>
    execute(cluster, client, (overlay, now, request) => overlay.ownersOf(now, request, keyId, now));
  assert.equal(ownersOf().kind, "not-found");
  const later = announcementOf(6, [7, 8, 10]);
  assert.equal(announce(announcementOf(5, [7, 8, 9])).kind, "stored");
  assert.equal(announce(later).kind, "stored");
  assert.equal(
    announce(announcementOf(5, [7, 8, 9])).kind,
    "superseded",
    "an older announcement is superseded",
  );
  assert.deepEqual(ownersOf(), { kind: "owners", announcement: later });
  assert.ok(client.overlay.table.size < 150, "the client knows only some of the nodes");
});

test("overlay: W and R are not lowered when there are too few nodes (2 nodes)", () => {
  const cluster = new OverlayCluster({ seed: 3, count: 2 });
  cluster.startWarm();
  const [one, other] = cluster.processes as [OverlayProcess, OverlayProcess];
  const rejected = { kind: "failed", code: "QUORUM_NOT_MET", needed: 3, got: 2 };
  assert.deepEqual(put(cluster, one, 3), rejected);
  assert.deepEqual(get(cluster, one, 3), rejected);
  assert.equal(get(cluster, one, 2).kind, "not-found", "nothing was written");
  assert.equal(put(cluster, one, 2).kind, "stored");
  assert.equal(get(cluster, other, 2).kind, "found");
});

test("overlay: concurrent writes become siblings, and a delete that saw both removes them (40 nodes)", () => {
  const cluster = new OverlayCluster({ seed: 4, count: 40 });
  cluster.startWarm();
  const params = { keyId: KEY_ID, needed: 2, wallMs: 1, context: undefined };
  for (const index of [1, 2]) {
    cluster.request(
      cluster.processes[index]!,
      (overlay, now, request) =>
        overlay.store(now, request, { ...params, value: Uint8Array.of(index) }),
      ({ kind }) => assert.equal(kind, "stored"),
    );
  }
  cluster.runFor(5_000);
  const found = get(cluster, cluster.processes[3]!, 2);
  assert.ok(found.kind === "found" && found.siblings.length === 2);
  const { context } = found;
  const deletion = { ...params, value: undefined, context };
  const deleted = execute(cluster, cluster.processes[4]!, (overlay, now, request) =>
    overlay.store(now, request, deletion),
  );
  assert.equal(deleted.kind, "stored");
  assert.equal(get(cluster, cluster.processes[5]!, 2).kind, "not-found");
});

test("overlay: the context of a write covers only values that the writer saw (40 nodes)", () => {
  const cluster = new OverlayCluster({ seed: 6, count: 40 });
  cluster.startWarm();
  const write = (value: number, context: CausalContext): OverlayOutcome =>
    execute(cluster, cluster.processes[value]!, (overlay, now, request) => {
      const params = { keyId: KEY_ID, needed: 2, wallMs: value, context };
      overlay.store(now, request, { ...params, value: Uint8Array.of(value) });
    });
  write(1, []);
  const second = write(2, []);
  assert.ok(second.kind === "stored");
  write(3, second.context);
  const found = get(cluster, cluster.processes[4]!, 2);
  assert.ok(found.kind === "found");
  assert.deepEqual(
    found.siblings.map(({ value }) => value[0]),
    [3, 1],
  );
});

test("overlay: a leaving node hands off its records (60 nodes)", () => {
  const cluster = new OverlayCluster({ seed: 5, count: 60 });
  cluster.startWarm();
  assert.equal(put(cluster, cluster.processes[0]!, 3).kind, "stored");
  // All replicas leave, much faster than the republish interval.
  for (let round = 0; round < 10; round++) {
    cluster.leave(cluster.closest(KEY_ID, 1)[0]!);
    cluster.runFor(1_000);
  }
  const reader = cluster.processes.find(({ isUp }) => isUp)!;
  assert.equal(get(cluster, reader, 3).kind, "found");
});

test("overlay: a write survives a crash of all nodes at its acknowledgment (20 nodes)", () => {
  const cluster = new OverlayCluster({ seed: 8, count: 20, diskMsMean: 50 });
  cluster.startWarm();
  const params = { keyId: KEY_ID, needed: 2, wallMs: 1, value: VALUE, context: undefined };
  cluster.request(
    cluster.closest(KEY_ID, 1)[0]!,
    (overlay, now, request) => overlay.store(now, request, params),
    ({ kind }) => {
      assert.equal(kind, "stored");
      for (const process of cluster.processes) cluster.crash(process);
    },
  );
  cluster.runFor(5_000);
  assert.ok(cluster.processes.every(({ isUp }) => !isUp));
  for (const process of cluster.processes) cluster.restart(process);
  cluster.runFor(60_000);
  assert.equal(get(cluster, cluster.processes[1]!, 2).kind, "found");
});

test("overlay: a restarted node does not bring back a deleted value (3 nodes)", () => {
  const cluster = new OverlayCluster({ seed: 9, count: 3, diskMsMean: 5 });
  cluster.startWarm();
  const [stale, other] = cluster.processes as [OverlayProcess, OverlayProcess];
  assert.equal(put(cluster, other, 3).kind, "stored");
  cluster.crash(stale);
  const params = { keyId: KEY_ID, needed: 2, wallMs: 2, value: undefined, context: undefined };
  const deleted = execute(cluster, other, (overlay, now, id) => overlay.store(now, id, params));
  assert.equal(deleted.kind, "stored");
  cluster.restart(stale);
  cluster.runFor(5_000);
  assert.equal(get(cluster, stale, 2).kind, "not-found");
});

test("overlay: a write that full disks reject has no effect (3 nodes)", () => {
  const cluster = new OverlayCluster({ seed: 10, count: 3, diskMsMean: 5 });
  cluster.startWarm();
  const first = cluster.processes[0]!;
  for (const process of cluster.processes) process.isDiskFull = true;
  const rejected = { kind: "failed", code: "QUORUM_NOT_MET", needed: 2, got: 0 };
  assert.deepEqual(put(cluster, first, 2), rejected);
  assert.equal(get(cluster, first, 3).kind, "not-found");
  first.isDiskFull = false;
  assert.deepEqual(put(cluster, first, 2), { ...rejected, code: "OUTCOME_UNKNOWN", got: 1 });
});

test("overlay: a new node receives nearby records without a read (60 nodes)", () => {
  const cluster = new OverlayCluster({ seed: 6, count: 60 });
  cluster.startWarm();
  assert.equal(put(cluster, cluster.processes[0]!, 3).kind, "stored");
  let closest = cluster.closest(KEY_ID, 3);
  for (let attempts = 0; attempts < 200; attempts++) {
    const process = cluster.processes[attempts % 60]!;
    if (closest.includes(process)) continue;
    cluster.crash(process);
    cluster.join(process);
    cluster.runFor(5_000);
    closest = cluster.closest(KEY_ID, 3);
    if (closest.includes(process)) break;
  }
  for (const { overlay, contact } of closest) {
    assert.ok(
      overlay.records.get(cluster.now, KEY_ID) !== undefined,
      `${contact.node} has the record`,
    );
  }
});

test("overlay: disjoint paths resist an eclipse attack (400 nodes, 40% malicious)", (t) => {
  const [one, four] = [1, 4].map((paths) => measureEclipseAttack(1, 400, 0.4, paths)) as [
    number,
    number,
  ];
  t.diagnostic(`found the closest node: ${one} with one path, ${four} with four`);
  assert.ok(four > one);
  assert.ok(four > 0.9);
});

test("overlay: works with every message encoded and decoded (50 nodes)", () => {
  const cluster = new OverlayCluster({
    seed: 7,
    count: 50,
    intercept: (_from, message) => {
      const writer = new ByteWriter();
      writeKademlia(writer, message);
      const frame = writer.finish();
      // A transport reuses its buffers, so the receiver must copy any bytes that it retains.
      cluster.after(1_000, () => frame.fill(0));
      return readKademlia(new ByteReader(frame))!;
    },
  });
  cluster.startWarm();
  assert.equal(put(cluster, cluster.processes[0]!, 3).kind, "stored");
  const found = get(cluster, cluster.processes[1]!, 3);
  assert.ok(found.kind === "found");
  assert.deepEqual(
    found.siblings.map(({ value }) => value),
    [VALUE],
  );
});
