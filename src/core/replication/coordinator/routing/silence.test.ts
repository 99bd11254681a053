import assert from "node:assert/strict";
import { test } from "node:test";
import type { Deadline } from "../../../base/deadlines.ts";
import { nodeId } from "../../../model/ring/node-id.ts";
import { SilentPeers, type SilenceEnv } from "./silence.ts";

test("silence: a peer stays silent while it answers the pings that have waited for it", () => {
  const peer = nodeId("b");
  let [lastPing, now, isSilent] = [0, 0, false];
  let tick!: Deadline;
  const env = {
    layout: () => ({ regionOf: () => "" }),
    onSlowPong() {},
    nextId: () => ++lastPing,
    deadlines: { set: (deadline: Deadline, at: number) => ([tick, now] = [deadline, at]) },
    effects: { send() {}, emit() {} },
    liveness: {
      isConnected: () => true,
      isSilent: () => isSilent,
      setSilent: (_: unknown, value: boolean) => (isSilent = value),
      onLateResponse() {},
    },
  };
  const peers = new SilentPeers(env as unknown as SilenceEnv);
  peers.watch(now, peer, { isRelayed: false, onSilent() {} });
  for (let ticks = 0; ticks < 20; ticks++) tick.target.onDeadline(now);
  for (let id = 1, last = lastPing; id <= last; id++) peers.onPong(now, peer, id);
  assert.equal(isSilent, true);
  peers.onPong(now, peer, lastPing);
  assert.equal(isSilent, false);
});
