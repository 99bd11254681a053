/** What is left of a deleted register, and what comes of an operation that comes after that. */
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
import { KEY, SmallCluster, valuesOf, wordOf } from "../support/small-cluster.ts";

const OWNERS = ["a", "b", "c"];
const { graceMs, scanIntervalMs } = DEFAULT_REGISTER_GC_CONFIG;
/** Beyond its rest, a tombstone goes at the next pause. */
const SOON_MS = 1_000;

test("forgetting: of a deleted register no owner has a row, once the deletion has rested", () => {
  const cluster = started();
  assert.equal(wordOf(put(cluster, 1)), "stored");
  assert.equal(wordOf(cluster.delete("a", { mode: "cas" })), "deleted");
  cluster.live(graceMs - SOON_MS);
  assert.deepEqual(holders(cluster), OWNERS);
  cluster.live(2 * SOON_MS);
  assert.deepEqual(holders(cluster), []);
  assert.deepEqual(valuesOf(cluster.get("b", { mode: "cas" })), []);
  assert.equal(wordOf(put(cluster, 2, { expected: ABSENT })), "stored");
  assert.deepEqual(valuesOf(cluster.get("c", { mode: "cas" })), ["2"]);
});

test("forgetting: a put that comes again is known while the deletion rests, and never done twice", () => {
  const cluster = started();
  const since = versionOf(put(cluster, 1)).counter;
  cluster.delete("a", { mode: "cas" });
  assert.equal(wordOf(put(cluster, 1, { since })), "stored");
  cluster.live(graceMs + SOON_MS);
  assert.deepEqual(holders(cluster), []);
  for (const at of OWNERS) assert.equal(wordOf(put(cluster, 1, { since, at })), "OUTCOME_UNKNOWN");
  // Nor does anybody know of one that cannot be dated.
  assert.equal(wordOf(put(cluster, 9, { since: 1 })), "OUTCOME_UNKNOWN");
  assert.deepEqual(valuesOf(cluster.get("b", { mode: "cas" })), []);
});

test("forgetting: a put that comes late, from a client that is gone by then, is not done", () => {
  const cluster = started();
  put(cluster, 1);
  cluster.delete("a", { mode: "cas" });
  cluster.live(graceMs + SOON_MS);
  assert.deepEqual(holders(cluster), []);
  // The client has had it done by way of another node, a minute ago.
  const context = encodeCasOptions({ operation: 1, since: 0, expected: undefined });
  const late = cluster.ask("a", { operation: "put", mode: "cas", context });
  cluster.at("a").node.abandon(cluster.now, new Set([late]));
  cluster.run();
  assert.equal(wordOf(cluster.reply(late)), "QUORUM_NOT_MET");
  assert.deepEqual(valuesOf(cluster.get("b", { mode: "cas" })), []);
});

test("forgetting: a version of before a deletion is not there any more, whoever forgot it", () => {
  const cluster = started();
  const expected = versionOf(put(cluster, 1));
  cluster.delete("a", { mode: "cas" });
  cluster.live(graceMs + SOON_MS);
  assert.equal(wordOf(put(cluster, 2, { expected })), "CONFLICT");
  assert.deepEqual(valuesOf(cluster.get("b", { mode: "cas" })), []);
});

test("forgetting: a deletion rests as long, though its home has missed it and knows an older one", () => {
  const cluster = started();
  put(cluster, 1);
  cluster.delete("a", { mode: "cas" });
  // Its ballots come to be far above those that the others will use for this key.
  const other = keyOf("locks", "another");
  for (let i = 0; i < 20; i++) cluster.put("a", `${i}`, { mode: "cas", key: other });
  cluster.live(graceMs - 3 * SOON_MS);
  for (const name of ["b", "c"]) cluster.unlink("a", name);
  const context = encodeCasOptions({ operation: 2, since: 0, expected: undefined });
  const asked = [
    cluster.ask("b", { operation: "put", mode: "cas", context }),
    cluster.ask("b", { operation: "delete", mode: "cas" }),
  ];
  cluster.live(SOON_MS);
  const args = asked.map((id) => wordOf(cluster.reply(id)));
  assert.deepEqual(args, ["stored", "deleted"]);
  for (const name of ["b", "c"]) cluster.link("a", name);
  cluster.live(4 * SOON_MS);
  // An earlier try of it was on its way until now.
  put(cluster, 2, { at: "c" });
  assert.deepEqual(valuesOf(cluster.get("b", { mode: "cas" })), []);
  cluster.live(graceMs + 2 * SOON_MS);
  assert.deepEqual(holders(cluster), []);
});

test("forgetting: what one owner missed is found by a walk over the rows", () => {
  const cluster = started();
  put(cluster, 1);
  cluster.delete("a", { mode: "cas" });
  cluster.live(graceMs + SOON_MS, "c");
  assert.ok(holders(cluster).includes("c"));
  cluster.live(SOON_MS);
  for (let waited = 0; waited < scanIntervalMs; waited += graceMs) {
    cluster.pass(graceMs);
    cluster.run();
  }
  cluster.live(graceMs + SOON_MS);
  assert.deepEqual(holders(cluster), []);
});

function started(): SmallCluster {
  const cluster = new SmallCluster();
  // Before the first vote the owners write down who they are.
  cluster.ask("a", { operation: "get", mode: "cas" });
  cluster.live(SOON_MS);
  return cluster;
}

interface Try {
  readonly since?: number;
  readonly expected?: Version;
  readonly at?: string;
}

/** The operation has the number that it writes: the same one is the same operation. */
function put(cluster: SmallCluster, operation: number, given: Try = {}): Outcome {
  const { since = 0, expected, at = "a" } = given;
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

/** Who has a row of the register. */
function holders(cluster: SmallCluster): readonly string[] {
  return OWNERS.filter((name) => {
    const member = cluster.at(name);
    const partition = ACCEPTOR_PARTITION_BASE + member.node.layout.partitioner.of(KEY);
    return member.row(partition, KEY) !== undefined;
  });
}
