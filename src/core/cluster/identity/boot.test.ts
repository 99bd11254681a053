import assert from "node:assert/strict";
import { test } from "node:test";
import { EPOCH_MAX } from "../../model/causality/actor.ts";
import { LEASE_BLOCK } from "../../model/causality/epoch-lease.ts";
import type { BootInput, BootDecision } from "./boot.ts";
import { decideBoot } from "./boot.ts";
import type { StoredIdentity } from "./identity-file.ts";
import type { NodeIdentity } from "./identity.ts";

const OLD = { high: 1, low: 2 };
const FRESH = { high: -3, low: 4 };
const WALL_MS = 1_700_000_000_000;

const STORE = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);
const OTHER_STORE = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 9);

const STORED: NodeIdentity = {
  clusterId: "c1",
  nodeId: "n1",
  actor: OLD,
  generation: 500,
  leaseEnd: 20_001,
  bootFloor: 10_001,
  isClean: true,
  isVerified: true,
  hasLaterGcEpoch: false,
  dirFingerprint: "7/1",
  rows: { store: STORE, writes: 250 },
  layout: "a",
};

const BOOT: BootInput = {
  clusterId: "c1",
  nodeId: "n1",
  freshActor: FRESH,
  wallMs: WALL_MS,
  dirFingerprint: "7/1",
  engineLost: false,
  rows: { store: STORE, writes: 250 },
  layout: "a",
  restored: false,
  knownGeneration: undefined,
};

interface Row {
  readonly name: string;
  readonly stored?: Partial<NodeIdentity> | "nothing" | "damaged";
  readonly boot?: Partial<BootInput>;
  /** Reason, actor, generation, first epoch, boot floor, directory fingerprint. */
  readonly expected: readonly [
    BootDecision["reason"],
    "old" | "new",
    number,
    number,
    number,
    string,
  ];
}

const TABLE: readonly Row[] = [
  { name: "nothing", stored: "nothing", expected: ["first", "new", WALL_MS, 1, 0, "7/1"] },
  {
    name: "no identity and no directory fingerprint",
    stored: "nothing",
    boot: { dirFingerprint: undefined },
    expected: ["first", "new", WALL_MS, 1, 0, ""],
  },
  {
    name: "no identity, and a peer knows a generation above the wall clock",
    stored: "nothing",
    boot: { knownGeneration: WALL_MS + 5 },
    expected: ["first", "new", WALL_MS + 6, 1, 0, "7/1"],
  },
  { name: "clean", expected: ["clean", "old", 501, 20_001, 10_001, "7/1"] },
  {
    name: "a peer knows an older generation",
    boot: { knownGeneration: 499 },
    expected: ["clean", "old", 501, 20_001, 10_001, "7/1"],
  },
  {
    name: "unclean stop",
    stored: { isClean: false },
    expected: ["unclean", "old", 501, 20_002, 20_001, "7/1"],
  },
  {
    name: "clean stop, but the engine lost data",
    boot: { engineLost: true },
    expected: ["unclean", "old", 501, 20_002, 20_001, "7/1"],
  },
  {
    name: "different directory",
    boot: { dirFingerprint: "8/1" },
    expected: ["copied", "new", WALL_MS, 1, 0, "8/1"],
  },
  {
    name: "different directory, unclean stop, and a peer knows a later generation",
    stored: { isClean: false },
    boot: { dirFingerprint: "8/1", knownGeneration: 900 },
    expected: ["copied", "new", WALL_MS, 1, 0, "8/1"],
  },
  {
    name: "a missing fingerprint is no mismatch, and the stored one is kept",
    boot: { dirFingerprint: undefined },
    expected: ["clean", "old", 501, 20_001, 10_001, "7/1"],
  },
  {
    name: "no fingerprint was stored",
    stored: { dirFingerprint: "" },
    expected: ["clean", "old", 501, 20_001, 10_001, "7/1"],
  },
  {
    name: "a backup",
    boot: { restored: true },
    expected: ["restored", "new", WALL_MS, 1, 0, "7/1"],
  },
  {
    name: "rows ahead of the identity",
    stored: { isClean: false },
    boot: { rows: { store: STORE, writes: 260 } },
    expected: ["unclean", "old", 501, 20_002, 20_001, "7/1"],
  },
  {
    name: "rows behind the identity",
    boot: { rows: { store: STORE, writes: 249 } },
    expected: ["restored", "new", WALL_MS, 1, 0, "7/1"],
  },
  {
    name: "rows from a different store",
    boot: { rows: { store: OTHER_STORE, writes: 900 } },
    expected: ["restored", "new", WALL_MS, 1, 0, "7/1"],
  },
  {
    name: "a store that is still empty and has a new ID",
    stored: { rows: { store: STORE, writes: 0 } },
    boot: { rows: { store: OTHER_STORE, writes: 0 } },
    expected: ["clean", "old", 501, 20_001, 10_001, "7/1"],
  },
  {
    name: "an identity without a store mark",
    stored: { rows: undefined },
    expected: ["clean", "old", 501, 20_001, 10_001, "7/1"],
  },
  {
    name: "a peer knows the same generation",
    boot: { knownGeneration: 500 },
    expected: ["superseded", "new", WALL_MS, 1, 0, "7/1"],
  },
  {
    name: "a peer knows a later generation",
    boot: { knownGeneration: 777 },
    expected: ["superseded", "new", WALL_MS, 1, 0, "7/1"],
  },
  { name: "damaged", stored: "damaged", expected: ["damaged", "new", WALL_MS, 1, 0, "7/1"] },
  {
    name: "epochs exhausted",
    stored: { leaseEnd: EPOCH_MAX - LEASE_BLOCK },
    expected: ["exhausted", "new", WALL_MS, 1, 0, "7/1"],
  },
];

for (const { name, stored, boot, expected } of TABLE) {
  test(`boot: ${name}`, () => {
    const decided = decideBoot(storedAs(stored), { ...BOOT, ...boot });
    assert.ok("identity" in decided);
    const { reason, identity, lease } = decided;
    const actor = identity.actor === FRESH ? "new" : "old";
    const first = lease.take();
    const { generation, bootFloor, dirFingerprint } = identity;
    assert.deepEqual([reason, actor, generation, first, bootFloor, dirFingerprint], expected);
    assert.deepEqual(identity.actor, actor === "new" ? FRESH : OLD);
    assert.equal(lease.bootFloor, bootFloor);
    assert.ok(bootFloor < first!);
    assert.equal(identity.leaseEnd, lease.end);
    assert.equal(identity.leaseEnd, first! + LEASE_BLOCK);
    assert.equal(identity.isClean, false);
    assert.deepEqual(identity.rows, { ...BOOT, ...boot }.rows);
  });
}

const EMPTY = { store: OTHER_STORE, writes: 0 };
const VERIFIED: readonly Pick<Row, "name" | "stored" | "boot">[] = [
  { name: "clean" },
  { name: "unclean stop", stored: { isClean: false } },
  { name: "epochs exhausted", stored: { leaseEnd: EPOCH_MAX - LEASE_BLOCK } },
  { name: "empty directory", stored: "nothing", boot: { rows: EMPTY } },
  { name: "an empty backup", boot: { rows: EMPTY, restored: true } },
  { name: "damaged identity and no rows", stored: "damaged", boot: { rows: EMPTY } },
  {
    name: "previously unverified, now empty",
    stored: { isVerified: false },
    boot: { rows: EMPTY },
  },
];
const UNVERIFIED: readonly Pick<Row, "name" | "stored" | "boot">[] = [
  { name: "a backup", boot: { restored: true } },
  { name: "different directory", boot: { dirFingerprint: "8/1" } },
  { name: "rows behind the identity", boot: { rows: { store: STORE, writes: 249 } } },
  { name: "a peer knows a later generation", boot: { knownGeneration: 777 } },
  { name: "damaged", stored: "damaged" },
  { name: "rows but no identity", stored: "nothing" },
  { name: "previously unverified", stored: { isVerified: false } },
  { name: "previously unverified, unclean stop", stored: { isVerified: false, isClean: false } },
  {
    name: "previously unverified, epochs exhausted",
    stored: { isVerified: false, leaseEnd: EPOCH_MAX - LEASE_BLOCK },
  },
];

for (const [isVerified, cases] of [[true, VERIFIED] as const, [false, UNVERIFIED] as const]) {
  for (const { name, stored, boot } of cases) {
    test(`boot: ${name}: the rows are ${isVerified ? "verified" : "unverified"}`, () => {
      const decided = decideBoot(storedAs(stored), { ...BOOT, ...boot });
      assert.ok("identity" in decided);
      assert.equal(decided.identity.isVerified, isVerified);
    });
  }
}

test("boot: hasLaterGcEpoch is kept until the rows are verified", () => {
  for (const boot of [{}, { restored: true }]) {
    for (const isVerified of [false, true]) {
      const stored = storedAs({ isVerified, hasLaterGcEpoch: true });
      const decided = decideBoot(stored, { ...BOOT, ...boot });
      assert.ok("identity" in decided);
      assert.equal(decided.identity.hasLaterGcEpoch, !isVerified);
    }
  }
});

test("boot: the floor never decreases and no epoch is issued twice", () => {
  let stored: StoredIdentity = { kind: "nothing" };
  const taken = new Set<number>();
  let floor = 0;
  for (const isClean of [false, true, true, false, false, true, true]) {
    const decided = decideBoot(stored, BOOT);
    assert.ok("identity" in decided);
    assert.ok(decided.lease.bootFloor >= floor);
    floor = decided.lease.bootFloor;
    for (let epoch = decided.lease.take(); epoch !== undefined; epoch = decided.lease.take()) {
      assert.ok(!taken.has(epoch) && epoch > floor);
      taken.add(epoch);
    }
    stored = { kind: "found", identity: { ...decided.identity, isClean } };
  }
});

test("boot: rejects data of another cluster, another node or a later release, and names it", () => {
  const rejections: readonly (readonly [StoredIdentity, Partial<BootInput>, RegExp])[] = [
    [found(), { clusterId: "c2" }, /cluster "c1", .* cluster "c2": give .* directory/],
    [found(), { nodeId: "n2", restored: true }, /node "n1", .* node "n2": give .* directory/],
    [{ kind: "newer", version: 2 }, { restored: true }, /version 2.* start that release/],
  ];
  for (const [stored, boot, expected] of rejections) {
    const decided = decideBoot(stored, { ...BOOT, ...boot });
    assert.ok("problem" in decided);
    assert.match(decided.problem, expected);
  }
});

test("boot: a fresh actor equal to the stored one fails an assertion", () => {
  assert.throws(
    () => decideBoot(found(), { ...BOOT, freshActor: OLD, restored: true }),
    /fresh actor/,
  );
});

function found(fields: Partial<NodeIdentity> = {}): StoredIdentity {
  return { kind: "found", identity: { ...STORED, ...fields } };
}

function storedAs(stored: Row["stored"]): StoredIdentity {
  if (stored === "nothing" || stored === "damaged") return { kind: stored };
  return found(stored);
}
