/** An owner loses its disk in each stage of a move whose rows are on only a majority. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MOVE_STAGES } from "#src/core/model/buckets/catalogue.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { MoveCluster, SHAPES } from "../../support/scenarios/move-cluster.ts";

/** The disk is lost before the reports of a stage, after them, or right after the switch. */
const MOMENTS = [
  ...MOVE_STAGES.flatMap((stage) => [`in ${stage}`, `after ${stage}`]),
  "at the switch",
];

/** Runs the move until this moment, and returns the function that lets it go on. */
function runUntil(cluster: MoveCluster, moment: string): () => void {
  const [when, stage] = moment.split(" ") as [string, string];
  if (when === "after") return cluster.holdStepAfter(stage);
  const release = cluster.holdAt(stage);
  cluster.start();
  cluster.until(() => cluster.placement.move?.stage === (when === "in" ? stage : undefined));
  if (when === "in") cluster.sim.runFor(300);
  return release;
}

for (const shape of Object.keys(SHAPES) as (keyof typeof SHAPES)[]) {
  for (const moment of MOMENTS) {
    test(`bucket move, ${shape} owners: a disk that is lost ${moment} loses no write`, () => {
      for (const side of shape === "same" ? (["old"] as const) : (["old", "future"] as const)) {
        const cluster = new MoveCluster("linearizable", shape);
        const { sim, old } = cluster;
        const behind = cluster.followers[0]!;
        const lost = cluster[side][old.findIndex((id) => id !== behind)]!;
        cluster.put("first");
        cluster.put("second", [behind]);
        const release = runUntil(cluster, moment);
        cluster.loseDisk(lost);
        sim.runFor(500);
        release();
        cluster.end();
        cluster.awaitRecovery(lost);
        const owners = sim.replicas(cluster.key);
        const hasWrite = (id: NodeId): boolean => cluster.valueAt(id) === "second";
        const down = owners.find((id) => id !== lost && hasWrite(id))!;
        sim.node(down).crash();
        sim.runFor(500);
        assert.deepEqual(cluster.get(owners.find((id) => id !== down)!), ["second"], side);
        cluster.check();
      }
    });
  }
}
