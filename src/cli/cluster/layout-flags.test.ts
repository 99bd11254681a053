import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../core/model/ring/placement/balanced-placement.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/node-id.ts";
import { planLayout } from "../../core/model/ring/placement/placement.ts";
import { matchesTarget } from "../../core/model/ring/placement/desired-layout.ts";
import {
  parseAddedMembers,
  desiredLayoutFrom,
  type DesiredLayoutFlags,
  addressMismatches,
  parseReplacement,
} from "./layout-flags.ts";

const layout = planLayout(balancedPlacement, {
  epoch: 1,
  clusterId: "test",
  replicas: 2,
  partitionCount: 16,
  nodes: ["n0", "n1", "n2"].map((name) => ({
    id: nodeId(name),
    address: `${name}:7400`,
    weight: 2,
    zone: "a",
  })),
}) as Layout;

function nodesWith(flags: DesiredLayoutFlags): string {
  return desiredLayoutFrom(layout, flags)
    .nodes.map(({ id, address, weight, zone }) => `${id}=${address}@${zone}*${weight}`)
    .join(" ");
}

test("layout flags: only the specified fields change", () => {
  const rest = "n0=n0:7400@a*2 n2=n2:7400@a*2";
  assert.equal(nodesWith({ remove: ["n1"] }), rest);
  const replace = parseReplacement("n1=n9=db9:7400@b", undefined);
  assert.equal(nodesWith({ replace }), `${rest} n9=db9:7400@b*2`);
  const { replicas, strategy } = desiredLayoutFrom(layout, { replicas: 1 });
  assert.deepEqual([replicas, strategy], [1, "balanced"]);
  assert.throws(() => desiredLayoutFrom(layout, {}), /no change specified/);
  assert.throws(
    () => desiredLayoutFrom(layout, { weight: [{ id: "n7", value: "3" }] }),
    /no node "n7"/,
  );
});

test("layout flags: the virtual node count is kept unless the strategy changes", () => {
  const ring = { ...layout.data, strategy: "ring-16" };
  const of = (flags: DesiredLayoutFlags): unknown =>
    desiredLayoutFrom(new Layout(ring), flags).virtualNodes;
  assert.equal(of({ remove: ["n1"] }), 16);
  assert.equal(of({ placement: "ring" }), 16);
  assert.equal(of({ placement: "xor" }), undefined);
  assert.equal(of({ virtualNodes: 32 }), 32);
});

test("layout flags: adding an existing member has no effect", () => {
  const add = parseAddedMembers("n1=elsewhere:7400,n2=n2:7400,n3=n3:7400", undefined);
  assert.ok(matchesTarget(layout, desiredLayoutFrom(layout, { add: add.slice(0, 2) })));
  const [first = "", ...more] = addressMismatches(layout, { add });
  assert.match(
    first,
    /^n1 is already a member at n1:7400, so the address elsewhere:7400 is ignored/,
  );
  assert.deepEqual(more, []);
  const heavier = parseAddedMembers("n1=n1:7400*3", undefined);
  assert.ok(!matchesTarget(layout, desiredLayoutFrom(layout, { add: heavier })));
  assert.throws(() => parseAddedMembers("n1", undefined), /Missing address: use n1=host:port/);
  assert.throws(() => parseReplacement("n1=db9:7400", undefined), /Expected old=new=host:port/);
});

test("layout flags: an existing member cannot replace another", () => {
  for (const newMember of ["n1", "n2"]) {
    const replace = parseReplacement(`n1=${newMember}=db9:7400`, undefined);
    assert.throws(() => desiredLayoutFrom(layout, { replace }), /is already a member/);
  }
});

test("layout flags: an undialable address is rejected before it can block a change", () => {
  for (const member of ["db3", "db3:0", "db3:74000", "0.0.0.0:7400", "[::]:7400"]) {
    assert.throws(
      () => parseAddedMembers(`n3=${member}`, undefined),
      { code: /commander/ },
      member,
    );
  }
  assert.throws(() => parseReplacement("n1=n3=db3", undefined), /host:port/);
  assert.equal(parseAddedMembers("n3=[::1]:7400", undefined)[0]?.address, "[::1]:7400");
});
