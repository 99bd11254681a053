/** Compares `keys-damaged` with reads of a key, for each set of damaged copies. */
import assert from "node:assert/strict";
import { afterEach, mock, test } from "node:test";
import type { NodeId } from "#src/core/model/node-id.ts";
import { Subsystems } from "#src/core/node/subsystems.ts";
import { assessCluster } from "#src/core/node/reports/cluster-health.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { TermAgreement } from "#src/core/commit-log/agreement.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { SimulatedBucket } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { conditionsOf, verdictCluster } from "../../support/simulator/runner/verdict-check.ts";

type Fault = (sim: Simulation, replicas: readonly NodeId[], client: CommandClient) => void;
type Case = readonly [name: string, replicas: number, fault: Fault, bucket?: SimulatedBucket];

const isolate: Fault = (sim, [a]) => sim.network.partition([a!]);

const CASES: readonly Case[] = [
  ["no other fault", 3, () => {}],
  ["two replicas", 2, () => {}],
  ["a cut link of the leader", 3, (sim, [a, b]) => sim.network.partition([a!], [b!])],
  ["a cut link between followers", 3, (sim, [, b, c]) => sim.network.partition([b!], [c!])],
  ["a crashed leader", 3, (sim, [a]) => sim.node(a!).crash()],
  ["a crashed follower", 3, (sim, [, b]) => sim.node(b!).crash()],
  ["a full leader", 3, (sim, [a]) => sim.node(a!).fillDisk()],
  [
    "a leader that a slow disk has replaced",
    3,
    (sim, [a], client) => {
      const probe = (): void => {
        sim.node(a!).probeDisk();
        sim.after(1_000, probe);
      };
      sim.node(a!).slowDisk(300);
      probe();
      assert.ok(sim.runUntil(() => sim.node(a!).condition!.isDiskSlow, { within: 60_000 }));
      sim.runFor(1_000);
      client.run({ kind: "put", key: "k", value: "v" }, a!);
    },
  ],
  [
    "a leader that has read it without an agreement",
    3,
    (sim, [a, b], client) => {
      mock.method(TermAgreement.prototype, "isReached", () => false);
      sim.node(a!).crash();
      sim.runFor(1_000);
      client.run({ kind: "get", key: "k" }, b!);
    },
  ],
  ["an isolated replica", 3, isolate, "siblings"],
  ["an isolated replica", 3, isolate, "strict"],
  ["a crashed replica", 3, (sim, [a]) => sim.node(a!).crash(), "siblings"],
];

afterEach(() => mock.restoreAll());

for (const [name, replicas, fault, bucket = "linearizable"] of CASES) {
  test(`damage verdict: a key of ${bucket} is reported only if reads fail, with ${name}`, (t) => {
    const findings: string[] = [];
    for (let mask = 1; mask < 1 << replicas; mask++) {
      const sim = new Simulation({ ...verdictCluster(1, 4), replicas });
      const client = new CommandClient(sim, bucket);
      const key = client.keyOf("k");
      const owners = sim.replicas(key);
      sim.runFor(1_000);
      assert.equal(client.run({ kind: "put", key: "k", value: "v" }, owners[0]!)?.status, "ok");
      sim.runFor(1_000);
      fault(sim, owners, client);
      sim.runFor(10_000);
      const up = sim.members.filter((id) => sim.node(id).isUp);
      const damaged = owners.filter((id, at) => (mask & (1 << at)) !== 0 && up.includes(id));
      for (const id of damaged) sim.node(id).damage(key);
      // The model engine has no scrub that would find the damage before a read does.
      const scrub = t.mock.method(Subsystems.prototype, "damagedRows", function (this: Subsystems) {
        return damaged.includes(this.id)
          ? [{ partition: sim.layout.partitioner.of(key), key }]
          : [];
      });
      const conditions = conditionsOf(sim, up);
      scrub.mock.restore();
      const { problems } = assessCluster(sim.layout, conditions);
      const reader = sim.client("reader");
      const entries = fault === isolate ? up.filter((id) => id !== owners[0]) : up;
      const isReadable = entries.every((id) => {
        // The read has no retries, because a failed attempt can repair the key.
        const read = reader.send(clientRequest({ operation: "get", key }), id, 0);
        sim.runUntil(() => read.isDone, { within: 10_000 });
        return read.outcome!.kind !== "failed";
      });
      if (isReadable === problems.some(({ code }) => code === "keys-damaged")) {
        const state = isReadable ? "readable" : "unreadable";
        findings.push(`the key is ${state} with damage on ${damaged.join()} of ${owners.join()}`);
      }
    }
    assert.deepEqual(findings, []);
  });
}
