/** The situations in which equal roots replace quorum reads, and those in which they must not. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyHash, leafOf } from "#src/core/storage/merkle-tree.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { SimulatedCommand, Reply } from "#src/sim/cluster/commands.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

const READS = new Set(["read", "range-read", "index-read", "collection"]);
const RANGE: SimulatedCommand = { kind: "range", key: '["a"]', reverse: false, limit: 3 };

const tuple = (index: number): string => `["a",${index}]`;
const put = (key: string, value: string) => ({ kind: "put", key, value }) as const;

/** Three nodes without hints, in the order in which they coordinate the keys of slot `a`. */
function started() {
  const config = { hintedHandoff: false };
  const network = { ...RELIABLE_NETWORK, inOrder: true };
  const sim = new Simulation({ seed: 7, nodes: 3, network, config });
  sim.runFor(1_000);
  const client = new CommandClient(sim, "linearizable");
  const [first, second] = sim.replicas(client.keyOf(tuple(0)));
  const sent: string[] = [];
  sim.observe({ onSend: (_from, _to, { kind }) => void sent.push(kind) });
  const run = (command: SimulatedCommand, node = first!): Reply => {
    const entry = client.run(command, node)!;
    assert.equal(entry.status, "ok");
    return entry.reply!;
  };
  const write = (key: string): void => client.send(put(key, "busy"), first!, {}, () => write(key));
  return {
    sim,
    client,
    first: first!,
    run,
    writeForever: write,
    values: () => run(RANGE).parts!.map(([, value]) => value),
    /** Returns the number of reads of rows that were sent since the last call. */
    takeReads: () => sent.splice(0).filter((kind) => READS.has(kind)).length,
    /** The first node misses these writes. Nothing repairs it until the result is called. */
    missWrites: (commands: readonly SimulatedCommand[]) => {
      const repair = dropMessages(sim, ({ kind }) => kind === "anti-entropy");
      sim.node(first!).crash();
      for (const command of commands) run(command, second);
      sim.runFor(1_000);
      sim.node(first!).restart();
      sim.runFor(5_000);
      return repair;
    },
  };
}

function scriptOf(...names: readonly string[]): SimulatedCommand {
  const commands = names.map((name) => ({ kind: "get", key: `{a}${name}` }) as const);
  return { kind: "script", commands, commits: true };
}

test("agreement: a busy leader reads no new key, range or large collection from a quorum", () => {
  const { sim, run, values, writeForever, takeReads } = started();
  for (const name of ["x", "y", "z"]) writeForever(`{a}${name}`);
  sim.runFor(100);
  assert.ok(takeReads() > 0);
  run(put(tuple(0), "new"));
  assert.deepEqual(values(), ["new"]);
  run(scriptOf("absent"));
  for (let at = 0; at < 40; at++) {
    const steps = [{ kind: "put", name: `${at}`, value: "v", when: "always" }] as const;
    run({ kind: "mutate", key: "{a}hash", type: "hash", steps });
  }
  assert.equal(takeReads(), 0);
});

test("agreement: it outlasts a change of the settings of another bucket", () => {
  const { sim, first, run, takeReads } = started();
  for (const name of ["x", "y"]) run(put(`{a}${name}`, "v"));
  const { epoch } = sim.layout;
  sim.changeBucket("other", { ttlMs: 1_000 }, first);
  sim.runFor(100);
  assert.equal(sim.layoutOf(first).epoch, epoch + 1);
  takeReads();
  run(put("{a}new", "v"));
  assert.equal(takeReads(), 0);
});

test("agreement: a leader that only reads gets one too", () => {
  const { values, takeReads } = started();
  values();
  assert.ok(takeReads() > 0);
  values();
  assert.equal(takeReads(), 0);
});

test("agreement: a leader that has missed a write gets one by a repair of a busy leaf", () => {
  const { sim, client, run, missWrites, takeReads } = started();
  const leaf = (name: string): number => leafOf(keyHash(client.keyOf(name)));
  let neighbor = 0;
  while (leaf(`{a}${neighbor}`) !== leaf("{a}missed")) neighbor++;
  const repair = missWrites([put("{a}missed", "1")]);
  const readsOfNewKey = (count: number): number => {
    run(put(`{a}${neighbor}`, "busy"));
    sim.runFor(500);
    takeReads();
    run(scriptOf(`new ${count}`));
    return takeReads();
  };
  assert.ok(readsOfNewKey(0) > 0);
  repair();
  for (let count = 1; readsOfNewKey(count) > 0; count++) assert.ok(count < 60);
  assert.deepEqual(run({ kind: "get", key: "{a}missed" }).values, ["1"]);
});

test("agreement: a leader repairs a row that is damaged afterwards", () => {
  const { sim, client, first, run, values } = started();
  for (const index of [0, 1]) run(put(tuple(index), `v${index}`));
  sim.runFor(1_000);
  sim.node(first).damage(client.keyOf(tuple(1)));
  assert.deepEqual(values(), ["v0", "v1"]);
});

test("agreement: a leader that has missed writes returns them", () => {
  const { sim, run, values, missWrites } = started();
  run(put(tuple(0), "old"));
  assert.deepEqual(values(), ["old"]);
  missWrites([put(tuple(0), "new"), put(tuple(1), "added"), put("{a}x", "added")]);
  run(put("{a}other", "1"));
  assert.deepEqual(values(), ["new", "added"]);
  sim.runFor(100);
  assert.deepEqual(run(scriptOf("x", "y", "z")).replies![0]!.values, ["added"]);
});
