import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeId } from "../../model/ring/node-id.ts";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import type { CurrentKeys } from "./current-keys.ts";
import type { LogEnv } from "./env.ts";
import { Leader } from "./leader.ts";
import { type AcceptorRequest, NO_ENTRY } from "./messages.ts";

/** Returns the shortest backoff of a leader that wins an election, and is then preempted twice. */
function backoffMsAfter(electionMs: number, regions: readonly string[]): number {
  const owners = ["a", "b", "c"].map(nodeId);
  const holders = () => ({ owners, coOwners: [], all: owners });
  const tail = { ballot: NO_BALLOT, sequence: 1, entry: NO_ENTRY, previous: NO_ENTRY };
  let [ballot, dueAt] = [NO_BALLOT, 0];
  const env = {
    self: owners[0],
    proposer: NO_BALLOT.proposer,
    layout: () => ({ regions, holders, epochOf: () => 1, hasShrunk: () => false }),
    store: { log: () => ({ promised: ballot, tail }) },
    deadlines: { set: (_: unknown, at: number) => (dueAt = at), cancel() {} },
    random: { integer: () => 0 },
    askSelf: (_: number, request: AcceptorRequest) => void (ballot = request.ballot),
    canVote: () => true,
    isUp: () => false,
    gcEpoch: () => 0,
    defer() {},
  };
  const leader = new Leader(env as unknown as LogEnv, 0, { clear() {} } as unknown as CurrentKeys);
  leader.awaitTerm(0, Infinity, () => {});
  for (const node of owners) {
    leader.onResponse(electionMs, node, { kind: "log-promised", partition: 0, ballot, tail });
  }
  leader.resign(electionMs);
  leader.onDeadline(electionMs);
  leader.resign(electionMs);
  return dueAt - electionMs;
}

test("leader: the backoff follows the round trips, and not an election that a fault has delayed", () => {
  assert.equal(backoffMsAfter(20, ["near"]), 40);
  assert.equal(backoffMsAfter(200, ["near", "far"]), 400);
  assert.equal(backoffMsAfter(900, ["near"]), 8);
});
