import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { encodeAcceptorState } from "../../consensus/paxos/acceptor-state.ts";
import type { Accept, PaxosMessage } from "../../consensus/paxos/messages.ts";
import { balancedPlacement } from "../../model/ring/balanced-placement.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { planLayout } from "../../model/ring/placement.ts";
import { LayoutRegister } from "./layout-register.ts";
import { SystemRows } from "./system-rows.ts";

const SELF = nodeId("a");

test("layout register: a repeated accept is not acknowledged until it is durable after a full disk", () => {
  const layout = planLayout(balancedPlacement, {
    epoch: 1,
    clusterId: "test",
    replicas: 3,
    partitionCount: 16,
    nodes: ["a", "b", "c"].map((id) => ({ id: nodeId(id), address: "", weight: 1, zone: "" })),
  });
  assert.ok(layout instanceof Layout);
  const tokens: number[] = [];
  const vote = encodeAcceptorState({
    promise: NO_BALLOT,
    accepted: NO_BALLOT,
    value: new Uint8Array(0),
  });
  const stamped = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 1, ...vote);
  const systemRows = new SystemRows(
    { get: () => stamped, persist: (_, token) => void tokens.push(token) },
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
    onLost: () => {},
    send: (_to, message) => sent.push(message),
  });
  const ballot = { counter: 3, proposer: 7 };
  const value = Uint8Array.of(1);
  const accept: Accept = { kind: "accept", id: 5, epoch: 1, ballot, value };
  register.receive(0, nodeId("b"), accept);
  systemRows.completed(1, tokens.shift()!, "full");
  register.receive(2, nodeId("b"), accept);
  assert.deepEqual(sent, []);
  systemRows.completed(3, tokens.shift()!, "durable");
  assert.deepEqual(sent, [{ kind: "accepted", id: 5, ballot }]);
});
