/** An accepted data loss can leave an intent without a hold, which the nodes find and remove. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_ATTEMPT } from "#src/core/cross-partition/steps.ts";
import { put, transactionCluster } from "../../support/scenarios/transaction-cluster.ts";
import { holdFinishesAndAsks } from "../../support/scenarios/transaction-setup.ts";

test("orphaned intents: an intent without a hold is removed, and is not applied", () => {
  const cluster = transactionCluster();
  const { sim, low, middle, high, commit, hold, sendTo, holdsOf, intentOf, read } = cluster;
  const [survivor, lost] = [middle.leader, [low.leader, high.leader]];
  const held = holdFinishesAndAsks(cluster);
  commit([put(low.key, "1"), put(high.key, "1")], { forMs: 200 });
  // The survivor has the intent, misses its finish, and then accepts later entries.
  const missed = hold({ to: survivor, kind: "log-accept" });
  for (const each of held) each.release();
  for (const value of "12") sendTo(low.keyOf("b"), `set ${value}`);
  missed.stop();
  sendTo(low.keyOf("b"), "set 3");
  for (const node of lost) sim.node(node).crash();
  assert.deepEqual([holdsOf(low, survivor), intentOf(low, survivor)?.rows.length], [[], 1]);
  // The search of the survivor finds no leader at first.
  sim.runFor(3_000);
  for (const node of lost) sim.node(node).restart("lost");
  sim.runFor(3_000);
  for (const node of lost) sim.node(node).logRecovery("force");
  for (const end = sim.now + 20_000; sim.nodes.some((node) => intentOf(low, node));) {
    assert.ok(sim.now < end, "the intent stays");
    sim.runFor(250);
  }
  assert.deepEqual([read(low.key), read(low.keyOf("b")), sim.exceptions], ["not-found", "3", []]);
});

test("orphaned intents: no node sends a drop for an intent that is held or finished", () => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, steps, read, settle } = cluster;
  const held = holdFinishesAndAsks(cluster);
  commit([put(low.key, "1"), put(high.key, "1")], { forMs: 2_500 });
  for (const each of held) each.release();
  sim.runFor(2_500);
  const drops = steps.filter(({ step }) => step.kind === "drop" && step.attempt === NO_ATTEMPT);
  assert.deepEqual([drops, read(low.key)], [[], "1"]);
  settle();
});
