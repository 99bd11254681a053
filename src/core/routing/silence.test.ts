import assert from "node:assert/strict";
import { test } from "node:test";
import type { Deadline } from "../base/deadlines.ts";
import { nodeId } from "../model/node-id.ts";
import { SilentPeers, type SilenceEnv } from "./silence.ts";

const PEER = nodeId("b");

/** Forwards a request to a peer that never responds, until the peer counts as silent. */
function awaitSilence(largeWriteMs: number) {
  const state = { lastPing: 0, now: 0, isSilent: false };
  let tick!: Deadline;
  const env = {
    layout: () => ({ regionOf: () => "" }),
    onSlowPong() {},
    nextId: () => ++state.lastPing,
    deadlines: { set: (deadline: Deadline, at: number) => ([tick, state.now] = [deadline, at]) },
    effects: { send() {}, emit() {} },
    liveness: {
      isConnected: () => true,
      isSilent: () => state.isSilent,
      setSilent: (_: unknown, value: boolean) => (state.isSilent = value),
      onLateResponse() {},
    },
  };
  const peers = new SilentPeers(env as unknown as SilenceEnv);
  peers.watch(0, PEER, { isRelayed: false, largeWriteMs: () => largeWriteMs, onSilent() {} });
  while (!state.isSilent) tick.target.onDeadline(state.now);
  return { peers, state, tick };
}

test("silence: a peer stays silent while it answers the pings that have waited for it", () => {
  const { peers, state } = awaitSilence(0);
  for (let id = 1, last = state.lastPing; id <= last; id++) peers.onPong(state.now, PEER, id);
  assert.equal(state.isSilent, true);
  peers.onPong(state.now, PEER, state.lastPing);
  assert.equal(state.isSilent, false);
});

test("silence: a large write extends the limit by up to a second", () => {
  const [usual, ...longer] = [0, 400, 60_000].map((ms) => awaitSilence(ms).state.now);
  assert.deepEqual(longer, [usual! + 400, usual! + 1_000]);
});

test("silence: a silent peer is still pinged while other responses of it arrive", () => {
  const { peers, state, tick } = awaitSilence(0);
  const { lastPing } = state;
  peers.onResponse(PEER);
  tick.target.onDeadline(state.now);
  assert.equal(state.lastPing, lastPing + 1);
});
