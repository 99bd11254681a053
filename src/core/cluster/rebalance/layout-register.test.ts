import assert from "node:assert/strict";
import { test } from "node:test";
import type { OnCompleted } from "../../protocol/completions.ts";
import { Random } from "../../base/random.ts";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { encodeAcceptorState } from "../../consensus/paxos/acceptor-state.ts";
import type { Accept, PaxosMessage } from "../../consensus/paxos/messages.ts";
import { balancedPlacement } from "../../model/ring/placement/balanced-placement.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { planLayout } from "../../model/ring/placement/placement.ts";
import { LayoutRegister } from "./layout-register.ts";
import { SystemRows } from "./system-rows.ts";

const SELF = nodeId("a");

/** Creates the register of one of three voters. `stamped` is the row on its disk. */
function voterWith(stamped: Uint8Array | undefined) {
  const layout = planLayout(balancedPlacement, {
    epoch: 1,
    clusterId: "test",
    replicas: 3,
    partitionCount: 16,
    nodes: ["a", "b", "c"].map((id) => ({ id: nodeId(id), address: "", weight: 1, zone: "" })),
  });
  assert.ok(layout instanceof Layout);
  const writes: OnCompleted[] = [];
  const systemRows = new SystemRows(
    { get: () => stamped, persist: (_, done) => void writes.push(done) },
    { high: 0, low: 1 },
  );
  const sent: PaxosMessage[] = [];
  const register = new LayoutRegister({
    self: SELF,
    systemRows,
    random: new Random(1),
    layout: () => layout,
    firstElection: () => 1,
    isUp: () => true,
    onFound: () => {},
    isBehind: () => false,
    onVotingChanged: () => {},
    send: (_to, message) => sent.push(message),
  });
  return { register, writes, sent };
}

test("layout register: a repeated accept is not acknowledged until it is durable after a full disk", () => {
  const vote = encodeAcceptorState({
    promise: NO_BALLOT,
    accepted: NO_BALLOT,
    value: new Uint8Array(0),
  });
  const stamped = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 1, ...vote);
  const { register, writes, sent } = voterWith(stamped);
  const ballot = { counter: 3, proposer: 7 };
  const value = Uint8Array.of(1);
  const accept: Accept = { kind: "accept", id: 5, epoch: 1, ballot, value };
  register.receive(0, nodeId("b"), accept);
  writes.shift()!(1, "full");
  register.receive(2, nodeId("b"), accept);
  assert.deepEqual(sent, []);
  writes.shift()!(3, "durable");
  assert.deepEqual(sent, [{ kind: "accepted", id: 5, ballot }]);
});

test("layout register: a voter that lost its disk before the first accept keeps its promise", () => {
  const { register, writes, sent } = voterWith(undefined);
  register.start(0);
  register.advance(0);
  const empty = { kind: "promised", id: 0, accepted: NO_BALLOT, value: new Uint8Array(0) } as const;
  const [earlier, later] = [1, 2].map((counter) => ({ counter, proposer: 7 }));
  register.receive(1, nodeId("b"), { ...empty, ballot: earlier! });
  register.receive(1, nodeId("c"), { ...empty, ballot: later! });
  writes.shift()!(2, "durable");
  assert.ok(register.hasVote);
  const value = Uint8Array.of(1);
  register.receive(3, nodeId("b"), { kind: "accept", id: 5, epoch: 1, ballot: earlier!, value });
  assert.equal(sent.at(-1)?.kind, "vote-rejected");
  register.receive(4, nodeId("b"), { kind: "prepare", id: 0, epoch: 1, ballot: NO_BALLOT });
  assert.deepEqual(sent.at(-1), { ...empty, ballot: later });
});
