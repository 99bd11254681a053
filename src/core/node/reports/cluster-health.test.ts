import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../model/ring/placement/balanced-placement.ts";
import { holdersOf, MOVED, TRANSFERRING } from "../../model/ring/changes/layout-change.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/node-id.ts";
import { planLayout } from "../../model/ring/placement/placement.ts";
import { assessCluster, type ClusterHealth } from "./cluster-health.ts";
import { type DefaultLevel, HEALTHY, type NodeCondition } from "../condition.ts";
import { lacksQuorum } from "../quorums.ts";

type State = Partial<NodeCondition> | null;

const ALL = Array.from({ length: 16 }, (_, partition) => partition);

/** Each of the 16 partitions has three replicas. Null stands for a node that is down. */
function assess(states: readonly State[], regions: readonly string[] = []): ClusterHealth {
  const nodes = states.map((_, at) => {
    const region = regions[at];
    return { id: nodeId(`n${at}`), address: "", weight: 1, zone: "", ...(region && { region }) };
  });
  const head = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 16, nodes };
  const disconnected = nodes.flatMap(({ id }, at) => (states[at] === null ? [id] : []));
  return assessCluster(
    planLayout(balancedPlacement, head) as Layout,
    states.flatMap((state, at) =>
      state ? { ...HEALTHY, id: `n${at}`, disconnected, ...state } : [],
    ),
  );
}

/** Returns the level, followed by the ID of each problem. */
function judge(...states: readonly State[]): string {
  return summarize(assess(states));
}

function summarize({ verdict, problems }: ClusterHealth): string {
  return [verdict.level, ...problems.map(({ id }) => id)].join(", ");
}

test("cluster health: a partition needs a quorum of replicas that are up and refilled", () => {
  const counts = [{}, { state: "waiting" }, { refilling: ALL }].map(
    (state) => assess([{ usesLogs: true }, {}, state as State, null]).unavailablePartitions.length,
  );
  assert.deepEqual(counts, [0, 8, 8]);
  const { verdict, problems } = assess([{}, { refilling: [3] }, null]);
  assert.match(verdict.headline, /fail for some keys, .* This affects 6\.2 % of the keys/);
  assert.deepEqual(
    problems.map(({ code, nodes, share }) => [code, nodes.join(), share]),
    [
      ["quorum-lost", "n1,n2", 1 / 16],
      ["node-down", "n2", 1],
      ["refilling", "n1", 1],
    ],
  );
});

test("cluster health: stuck holds are one problem for each home", () => {
  const slots = [70, 8, 9, 10, 11, 12].map(
    (slot) => [slot, 2, 3_000 + 100 * slot, [`b${slot % 2}`]] as const,
  );
  const { verdict, problems } = assess([
    { stuckHolds: [[5, 4, 3_999, []], ...slots.slice(0, 1)] },
    { stuckHolds: [...slots.slice(1), [5, 99, 3_000, []]] },
    {},
  ]);
  assert.equal(verdict.level, "unavailable");
  assert.deepEqual(
    problems.map(({ id, message, nodes }) => [id, message, nodes]),
    [
      [
        "keys-held 2",
        "Requests fail for slots 8, 9, 10, 11, 12 and 1 more, which transactions that write " +
          "buckets b0, b1 have held for 10 s; their home is partition 2 on n0, n1 and n2.",
        [],
      ],
      [
        "keys-held 4",
        "Requests fail for slot 5, which transactions have held for 3 s; their home is " +
          "partition 4 on n0, n1 and n2.",
        [],
      ],
    ],
  );
});

test("cluster health: a stuck hold of a group names its buckets, and affects its partition", () => {
  const names = ALL.flatMap((partition) => {
    const [problem] = assess([
      { stuckHolds: [[16_384 + partition, 2, 3_000, []]] },
      {},
      {},
    ]).problems;
    assert.equal(problem!.share, 1 / 16);
    return (
      /^Requests fail for grouped buckets? (.*), which/.exec(problem!.message)?.[1]?.split(", ") ??
      []
    );
  });
  assert.deepEqual([names.length, new Set(names).size], [16, 16], "each Redis database once");
});

test("cluster health: cut links degrade the cluster, although every node responds", () => {
  const cut = (...disconnected: string[]): State => ({ disconnected });
  assert.equal(judge({}, {}, {}), "healthy");
  assert.equal(judge({}, {}, cut("n0")), "degraded, link-down n0 and n2");
  assert.match(assess([{}, {}, cut("n0", "n1")]).verdict.headline, /except through n2/);
  assert.match(judge({}, cut("n0"), cut("n0", "n1")), /^unavailable, quorum-lost, link-down n0,/);
});

test("cluster health: one node that lacks a majority is an exception, and a split is an outage", () => {
  const cut = (...disconnected: string[]): State => ({ disconnected });
  const { verdict, problems } = assess([cut("n1", "n2", "n3"), {}, {}, {}, {}]);
  assert.equal(verdict.headline, "Every key can be read and written, except through n0.");
  assert.deepEqual(
    problems.map(({ message }) => message),
    ["n0 is running, but cut off from n1, n2 and n3."],
  );
  // The two nodes of one side reach no replica of some keys, so even a sloppy quorum fails.
  const side = cut("n2", "n3", "n4");
  assert.match(judge(side, side, {}, {}, {}), /^unavailable, quorum-lost/);
});

test("cluster health: fallbacks count, unless the buckets in use or the nodes rule them out", () => {
  const withTwoDown = (state: State): ClusterHealth => assess([state, {}, {}, null, null]);
  const nextSteps = ({ problems }: ClusterHealth): string =>
    problems.map((each) => each.nextStep).join();
  const sloppy = withTwoDown({});
  assert.equal(summarize(sloppy), "degraded, fallbacks-needed, node-down n3, node-down n4");
  assert.deepEqual(sloppy.unavailablePartitions, []);
  assert.doesNotMatch(nextSteps(sloppy), /--accept-data-loss/);
  const linearizable = withTwoDown({ usesLogs: true });
  assert.equal(summarize(linearizable), "unavailable, quorum-lost, node-down n3, node-down n4");
  assert.match(linearizable.verdict.headline, /^Requests to linearizable buckets fail for some/);
  assert.match(nextSteps(linearizable), /--remove n3,n4 --accept-data-loss n3,n4/);
  assert.match(withTwoDown({ usesHints: false }).verdict.headline, /^Requests fail for some/);
});

test("cluster health: a fallback must be in the region of its replica", () => {
  const regions = ["eu", "eu", "eu", "eu", "us", "us", "us"];
  const withDown = (...down: number[]): string =>
    summarize(
      assess(
        regions.map((_, at) => (down.includes(at) ? null : {})),
        regions,
      ),
    );
  assert.match(withDown(0, 1), /^degraded, node-down n0/);
  assert.match(withDown(4, 5), /^unavailable, quorum-lost us/);
});

test("cluster health: full nodes do not count toward the write quorum", () => {
  assert.equal(judge({}, {}, { full: "disk" }), "degraded, disk-full n2");
  assert.equal(
    judge({}, { full: "memory" }, { full: "disk" }),
    "unavailable, writes-blocked, disk-full n2, memory-full n1",
  );
  assert.match(judge({}, null, { full: "disk" }), /^unavailable, writes-blocked/);
});

test("cluster health: stalled disks do not count toward the write quorum, and are named", () => {
  const stalled = { stalledWriteMs: 1_500, isOverloaded: true, isDiskSlow: true };
  assert.equal(judge({}, {}, stalled), "degraded, disk-stalled n2");
  const two = assess([{ isOverloaded: true }, stalled, stalled]);
  assert.equal(summarize(two), "unavailable, writes-stalled, disk-stalled n1, disk-stalled n2");
  assert.match(two.verdict.headline, /for all keys, because the disks of n1.* n2 are stalled/);
  assert.doesNotMatch(two.problems.map(({ nextStep }) => nextStep).join(), /add nodes/);
  assert.match(judge(stalled, stalled, stalled), /^unavailable, writes-stalled/);
  for (const other of [null, { full: "disk" }] as const) {
    assert.match(assess([{}, other, stalled]).verdict.headline, /the disk of n2 is stalled/);
  }
  const regions = ["eu", "eu", "eu", "us", "us", "us"];
  const regional = assess([{}, stalled, stalled, {}, {}, {}], regions);
  assert.match(summarize(regional), /^unavailable, writes-stalled eu, disk-stalled n1/);
});

test("cluster health: a lack of CPU time is reported in place of an overload", () => {
  assert.equal(judge({ isOverloaded: true }, {}, {}), "healthy, overloaded n0");
  assert.equal(judge({ isCpuLow: true }, {}, {}), "healthy");
  const { problems } = assess([{ isOverloaded: true }, { isCpuLow: true }, {}]);
  assert.deepEqual(
    problems.map(({ id, nodes }) => [id, nodes]),
    [["cpu-low", ["n1"]]],
  );
  const stalled = assess([{ isCpuLow: true, stalledWriteMs: 900 }, {}, {}]);
  assert.equal(summarize(stalled), "degraded, disk-stalled n0, cpu-low");
  assert.match(stalled.problems[0]!.nextStep, /^First give n0 more CPU time\. Check the kernel/);
});

test("cluster health: is unavailable if most recent reads or writes fail or hang", () => {
  const writes = (succeeded: number, failed: number, overdue = 0): State => ({
    recentReads: { succeeded: 10_000, failed: 0, overdue: 0 },
    recentWrites: { succeeded, failed, overdue },
  });
  assert.equal(judge(writes(0, 9), {}, {}), "healthy");
  assert.equal(judge(writes(0, 50), writes(50, 0), {}), "healthy");
  const { verdict, problems } = assess([writes(0, 5), writes(1, 0, 5), writes(8, 0)]);
  assert.deepEqual(
    problems.map(({ code, nodes }) => [code, nodes]),
    [["requests-failing", ["n0", "n1"]]],
  );
  assert.equal(verdict.level, "unavailable");
  assert.match(verdict.headline, /^Most of the recent writes through n0.* n1 fail or hang/);
  assert.match(judge(writes(0, 50), {}, null), /^unavailable, requests-failing, node-down/);
  assert.doesNotMatch(judge(writes(0, 50), null, null), /requests-failing/);
});

test("cluster health: votes count only where linearizable buckets are in use", () => {
  const recovering = { recoveringLogs: [0] };
  assert.equal(judge({}, recovering, recovering), "healthy");
  assert.match(judge({ usesLogs: true }, recovering, null), /^unavailable, votes-lost/);
  const lost = { ...recovering, usesLogs: true, hasLostLogs: true };
  assert.match(judge({}, lost, lost), /^unavailable, logs-lost, logs-recovering n1/);
});

test("cluster health: a key is unreadable only if the same key is damaged on most replicas", () => {
  const damaged = (keyHash: number): State => ({ damaged: [[0, keyHash, keyHash, "strict"]] });
  assert.equal(judge({}, damaged(1), damaged(2)), "degraded, rows-damaged n1, rows-damaged n2");
  assert.match(judge({}, damaged(1), damaged(1)), /^unavailable, keys-damaged/);
});

test("cluster health: a moving partition also needs a quorum of its co-owners", () => {
  const ids = ["n0", "n1", "n2", "n3", "n4"].map(nodeId);
  const layout = { holders: () => holdersOf(ids.slice(0, 3), ids.slice(2), TRANSFERRING) };
  const lacks = (up: number): boolean =>
    lacksQuorum(layout as unknown as Layout, 0, { level: 2, counts: (id) => id < `n${up}` });
  assert.deepEqual([lacks(3), lacks(4)], [true, false]);
});

test("cluster health: only warnings degrade the cluster", () => {
  const certificate = (hasExpired: boolean): State => ({
    certificate: { expiresAt: "", hasExpired },
  });
  assert.equal(judge({ stalledBy: ["storage"] }, {}, {}), "degraded, write-stall n0");
  assert.equal(judge({ hintBacklogs: [["n1", 1]] }, {}, {}), "degraded, hints-waiting n1");
  assert.equal(judge(certificate(true), {}, {}), "degraded, certificate-expired n0");
  assert.equal(judge(certificate(false), {}, {}), "healthy, certificate-expiring n0");
  assert.equal(judge({ startsAlone: true }, {}, {}), "healthy, join-missing n0");
  assert.equal(judge({ isStartSlow: true }, {}, {}), "healthy, start-slow n0");
  assert.equal(judge({ isMemoryLow: true }, {}, {}), "healthy, memory-low n0");
  assert.equal(judge({ isMemoryLow: true, full: "memory" }, {}, {}), "degraded, memory-full n0");
});

test("cluster health: a silent node that has connections is not reported as down", () => {
  const { problems } = assess([{ disconnected: [] }, {}, null]);
  assert.equal(problems[0]?.message, "n2 is connected, but not responding.");
});

test("cluster health: each region has its own quorum", () => {
  const regions = ["eu", "eu", "eu", "us", "us", "us"];
  const inRegions = (up: string, level: DefaultLevel, isCut = false): string => {
    const states = regions.map((region, at) => {
      const far = regions.flatMap((other, peer) => (other === region ? [] : [`n${peer}`]));
      return up.includes(`${at}`)
        ? { r: level, w: level, ...(isCut && { disconnected: far }) }
        : null;
    });
    const health = assess(states, regions);
    return `${[...health.withoutLocalQuorum.values()].join()} ${summarize(health)}`;
  };
  assert.equal(inRegions("0134", "quorum"), "0,0 degraded, node-down n2, node-down n5");
  assert.match(inRegions("0123", "quorum"), /^0,16 unavailable, quorum-lost us,/);
  assert.match(inRegions("012", "local-quorum"), /^0,16 degraded, region-down us,/);
  assert.match(inRegions("012", "quorum"), /^0,16 unavailable, quorum-lost, region-down us,/);
  assert.equal(
    inRegions("012345", "local-quorum", true),
    "0,0 degraded, link-down the regions eu and us",
  );
});

test("cluster health: each-quorum needs every region, however many replicas the others have", () => {
  const regions = ["ap", "eu", "us"].flatMap((name) => [name, name, name]);
  const states = regions.map((name): State => (name === "us" ? null : { w: "each-quorum" }));
  assert.match(summarize(assess(states, regions)), /^unavailable, quorum-lost, region-down us,/);
});

test("cluster health: reads need only R replicas, and writes only W", () => {
  const levels = (r: DefaultLevel, w: DefaultLevel, third: Partial<NodeCondition>): string =>
    judge({ r, w }, { r, w }, { r, w, ...third });
  assert.equal(levels("all", "one", { full: "disk" }), "degraded, disk-full n2");
  assert.match(levels("all", "one", { refilling: ALL }), /^unavailable, quorum-lost/);
  assert.equal(levels("one", "all", { refilling: ALL }), "degraded, refilling n2");
  assert.match(levels("one", "all", { full: "disk" }), /^unavailable, writes-blocked/);
  assert.match(levels("one", "all", { state: "stopping" }), /^unavailable, quorum-lost/);
});

test("cluster health: a partition that has moved to fewer replicas needs a smaller quorum", () => {
  const nodes = ["n0", "n1", "n2"]
    .map(nodeId)
    .map((id) => ({ id, address: "", weight: 1, zone: "" }));
  const head = { epoch: 1, clusterId: "test", partitionCount: 16, nodes };
  const plan = (replicas: number): Layout =>
    planLayout(balancedPlacement, { ...head, replicas }) as Layout;
  const { strategy, replicas, regionReplicas, ownerIndexes } = plan(1);
  const stages = new Uint8Array(16).fill(MOVED);
  const members = { joining: [], leaving: [], lost: [] };
  const change = {
    strategy,
    replicas,
    regionReplicas,
    ownerIndexes,
    stages,
    id: 1,
    amendedMoves: new Map(),
    isPaused: false,
    ...members,
  };
  const conditions = nodes.map(({ id }) => ({ ...HEALTHY, id }));
  const health = assessCluster(new Layout({ ...plan(3).data, change }), conditions);
  assert.equal(summarize(health), "healthy");
});

test("cluster health: a problem on every node does not multiply the passes over the partitions", (t) => {
  const holders = t.mock.method(Layout.prototype, "holders");
  const countLookups = (state: State): number => {
    holders.mock.resetCalls();
    assess(Array.from({ length: 30 }, () => state));
    return holders.mock.callCount();
  };
  assert.ok(countLookups({ gcDelay: "is behind" }) <= countLookups({}) + ALL.length);
});

test("cluster health: the problems of nodes that a group fills advise to shard it", () => {
  const full = { isMemoryLow: true, full: "memory", largeGroup: "main" } as const;
  const { problems } = assess([full, full, { isMemoryLow: true }]);
  assert.deepEqual(
    problems.map(({ id, nextStep }) => [id, nextStep.includes("gramme group shard main")]),
    [
      ["writes-blocked", true],
      ["memory-full n0", true],
      ["memory-full n1", true],
      ["group-large main", true],
      ["memory-low n2", false],
    ],
  );
  assert.equal(judge({ largeGroup: "main" }, {}, {}), "healthy, group-large main");
});
