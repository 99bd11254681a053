import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { balancedPlacement } from "../model/ring/placement/balanced-placement.ts";
import {
  startChange,
  completeChange,
  revertChange,
  withStages,
  withVoters,
} from "../model/ring/changes/change-steps.ts";
import { MOVED, type MoveStage } from "../model/ring/changes/layout-change.ts";
import { Layout } from "../model/ring/layout.ts";
import { nodeId } from "../model/node-id.ts";
import { planLayout } from "../model/ring/placement/placement.ts";
import { nextVoters } from "../model/ring/layout-voters.ts";
import { readLayout, writeLayout } from "./layout-codec.ts";

const NAMES = ["a", "b", "c", "d", "e", "f", "g", "h"];

function planned(names: readonly string[], previous?: Layout): Layout {
  const layout = planLayout(balancedPlacement, {
    epoch: (previous?.epoch ?? 0) + 1,
    clusterId: "test",
    replicas: 3,
    partitionCount: 16,
    nodes: names.map((name) => ({ id: nodeId(name), address: "", weight: 1, zone: "" })),
    previous,
  });
  assert.ok(layout instanceof Layout, "problem" in layout ? layout.problem : "");
  return layout;
}

/** Applies one layout transition, or returns the same layout if that transition is not possible. */
function stepped(layout: Layout, step: number, members: readonly string[]): Layout {
  const { change, removed } = layout;
  const allowed = members.filter((name) => !removed.includes(nodeId(name)));
  if (step === 0) {
    const ids = layout.nodes.map(({ id }) => id);
    const staying = ids.filter((id) => change?.leaving.includes(id) !== true);
    const voters = nextVoters(layout.voters, staying);
    return voters === undefined ? layout : withVoters(layout, voters);
  }
  if (change === undefined || step === 3) {
    return allowed.length === 0 ? layout : startChange(layout, planned(allowed, layout));
  }
  if (step === 1) return revertChange(layout) as Layout;
  const steps = new Map<number, MoveStage>();
  for (const [partition, stage] of change.stages.entries()) {
    if (stage !== MOVED && partition % step === 0) steps.set(partition, (stage + 1) as MoveStage);
  }
  if (steps.size > 0) return withStages(layout, steps);
  const isDone = change.stages.every((stage) => stage === MOVED);
  const isVoter = change.leaving.some((id) => layout.voters.flat().includes(id));
  return isDone && !isVoter ? completeChange(layout) : layout;
}

test("layout codec: every layout in a random sequence of changes round-trips", async () => {
  const members = fc.uniqueArray(fc.constantFrom(...NAMES), { minLength: 1 });
  const steps = fc.array(fc.tuple(fc.nat(4), members), { maxLength: 30 });
  await fc.assert(
    fc.property(members, steps, (first, then) => {
      let layout = planned(first);
      for (const [step, next] of then) {
        layout = stepped(layout, step, next);
        const writer = new ByteWriter();
        writeLayout(writer, layout);
        const bytes = writer.finish();
        const received = readLayout(new ByteReader(bytes));
        assert.equal(received?.fingerprint(), layout.fingerprint());
        assert.deepEqual(received, layout);
        assert.equal(readLayout(new ByteReader(bytes.subarray(0, -1))), undefined);
      }
    }),
  );
});
