import assert from "node:assert/strict";
import { test } from "node:test";
import { DYNAMO, LINEARIZABLE } from "../model/buckets/catalogue.ts";
import { keyOf } from "../model/keys/key.ts";
import { nodeId } from "../model/node-id.ts";
import { TRANSFERRING } from "../model/ring/changes/layout-change.ts";
import { Layout } from "../model/ring/layout.ts";
import { DEFAULT_CONFIG } from "../protocol/config.ts";
import { clientRequest, type ClientRequestInit } from "../protocol/requests.ts";
import type { Liveness } from "./env.ts";
import { ReplicaSets } from "./replica-set.ts";

const SLOPPY = { ...DYNAMO, isSloppy: true };
const STRICT = { ...DYNAMO, isSloppy: false };
const PARTITIONS = 16;

/** Nodes from "m" on are in a second region. `next` are the owners to which the partitions move. */
function layoutOf(owners: string, next = ""): Layout {
  const ids = [...new Set(owners + next)].toSorted();
  const hasRegions = ids.some((id) => id >= "m");
  const tableOf = (names: string) => {
    const row = Array.from(names, (name) => ids.indexOf(name));
    const ownerIndexes = Uint16Array.from(Array.from({ length: PARTITIONS }, () => row).flat());
    const replicas = names.replaceAll(/[m-z]/g, "").length;
    return { strategy: "by-hand", replicas, ownerIndexes };
  };
  const nodes = ids.map((id) => {
    const region = hasRegions ? (id < "m" ? "eu" : "us") : undefined;
    return { id: nodeId(id), address: "", weight: 1, zone: "", region };
  });
  const stages = new Uint8Array(PARTITIONS).fill(TRANSFERRING);
  const progress = { id: 1, stages, amendedMoves: new Map(), isPaused: false };
  const joining = ids.filter((id) => !owners.includes(id)).map((id) => nodeId(id));
  const members = { leaving: [], joining, lost: [] };
  const change = next === "" ? undefined : { ...tableOf(next), ...progress, ...members };
  const header = { epoch: 1, clusterId: "t", partitionCount: PARTITIONS, nodes };
  return new Layout({ ...header, ...tableOf(owners), change });
}

function setsAt(self: string, config = DEFAULT_CONFIG, down = ""): ReplicaSets {
  const isUp = (id: string): boolean => !down.includes(id);
  const liveness = { isConnected: isUp, isResponsive: isUp } as unknown as Liveness;
  return new ReplicaSets({ config, self: nodeId(self), liveness });
}

/** Describes each quorum as "needed/primaries", followed by the replicas of each of its sets. */
function resolve(
  sets: ReplicaSets,
  layout: Layout,
  options: Partial<ClientRequestInit>,
  rules = SLOPPY,
): string {
  const request = clientRequest({ operation: "put", key: keyOf("default", "k"), ...options });
  const set = sets.of(layout, 0, request, rules);
  if ("kind" in set) return set.code;
  const describe = (quorumSets: typeof set.quorumSets = []): string[] =>
    quorumSets.map(({ mask, needed, primaries }) => {
      const names = set.writeReplicas.filter((_, replica) => (mask & (1 << replica)) !== 0);
      return `${names.join("")}:${needed}/${primaries}`;
    });
  return [
    `R ${set.readNeeded}/${set.readPrimaries}`,
    ...describe(set.regions?.readSets),
    `W ${set.writeNeeded}/${set.writePrimaries}`,
    ...describe(set.quorumSets),
  ].join(" ");
}

test("rule D14: each request gets its own quorums, whichever request came before it", () => {
  const [sets, layout] = [setsAt("a"), layoutOf("abcde")];
  const cases = [
    [{}, SLOPPY, "R 3/1 W 3/1"],
    [{}, STRICT, "R 3/3 W 3/3"],
    [{ operation: "get" }, STRICT, "R 3/3 W 1/1"],
    [{ operation: "get" }, LINEARIZABLE, "R 3/3 W 3/3"],
    [{ r: 1 }, SLOPPY, "R 1/1 W 3/1"],
    [{ w: "all" }, SLOPPY, "R 3/1 W 5/1"],
    [{ pr: 2 }, SLOPPY, "R 3/2 W 3/1"],
    [{ pw: 4 }, SLOPPY, "R 3/1 W 4/4"],
    [{ session: true }, SLOPPY, "R 3/3 W 3/3"],
    [{ session: true, r: 1, w: 4 }, SLOPPY, "R 3/3 W 4/4"],
    [{ session: true, operation: "get" }, SLOPPY, "R 3/3 W 3/3"],
    [{ r: "local-quorum", w: "each-quorum" }, SLOPPY, "R 3/1 W 3/1"],
    [{ session: true, r: 6 }, SLOPPY, "INVALID_REQUEST"],
    [{ session: true, w: 6 }, SLOPPY, "INVALID_REQUEST"],
    [{ pw: 6 }, SLOPPY, "INVALID_REQUEST"],
  ] as const;
  for (const [before, rulesBefore] of cases) {
    for (const [options, rules, expected] of cases) {
      resolve(sets, layout, before, rulesBefore);
      assert.equal(resolve(sets, layout, options, rules), expected, JSON.stringify(options));
    }
  }
});

test("replica sets: the levels of the node apply to Dynamo buckets only, and can change", () => {
  const config = { ...DEFAULT_CONFIG, r: "one" as const, w: "all" as const };
  const [sets, layout] = [setsAt("a", config), layoutOf("abc")];
  assert.equal(resolve(sets, layout, {}, LINEARIZABLE), "R 2/2 W 2/2");
  assert.equal(resolve(sets, layout, {}, STRICT), "R 1/1 W 3/3");
  Object.assign(config, { r: 2 });
  assert.equal(resolve(sets, layout, {}, STRICT), "R 2/2 W 3/3");
  Object.assign(config, { w: 1 });
  assert.equal(resolve(sets, layout, {}, STRICT), "R 2/2 W 1/1");
  assert.equal(resolve(sets, layoutOf("ab"), { r: "all", w: "all" }, STRICT), "R 2/2 W 2/2");
});

test("rule D16: a write has one quorum for each set of owners and each region of its level", () => {
  const [regions, moving] = [layoutOf("abcmno"), layoutOf("abcmno", "abdmnp")];
  const [local, each] = ["local-quorum", "each-quorum"] as const;
  for (const [layout, options, expected] of [
    [layoutOf("abc", "abcde"), {}, "R 2/2 W 2/2 abc:2/2 abcde:3/3"],
    [layoutOf("abc", "ad"), { w: 3 }, "R 2/2 W 3/3 abc:3/3 ad:2/2"],
    [regions, {}, "R 4/4 W 4/4"],
    [regions, { w: local }, "R 4/4 abcmno:4/4 W 2/2 abc:2/2"],
    [regions, { r: "local-one" }, "R 1/1 abc:1/1 W 4/4 abcmno:4/4"],
    [regions, { r: each, w: each }, "R 4/4 abc:2/2 mno:2/2 W 4/4 abc:2/2 mno:2/2"],
    [regions, { operation: "get", r: local, session: true }, "R 2/2 abc:2/2 W 2/2 abc:2/2"],
    [regions, { r: 7, w: local }, "INVALID_REQUEST"],
    [regions, { r: local, w: 7 }, "INVALID_REQUEST"],
    [moving, { r: local, w: local }, "R 2/2 abc:2/2 W 2/2 abc:2/2 abd:2/2"],
    [moving, { r: local, w: each }, "R 2/2 abc:2/2 W 4/4 abc:2/2 mno:2/2 abd:2/2 mnp:2/2"],
  ] as const) {
    assert.equal(resolve(setsAt("a"), layout, options, STRICT), expected);
  }
  const config = { ...DEFAULT_CONFIG, r: local, w: each };
  assert.equal(resolve(setsAt("m", config), regions, {}), "R 2/1 mno:2/1 W 4/2 abc:2/1 mno:2/1");
});

test("replica sets: a local level needs a local coordinator, but a put without one may leave", () => {
  const layout = layoutOf("abcmno", "abdmno");
  const [local, all] = [0b111, 0b111111];
  for (const [self, down, options, expected] of [
    ["a", "abc", { r: "local-one" }, local],
    ["a", "", { r: "each-quorum" }, all],
    ["d", "abc", { w: "local-one" }, local],
    ["d", "ab", { r: "local-one" }, local],
    ["d", "abc", { r: "local-one" }, all],
    ["d", "abc", { r: "local-one", operation: "delete" }, local],
  ] as const) {
    const request = clientRequest({ operation: "put", key: keyOf("default", "k"), ...options });
    const set = setsAt(self, DEFAULT_CONFIG, down).of(layout, 0, request, SLOPPY);
    assert.equal("kind" in set ? set.code : set.regions?.coordinators, expected);
  }
});

test("replica sets: a local level fails in a region that has no replicas yet", () => {
  const layout = layoutOf("abc", "abcmno");
  assert.equal(resolve(setsAt("m"), layout, { w: "local-quorum" }), "QUORUM_NOT_MET");
});
