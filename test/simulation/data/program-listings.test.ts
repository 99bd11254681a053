/** Programs that list keys, on a stale coordinator and among concurrent writes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Steps } from "#src/core/base/steps.ts";
import { utf8Encode } from "#src/core/base/utf8.ts";
import { RANGE_END } from "#src/core/protocol/range.ts";
import { type ClientRequest, clientRequest } from "#src/core/protocol/requests.ts";
import { ProgramListings } from "#src/core/plans/program-listings.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import { encodeScript, outcomesOf } from "#src/sim/cluster/script.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { patchMethod } from "../../support/simulator/bugs/patch.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

type Bucket = "linearizable" | "strict";

/** Three nodes without hints and anti-entropy. */
function started(bucket: Bucket) {
  const config = { hintedHandoff: false };
  const network = { ...RELIABLE_NETWORK, inOrder: true };
  const buckets = { [bucket]: { group: bucket } };
  const sim = new Simulation({ seed: 7, nodes: 3, network, config, buckets });
  sim.runFor(1_000);
  dropMessages(sim, ({ kind }) => kind === "anti-entropy");
  const client = sim.client("commands", { bypassThrottle: true });
  const key = keyIn(bucket, "any");
  const [first = "", second = ""] = sim.replicas(key);
  /** Runs the scripts at the same time, and returns the first reply of each. */
  const runAll = (scripts: readonly (readonly ClientRequest[])[], node = first): string[][] => {
    const calls = scripts.map((requests) => {
      const fields = { key: requests.at(-1)!.key, bucket, value: encodeScript(requests, true) };
      return client.send(clientRequest({ operation: "transaction", ...fields }), node, 3);
    });
    sim.runUntil(() => calls.every(({ isDone }) => isDone), { within: 20_000 });
    return calls.map(({ outcome }) => {
      assert.ok(outcome?.kind === "result", JSON.stringify(outcome));
      return outcomesOf(outcome.result)[0]!.reply as string[];
    });
  };
  const listing = (limit = 100): ClientRequest => {
    const body = { from: "", to: RANGE_END, reverse: false, limit };
    return clientRequest({ operation: "range", key, body });
  };
  return {
    sim,
    first,
    runAll,
    listing,
    list: (limit?: number) => runAll([[listing(limit)]])[0],
    put: (name: string, ttlMs = 0) =>
      clientRequest({ operation: "put", key: keyIn(bucket, name), value: utf8Encode("v"), ttlMs }),
    missWrites: (requests: readonly ClientRequest[]) => {
      sim.runFor(1_000);
      sim.node(first).crash();
      runAll([requests], second);
      sim.runFor(1_000);
      sim.node(first).restart();
      sim.runFor(5_000);
    },
  };
}

function* alwaysCurrent(): Steps<boolean> {
  yield 0;
  return true;
}

function listOnStaleNode(bucket: Bucket): unknown {
  const { runAll, put, list, missWrites } = started(bucket);
  runAll([[put("a"), put("c"), put("d")]]);
  missWrites([clientRequest({ operation: "delete", key: keyIn(bucket, "a") }), put("b")]);
  return list(2);
}

/** Each script lists the keys, and then creates one. */
function concurrentCounts(bucket: Bucket): unknown {
  const { runAll, put, listing } = started(bucket);
  const lists = runAll(["a", "b", "c", "d", "e"].map((name) => [listing(), put(name)]));
  return lists.map(({ length }) => length).sort((one, other) => one - other);
}

for (const bucket of ["linearizable", "strict"] as const) {
  for (const [title, run, expected] of [
    ["a stale coordinator lists the keys of a quorum", listOnStaleNode, ["b", "c"]],
    ["concurrent programs miss none of each other's keys", concurrentCounts, [0, 1, 2, 3, 4]],
  ] as const) {
    test(`program listings, ${bucket}: ${title}`, (t) => {
      assert.deepEqual(run(bucket), expected);
      t.after(patchMethod(ProgramListings.prototype, "isCurrent", () => alwaysCurrent));
      assert.notDeepEqual(run(bucket), expected);
    });
  }

  test(`program listings, ${bucket}: a damaged row is listed, and an expired key is not`, () => {
    const { sim, first, runAll, put, list } = started(bucket);
    runAll([[put("a"), put("b", 900), put("c")]]);
    sim.runFor(1_000);
    assert.deepEqual(list(), ["a", "c"]);
    sim.node(first).damage(keyIn(bucket, "c"));
    assert.deepEqual(list(), ["a", "c"]);
  });
}
