import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import { nodeId } from "../../model/node-id.ts";
import { Peers } from "./peers.ts";

const A = nodeId("a");
const B = nodeId("b");

test("peers: a peer is connected only between onConnected and onLost", () => {
  const peers = new Peers();
  assert.equal(peers.isConnected(A), false);
  assert.ok(peers.onConnected(A, 1));
  assert.deepEqual([peers.isConnected(A), peers.isConnected(B)], [true, false]);
  peers.onLost(A);
  assert.equal(peers.isConnected(A), false);
  assert.ok(peers.onConnected(A, 1));
  assert.ok(peers.isConnected(A));
});

test("peers: an older generation of the same node is rejected", () => {
  const peers = new Peers();
  assert.ok(peers.onConnected(A, 5));
  assert.ok(!peers.onConnected(A, 4));
  peers.onLost(A);
  assert.ok(!peers.onConnected(A, 4));
  assert.equal(peers.isConnected(A), false);
  assert.ok(peers.onConnected(A, 6));
});

test("peers: slower and busier peers cost more", () => {
  const peers = new Peers();
  for (const peer of [A, B]) peers.onConnected(peer, 1);
  assert.equal(peers.cost(A), peers.cost(B));
  for (let round = 0; round < 20; round++) {
    peers.onRequestSent(A);
    peers.onResponse(A, 5);
    peers.onRequestSent(B);
    peers.onResponse(B, 1);
  }
  assert.ok(peers.cost(A) > 3 * peers.cost(B));
  for (let waiting = 0; waiting < 9; waiting++) peers.onRequestSent(B);
  assert.ok(peers.cost(B) > peers.cost(A), "the faster peer has nine pending requests");
});

test("peers: a stalled peer drops in the order and recovers when it responds", () => {
  const peers = new Peers();
  for (let round = 0; round < 50; round++) peers.onRequestSent(A);
  assert.ok(peers.cost(A) > 10 * peers.cost(B));
  for (let round = 0; round < 50; round++) peers.onResponse(A, 1000);
  const stalled = peers.cost(A);
  for (let round = 0; round < 60; round++) {
    peers.onRequestSent(A);
    peers.onResponse(A, 1);
  }
  assert.ok(peers.cost(A) < stalled / 100, `${peers.cost(A)} after ${stalled}`);
});

test("peers: a peer that just timed out ranks behind a slow one that has responded", () => {
  const peers = new Peers();
  for (let round = 0; round < 20; round++) peers.onTimeout(A, 3_000);
  peers.onResponse(A, 1);
  peers.onResponse(B, 1);
  peers.onTimeout(B, 250);
  assert.ok(peers.cost(B) > peers.cost(A));
  peers.onAbandoned(B, 1);
  assert.ok(peers.cost(B) > peers.cost(A), "the peer has not responded yet");
  peers.onResponse(B, 1);
  assert.ok(peers.cost(B) < peers.cost(A));
});

test("peers: unresponsive peers are retried in turn, regardless of their earlier latency", () => {
  const peers = new Peers();
  for (let round = 0; round < 20; round++) peers.onTimeout(B, 3_000);
  for (let turn = 0; turn < 4; turn++) {
    peers.onTimeout(A, 250);
    assert.ok(peers.cost(B) < peers.cost(A));
    peers.onTimeout(B, 250);
    assert.ok(peers.cost(A) < peers.cost(B));
  }
});

test("peers: a new connection starts with fresh statistics", () => {
  const peers = new Peers();
  peers.onConnected(A, 1);
  peers.onConnected(B, 1);
  for (let round = 0; round < 5; round++) peers.onRequestSent(A);
  for (let round = 0; round < 5; round++) peers.onResponse(A, 700);
  peers.onRead(A, 700);
  peers.onRequestSent(A);
  peers.onLost(A);
  peers.onConnected(A, 1);
  assert.equal(peers.cost(A), peers.cost(B));
  assert.equal(peers.p95Ms(A), Infinity);
  peers.onResponse(A, 0);
  assert.equal(
    peers.cost(A),
    peers.cost(B),
    "a response to a request from the old connection has no effect",
  );
});

test("peers: about 95% of reads are faster than the p95 estimate", () => {
  const peers = new Peers();
  const random = new Random(7);
  assert.equal(peers.p95Ms(A), Infinity);
  let slower = 0;
  for (let round = 0; round < 22_000; round++) {
    const elapsedMs = 1 + random.exponential(2);
    if (round >= 2_000 && elapsedMs > peers.p95Ms(A)) slower++;
    peers.onRead(A, elapsedMs);
  }
  assert.ok(slower > 20_000 * 0.045 && slower < 20_000 * 0.055, `${slower} of 20000`);
});

test("peers: the p95 estimate follows a peer that slows down and recovers", () => {
  const peers = new Peers();
  for (let round = 0; round < 100; round++) peers.onRead(A, 1);
  assert.ok(peers.p95Ms(A) < 1.25, `${peers.p95Ms(A)}`);
  for (let round = 0; round < 14; round++) peers.onRead(A, 10);
  assert.ok(peers.p95Ms(A) > 10, `${peers.p95Ms(A)}`);
  for (let round = 0; round < 240; round++) peers.onRead(A, 1);
  assert.ok(peers.p95Ms(A) < 1.25, `${peers.p95Ms(A)}`);
});

test("peers: write responses do not affect the p95 estimate, which stays within its bounds", () => {
  const peers = new Peers();
  for (let round = 0; round < 50; round++) peers.onResponse(A, 500);
  assert.equal(peers.p95Ms(A), Infinity);
  for (let round = 0; round < 500; round++) peers.onRead(A, 600_000);
  assert.equal(peers.p95Ms(A), 60_000);
  for (let round = 0; round < 5_000; round++) peers.onRead(A, 0);
  assert.ok(peers.p95Ms(A) >= 0.25 && peers.p95Ms(A) < 0.31);
});

test("peers: a peer is confirmed as of its latest acknowledged request until it disconnects", () => {
  const peers = new Peers();
  assert.ok(!peers.isConfirmedSince(A, 0));
  peers.onConnected(A, 1);
  peers.onConfirmed(A, 20);
  peers.onConfirmed(A, 10);
  assert.deepEqual([peers.isConfirmedSince(A, 20), peers.isConfirmedSince(A, 21)], [true, false]);
  peers.onLost(A);
  assert.ok(!peers.isConfirmedSince(A, 0));
});
