import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../model/ring/balanced-placement.ts";
import { holdersOf, TRANSFERRING } from "../model/ring/layout-change.ts";
import { Layout } from "../model/ring/layout.ts";
import { nodeId } from "../model/ring/node-id.ts";
import { planLayout } from "../model/ring/placement.ts";
import { type ClusterSummary, type MemberActivity, summarizeCluster } from "./cluster-summary.ts";

const NOW = "2030-01-01T00:00:00.000Z";
const NONE = { count: 0, totalMs: 0 };
const IDLE = {
  state: "running",
  quorum: 2,
  bytes: 0,
  hints: 0,
  blockedHints: 0,
  regionLag: [],
  certificateExpiresAt: null,
  refillingPartitions: [],
  isRecoveringLogs: false,
  memory: { rowBytes: 0, rowBytesMax: 1 },
  load: { disk: { isDegraded: false }, shares: [] },
  requests: { reads: 0, writes: 0, failed: 0, readLatency: NONE, writeLatency: NONE },
  log: null,
  peers: [],
} as const;

/** Each of the 16 partitions has three replicas. Null stands for a node that is down. */
function summarize(...states: readonly (Partial<MemberActivity> | null)[]): ClusterSummary {
  const nodes = states.map((_, i) => ({ id: nodeId(`n${i}`), address: "", weight: 1, zone: "" }));
  const head = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 16, nodes };
  const layout = planLayout(balancedPlacement, head);
  assert.ok(layout instanceof Layout);
  const members = states.flatMap((state, i) => (state ? { ...IDLE, id: `n${i}`, ...state } : []));
  return summarizeCluster(layout, members, NOW);
}

test("cluster summary: a partition needs a quorum of replicas that are up and refilled", () => {
  const cases = [
    summarize({}, {}, {}, null),
    summarize({}, {}, { state: "waiting" }, null),
    summarize({}, {}, { refillingPartitions: Array.from({ length: 16 }, (_, i) => i) }, null),
  ];
  assert.deepEqual(
    cases.map((each) => [each.availability, each.partitionsWithoutQuorum]),
    [
      [0.75, 0],
      [0.5, 8],
      [0.75, 8],
    ],
  );
});

test("cluster summary: a refilling node is usable for the partitions that it has", () => {
  const { partitionsWithoutQuorum, verdict } = summarize({}, { refillingPartitions: [3] }, null);
  assert.equal(partitionsWithoutQuorum, 1);
  assert.equal(verdict.level, "unavailable");
  assert.match(verdict.headline, /1 of 16 partitions/);
  assert.deepEqual(verdict.reasons, [
    "n2 is down or cut off.",
    "n1 is refilling from the other replicas.",
  ]);
});

test("cluster summary: cut links degrade the cluster, although every node responds", () => {
  const cutFrom = (...ids: string[]): Partial<MemberActivity> => ({
    peers: ids.map((id) => ({ id, state: "down", lastSeenMs: 1 })),
  });
  const cases = [
    summarize({}, {}, {}),
    summarize({}, {}, cutFrom("n0")),
    summarize({}, {}, cutFrom("n0", "n1")),
    summarize({}, cutFrom("n0"), cutFrom("n0", "n1")),
  ];
  assert.deepEqual(
    cases.map(({ verdict, partitionsWithoutQuorum }) => [
      verdict.level,
      partitionsWithoutQuorum,
      ...verdict.reasons,
    ]),
    [
      ["healthy", 0],
      ["degraded", 0, "The link between n0 and n2 is down."],
      ["degraded", 0, "n2 is running, but cut off from all other nodes."],
      ["unavailable", 16, "n0, n1 and n2 are running, but cut off from all other nodes."],
    ],
  );
});

test("cluster summary: full nodes do not count toward the write quorum", () => {
  const full = { memory: { rowBytes: 1, rowBytesMax: 1 } };
  assert.equal(summarize({}, {}, full).verdict.level, "degraded");
  assert.equal(summarize({}, full, full).partitionsWithoutQuorum, 16);
});

test("cluster summary: a moving partition also needs a quorum of its co-owners", () => {
  const ids = ["n0", "n1", "n2", "n3", "n4"].map(nodeId);
  const holders = holdersOf(ids.slice(0, 3), ids.slice(2), TRANSFERRING);
  const nodes = ids.map((id) => ({ id }));
  const layout = {
    nodes,
    regions: [],
    regionOf: () => "",
    partitionCount: 1,
    holders: () => holders,
  };
  const withoutQuorum = (up: number): number => {
    const members = ids.slice(0, up).map((id) => ({ ...IDLE, id }));
    return summarizeCluster(layout as unknown as Layout, members, NOW).partitionsWithoutQuorum;
  };
  assert.deepEqual([withoutQuorum(3), withoutQuorum(4)], [1, 0]);
});

test("cluster summary: stalls, expired certificates and blocked or many hints are reasons", () => {
  const reasonsOf = (state: Partial<MemberActivity>): string =>
    summarize(state, {}, {}).verdict.reasons.join(" ");
  assert.match(reasonsOf({ load: { ...IDLE.load, shares: [{ writeStall: 0.1 }] } }), /slowing/);
  assert.match(reasonsOf({ certificateExpiresAt: "2029-12-31T00:00:00.000Z" }), /expired/);
  assert.match(reasonsOf({ hints: 1, blockedHints: 1 }), /deliver 1 hint/);
  assert.match(reasonsOf({ hints: 101 }), /deliver 101 hints/);
  assert.equal(reasonsOf({ hints: 100, certificateExpiresAt: "2030-01-02T00:00:00.000Z" }), "");
});

test("cluster summary: a silent node that has connections is not reported as down", () => {
  const { verdict } = summarize(
    { peers: [{ id: "n2", state: "connected", lastSeenMs: 1 }] },
    {},
    null,
  );
  assert.deepEqual(verdict.reasons, ["n2 is connected, but not responding."]);
});

test("cluster summary: means and the hit rate are weighted by each node's count", () => {
  const reads = (count: number, totalMs: number): MemberActivity["requests"] => {
    return { ...IDLE.requests, reads: count + 1, failed: 1, readLatency: { count, totalMs } };
  };
  const summary = summarize(
    { requests: reads(9, 9), log: { memoryReads: 3, diskReads: 0 }, bytes: 5 },
    { requests: reads(1, 11), log: { memoryReads: 0, diskReads: 1 }, bytes: 6 },
    {},
  );
  const { requests, failedRequests, meanReadMs, meanWriteMs, storedBytes, cacheHitRate } = summary;
  assert.deepEqual(
    [requests, failedRequests, meanReadMs, meanWriteMs, storedBytes, cacheHitRate],
    [12, 2, 2, null, 11, 0.75],
  );
  assert.equal(summarize({}, {}, {}).cacheHitRate, null);
});

test("cluster summary: a node that is down was last seen when any peer last saw it", () => {
  const seeing = (lastSeenMs: number | null): Partial<MemberActivity> => ({
    peers: [{ id: "n3", state: "down", lastSeenMs }],
  });
  const { members } = summarize(seeing(900), seeing(400), seeing(null), null, null);
  assert.deepEqual(
    members.map(({ lastSeenMs }) => lastSeenMs),
    [0, 0, 0, 400, null],
  );
});

test("cluster summary: each region has its own quorum", () => {
  const nodes = ["e0", "e1", "e2", "u0", "u1", "u2"].map((name) => {
    const region = name < "u" ? "eu" : "us";
    return { id: nodeId(name), address: "", weight: 1, zone: "", region };
  });
  const head = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 16, nodes };
  const layout = planLayout(balancedPlacement, head) as Layout;
  const judge = (up: string, quorum: number, isCut = false): string => {
    const members = up.split(" ").map((id) => {
      const far = nodes.filter((peer) => isCut && peer.id[0] !== id[0]);
      const peers = far.map((peer) => ({ id: peer.id, state: "down", lastSeenMs: 1 }) as const);
      return { ...IDLE, id, quorum, peers };
    });
    const { verdict, regions } = summarizeCluster(layout, members, NOW);
    const lacking = regions.map((region) => region.partitionsWithoutQuorum);
    return `${verdict.level} ${lacking.join()} ${verdict.reasons.join(" ")}`;
  };
  const lagging = [5, 70].map((lagMs, index) => {
    return { ...IDLE, id: `e${index}`, regionLag: [{ region: "us", lagMs }] };
  });
  const lags = summarizeCluster(layout, lagging, NOW).regions.map(({ lagMs }) => lagMs);
  assert.deepEqual(lags, [null, 70]);
  assert.match(judge("e0 e1 u0 u1", 4), /^degraded 0,0 e2 and u2 are down/);
  assert.match(judge("e0 e1 e2 u0", 4), /^unavailable 0,16 Region us has no local quorum for 16/);
  assert.match(judge("e0 e1 e2", 2), /^degraded 0,16 Region us is down or cut off/);
  assert.match(judge("e0 e1 e2", 4), /^unavailable 0,16 Region eu still serves local requests/);
  assert.equal(
    judge("e0 e1 e2 u0 u1 u2", 2, true),
    "degraded 0,0 The link between the regions eu and us is down.",
  );
});
