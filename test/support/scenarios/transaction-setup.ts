/** The states from which several tests of a `transactionCluster` start. */
import type { PeerStep } from "#src/core/protocol/cross-partition.ts";
import { decisionKeyOf } from "#src/core/protocol/transaction-rows.ts";
import type { HeldMessages } from "./log-cluster.ts";
import type { TestScope, TransactionCluster } from "./transaction-cluster.ts";

/** Returns another scope of the same partition, so that both use one log. */
export function besideOf(
  { findScope }: TransactionCluster,
  { partition, scope }: TestScope,
): TestScope {
  return findScope((each) => each.partition === partition && each.scope !== scope);
}

/** Returns a prepare of `low` for an attempt that its home, `high`, has never begun. */
export function unknownPrepareOf({ sim, low, high }: TransactionCluster): PeerStep {
  const decisionKey = decisionKeyOf(sim.layout.partitioner, high.partition, 0);
  return { kind: "prepare", attempt: 7, decisionKey, scope: low.scope };
}

/** Holds all finishes that apply an intent and all asks, so that the intents stay. */
export function holdFinishesAndAsks({
  holdSteps,
}: TransactionCluster): readonly [finishes: HeldMessages, asks: HeldMessages] {
  return [holdSteps("apply"), holdSteps("ask")];
}

/** Runs a command on `key` and three more keys, while the follower gets no entries. */
export function writeWithoutFollower(
  { hold, sendTo }: TransactionCluster,
  { leader, follower, keyOf }: TestScope,
  line: string,
): void {
  const missed = hold({ kind: "log-accept", from: leader, to: follower });
  for (const name of "abcd") sendTo(keyOf(name), line);
  missed.stop();
}
