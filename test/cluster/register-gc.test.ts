/** Garbage collection of deleted CAS registers, and operations that arrive after it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFAULT_REGISTER_GC_CONFIG } from "#src/core/consensus/cas/register-gc.ts";
import { ACCEPTOR_PARTITION_BASE } from "#src/core/consensus/cas/acceptor-store.ts";
import { keyOf } from "#src/core/model/ring/key.ts";
import {
  ABSENT,
  encodeCasOptions,
  type Version,
  decodeVersion,
} from "#src/core/protocol/cas-options.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { KEY, SmallCluster, valuesOf, kindOrCode } from "../support/small-cluster.ts";

const OWNERS = ["a", "b", "c"];
const { graceMs, scanIntervalMs } = DEFAULT_REGISTER_GC_CONFIG;
/** A tombstone is collected within this time after its grace period ends. */
const SOON_MS = 1_000;

test("register GC: removes a deleted register from all replicas after the grace period", () => {
  const cluster = started();
  assert.equal(kindOrCode(put(cluster, 1)), "stored");
  assert.equal(kindOrCode(cluster.delete("a", { mode: "cas" })), "deleted");
  cluster.runFor(graceMs - SOON_MS);
  assert.deepEqual(holders(cluster), OWNERS);
  cluster.runFor(2 * SOON_MS);
  assert.deepEqual(holders(cluster), []);
  assert.deepEqual(valuesOf(cluster.get("b", { mode: "cas" })), []);
  assert.equal(kindOrCode(put(cluster, 2, { expected: ABSENT })), "stored");
  assert.deepEqual(valuesOf(cluster.get("c", { mode: "cas" })), ["2"]);
});

test("register GC: a retried put is recognized during the grace period and never applied twice", () => {
  const cluster = started();
  const since = versionOf(put(cluster, 1)).counter;
  cluster.delete("a", { mode: "cas" });
  assert.equal(kindOrCode(put(cluster, 1, { since })), "stored");
  cluster.runFor(graceMs + SOON_MS);
  assert.deepEqual(holders(cluster), []);
  for (const at of OWNERS) {
    assert.equal(kindOrCode(put(cluster, 1, { since, at })), "OUTCOME_UNKNOWN");
  }
  // Any other put that started before the collected deletion is also reported as unknown.
  assert.equal(kindOrCode(put(cluster, 9, { since: 1 })), "OUTCOME_UNKNOWN");
  assert.deepEqual(valuesOf(cluster.get("b", { mode: "cas" })), []);
});

test("register GC: a late put from a disconnected client is not applied", () => {
  const cluster = started();
  put(cluster, 1);
  cluster.delete("a", { mode: "cas" });
  cluster.runFor(graceMs + SOON_MS);
  assert.deepEqual(holders(cluster), []);
  // The client already completed this operation through another node before the delete.
  const context = encodeCasOptions({ operation: 1, since: 0, expected: undefined });
  const late = cluster.submit("a", { operation: "put", mode: "cas", context });
  cluster.at("a").node.abandon(cluster.now, new Set([late]));
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(late)), "QUORUM_NOT_MET");
  assert.deepEqual(valuesOf(cluster.get("b", { mode: "cas" })), []);
});

test("register GC: a version from before the delete still conflicts after collection", () => {
  const cluster = started();
  const expected = versionOf(put(cluster, 1));
  cluster.delete("a", { mode: "cas" });
  cluster.runFor(graceMs + SOON_MS);
  assert.equal(kindOrCode(put(cluster, 2, { expected })), "CONFLICT");
  assert.deepEqual(valuesOf(cluster.get("b", { mode: "cas" })), []);
});

test("register GC: a delete gets its full grace period even if the preferred coordinator missed it", () => {
  const cluster = started();
  put(cluster, 1);
  cluster.delete("a", { mode: "cas" });
  // Raise the ballots of a far above those that the others will use for this key.
  const other = keyOf("locks", "another");
  for (let i = 0; i < 20; i++) cluster.put("a", `${i}`, { mode: "cas", key: other });
  cluster.runFor(graceMs - 3 * SOON_MS);
  for (const name of ["b", "c"]) cluster.disconnect("a", name);
  const context = encodeCasOptions({ operation: 2, since: 0, expected: undefined });
  const requested = [
    cluster.submit("b", { operation: "put", mode: "cas", context }),
    cluster.submit("b", { operation: "delete", mode: "cas" }),
  ];
  cluster.runFor(SOON_MS);
  const outcomes = requested.map((id) => kindOrCode(cluster.reply(id)));
  assert.deepEqual(outcomes, ["stored", "deleted"]);
  for (const name of ["b", "c"]) cluster.connect("a", name);
  cluster.runFor(4 * SOON_MS);
  // A delayed earlier attempt of the same put arrives now.
  put(cluster, 2, { at: "c" });
  assert.deepEqual(valuesOf(cluster.get("b", { mode: "cas" })), []);
  cluster.runFor(graceMs + 2 * SOON_MS);
  assert.deepEqual(holders(cluster), []);
});

test("register GC: the periodic scan collects a tombstone that one replica still has", () => {
  const cluster = started();
  put(cluster, 1);
  cluster.delete("a", { mode: "cas" });
  cluster.runFor(graceMs + SOON_MS, "c");
  assert.ok(holders(cluster).includes("c"));
  cluster.runFor(SOON_MS);
  for (let waited = 0; waited < scanIntervalMs; waited += graceMs) {
    cluster.advance(graceMs);
    cluster.run();
  }
  cluster.runFor(graceMs + SOON_MS);
  assert.deepEqual(holders(cluster), []);
});

function started(): SmallCluster {
  const cluster = new SmallCluster();
  // The replicas register as voters before the first vote.
  cluster.submit("a", { operation: "get", mode: "cas" });
  cluster.runFor(SOON_MS);
  return cluster;
}

interface Try {
  readonly since?: number;
  readonly expected?: Version;
  readonly at?: string;
}

/** The operation ID is also the value, so reusing a number retries the same operation. */
function put(cluster: SmallCluster, operation: number, options: Try = {}): Outcome {
  const { since = 0, expected, at = "a" } = options;
  const request: Partial<ClientRequest> = {
    mode: "cas",
    context: encodeCasOptions({ operation, since, expected }),
  };
  return cluster.put(at, `${operation}`, request);
}

function versionOf(outcome: Outcome): Version {
  assert.equal(outcome.kind, "stored");
  return decodeVersion(outcome.kind === "stored" ? outcome.context : new Uint8Array())!;
}

/** Returns the replicas that have a row for the register. */
function holders(cluster: SmallCluster): readonly string[] {
  return OWNERS.filter((name) => {
    const member = cluster.at(name);
    const partition = ACCEPTOR_PARTITION_BASE + member.node.layout.partitioner.of(KEY);
    return member.row(partition, KEY) !== undefined;
  });
}
