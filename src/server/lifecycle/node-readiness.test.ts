import assert from "node:assert/strict";
import { test } from "node:test";
import type { RefillReport } from "../../core/cluster/rebalance/transfers/refill.ts";
import { initialLayout, resolveSettings } from "../config/node-settings.ts";
import { NodeReadiness } from "./node-readiness.ts";

const PEERS = ["n0", "n1", "n2"].map((id, index) => ({ id, address: `127.0.0.1:740${index}` }));
const SETTINGS = resolveSettings({ id: "n0", listen: "127.0.0.1:7400", peers: PEERS });
const LAYOUT = initialLayout(SETTINGS);
const REFILLED: RefillReport = {
  remaining: 0,
  completed: 0,
  rows: 0,
  checkedRows: 0,
  waitsFor: [],
  damagedAt: [],
  damagedKeys: [],
};

class Fixture {
  readonly id = SETTINGS.id;
  readonly state = "running";
  readonly logs = { recovery: { hasAllVotes: true } };
  readonly layoutWaitReason = undefined;
  hasVote = true;
  connected: readonly string[] = [];
  refill = REFILLED;
  now = 0;
  members = LAYOUT;
  readonly layout = (): typeof LAYOUT => this.members;
  readonly layouts = {
    refillReport: (): RefillReport => this.refill,
    report: (): { hasVote: boolean } => this,
  };
  readonly node: Fixture = this;
  readonly subsystems: Fixture = this;
  readonly #readiness = new NodeReadiness({
    host: this,
    config: SETTINGS.config,
    now: () => this.now,
    peers: () =>
      ["n1", "n2"].map((id) => {
        return { id, state: this.connected.includes(id) ? "connected" : "down", problem: "" };
      }),
  });

  reasonsAt(now: number): string {
    this.now = now;
    return this.#readiness.reasons.join("; ");
  }
}

test("readiness: waits 3 s for the last peer, and losing peers later has no effect", () => {
  const node = new Fixture();
  assert.equal(node.reasonsAt(0), "waiting for n1, n2");
  node.connected = ["n1"];
  assert.equal(node.reasonsAt(5_000), "waiting for n2");
  assert.equal(node.reasonsAt(8_000), "");
  node.connected = [];
  assert.equal(node.reasonsAt(9_000), "");
});

test("readiness: waits for the layout vote and the votes on commit logs", () => {
  const node = new Fixture();
  node.connected = ["n1", "n2"];
  node.hasVote = false;
  node.logs.recovery.hasAllVotes = false;
  assert.match(node.reasonsAt(0), /layout voter/);
  node.hasVote = true;
  assert.match(node.reasonsAt(1), /commit logs/);
  node.logs.recovery.hasAllVotes = true;
  assert.equal(node.reasonsAt(2), "");
});

test("readiness: the wait for peers is bounded, but the wait for a refill is not", () => {
  const node = new Fixture();
  node.refill = { ...REFILLED, remaining: 1, damagedAt: ["n2"], damagedKeys: ["b/secret"] };
  assert.doesNotMatch(node.reasonsAt(30_000), /secret/);
  assert.match(node.reasonsAt(30_000), /only copy of a key is damaged on n2; write the key/);
  node.refill = { ...REFILLED, remaining: 6, rows: 200 };
  assert.equal(node.reasonsAt(30_000), "refilling: 200 keys received");
  node.refill = REFILLED;
  assert.equal(node.reasonsAt(30_001), "");
});

test("readiness: a quorum of the own region is enough", () => {
  const peers = PEERS.map((peer, index) => ({ ...peer, region: index < 2 ? "eu" : "us" }));
  const settings = { id: "n0", listen: "127.0.0.1:7400", peers, replicas: 2 };
  const node = new Fixture();
  node.members = initialLayout(resolveSettings({ ...settings, regionReplicas: ["us=1"] }));
  node.connected = ["n2"];
  assert.equal(node.reasonsAt(0), "waiting for n1");
  assert.equal(node.reasonsAt(5_000), "waiting for n1");
  node.connected = ["n1"];
  assert.equal(node.reasonsAt(6_000), "waiting for n2");
  assert.equal(node.reasonsAt(9_000), "");
});
