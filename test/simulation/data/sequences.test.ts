/**
 * With strict quorums, commands in sequence act as on one server, even if their coordinator has
 * missed earlier ones.
 *
 * In each scenario a node is down for some commands, and coordinates the next ones before its hints
 * arrive. Checker `sequences` compares every reply, and the final state, with a single server.
 * The scenarios with checks need a linearizable bucket, and use checker `serializability`.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sequences } from "../../support/simulator/checks/commands/sequences.ts";
import { serializability } from "../../support/simulator/checks/commands/serializability.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import {
  type SimulatedCommand,
  type CommandEntry,
  type KeyCommand,
  keysOf,
  readAll,
  type Step,
  type ValueType,
} from "#src/sim/cluster/commands.ts";
import { Simulation } from "#src/sim/index.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { encodeScript } from "#src/sim/cluster/script.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

interface Sequence {
  /** These commands reach all replicas. */
  readonly before?: readonly SimulatedCommand[];
  /** One replica misses these commands. */
  readonly missed: readonly SimulatedCommand[];
  /** The time for which that replica then stays down. */
  readonly downMs?: number;
  /** These commands follow as soon as that replica is back. */
  readonly after: readonly SimulatedCommand[];
}

const HOUR_MS = 3_600_000;
const HINT_DELAY_MS = 5_000;
const NODES = ["n1", "n2", "n3"];
const key = "k";
/** These names fill several chunks. */
const MANY = "abcdefgh".split("");
const TUPLE = '["ada","cart"]';

const mutate = (type: ValueType | undefined, ...steps: Step[]): KeyCommand => {
  return { kind: "mutate", key, type, steps };
};
const putParts = (type: ValueType, value: string, names: readonly string[]): KeyCommand => {
  return mutate(type, ...names.map((name): Step => ({ kind: "put", name, value, when: "always" })));
};
const set = (value: string): KeyCommand => ({ kind: "put", key, value });
const del: KeyCommand = { kind: "delete", key };
const expire = (ms: number): KeyCommand => mutate(undefined, { kind: "expire-after", ms });
const persist = mutate(undefined, { kind: "expire-at", untilMs: 0 });
const incrBy = (amount: number): KeyCommand => {
  return mutate("text", { kind: "add", name: "", amount, arithmetic: "integer" });
};
const hset = (...names: string[]): KeyCommand => putParts("hash", names.join(""), names);
const sadd = (...names: string[]): KeyCommand => putParts("set", "", names);
const zadd = (score: number, name: string): KeyCommand =>
  putParts("sorted-set", `${score}`, [name]);
const remove = (type: ValueType, name: string): KeyCommand =>
  mutate(type, { kind: "remove", name });
const rpush = (value: string): KeyCommand => mutate("list", { kind: "push", end: "last", value });
const lpop = mutate("list", {
  kind: "pop",
  select: { kind: "range", range: { by: "rank", start: 0, stop: 0 } },
});
const script = (...commands: KeyCommand[]): SimulatedCommand => ({
  kind: "script",
  commands,
  commits: true,
});
const batch = (value: string, ttlMs = 0): SimulatedCommand => {
  return { kind: "batch", commands: [{ kind: "put", key: TUPLE, value, ...(ttlMs && { ttlMs }) }] };
};

const SEQUENCES: Readonly<Record<string, Sequence>> = {
  "a write keeps the fields of a hash whose TTL was extended": {
    before: [hset("user"), expire(1_000)],
    missed: [expire(HOUR_MS)],
    downMs: 1_000,
    after: [hset("seen")],
  },
  "a write keeps the chunks of a hash whose TTL was removed": {
    before: [hset(...MANY), expire(1_000)],
    missed: [persist],
    downMs: 1_000,
    after: [hset("seen")],
  },
  "an increment continues a counter whose TTL was extended": {
    before: [incrBy(5), expire(1_000)],
    missed: [expire(HOUR_MS)],
    downMs: 1_000,
    after: [incrBy(1)],
  },
  "an old value does not come back when its successor expires": {
    missed: [set("old")],
    after: [{ kind: "put", key, value: "new", ttlMs: 1_000 }],
  },
  "a check of a key sees a put that its coordinator has missed": {
    before: [set("old"), { kind: "get", key }],
    missed: [set("new")],
    after: [{ kind: "batch", checks: [key], commands: [{ kind: "delete", key }] }],
  },
  "a check of a large collection sees a member that its coordinator has missed": {
    before: [sadd(...MANY), { kind: "preview", commands: [readAll(key)] }],
    missed: [remove("set", "h")],
    after: [{ kind: "batch", checks: [key], commands: [{ kind: "put", key, value: "empty" }] }],
  },
  "a check of a range sees a key that its coordinator has missed": {
    before: [{ kind: "range", key: '["ada"]', reverse: false, limit: 10 }],
    missed: [{ kind: "put", key: '["ada","order"]', value: "phantom" }],
    after: [
      {
        kind: "batch",
        checks: ['["ada"]'],
        commands: [{ kind: "put", key: TUPLE, value: "first" }],
      },
    ],
  },
  "a check of a range holds although its coordinator has missed what the client read": {
    missed: [batch("seen"), { kind: "range", key: '["ada"]', reverse: false, limit: 10 }],
    after: [{ kind: "batch", checks: ['["ada"]'], commands: [{ kind: "delete", key: TUPLE }] }],
  },
  "an old value does not come back when its successor from a batch expires": {
    missed: [batch("old")],
    after: [batch("new", 1_000)],
  },
  "a put resets a counter": { missed: [incrBy(5)], after: [set("0")] },
  "a put removes the TTL": { missed: [set("a"), expire(HOUR_MS)], after: [set("b")] },
  "a put leaves no sibling": { missed: [set("a")], after: [set("b")] },
  "a put replaces a hash": { missed: [hset(...MANY)], after: [set("b"), del] },
  "a put in a script resets a counter": { missed: [incrBy(5)], after: [script(set("0"))] },
  "an increment returns the current value": { missed: [incrBy(5)], after: [incrBy(1)] },
  "an increment adds to the last put": {
    before: [incrBy(5)],
    missed: [set("100")],
    after: [incrBy(1)],
  },
  "a write to a deleted hash does not inherit its TTL": {
    before: [hset("a"), expire(HOUR_MS)],
    missed: [del],
    after: [hset("b")],
  },
  "a write of another type is rejected": { missed: [hset("a")], after: [sadd("a")] },
  "a delete removes the latest members": { missed: [sadd(...MANY)], after: [del] },
  "a removal finds the latest member": { missed: [sadd("a")], after: [remove("set", "a")] },
  "a lower score replaces a higher one": { missed: [zadd(2, "a")], after: [zadd(1, "a")] },
  "a list keeps its order": {
    before: [rpush("a")],
    missed: [rpush("b"), rpush("c"), lpop],
    after: [rpush("d"), lpop],
  },
};

for (const [title, sequence] of Object.entries(SEQUENCES)) {
  test(`sequences: ${title}`, () => {
    // Any replica coordinates a put, but only the first one coordinates a mutation.
    // A replica that forwards a command sends its digest along.
    for (const stale of NODES) {
      for (const via of NODES) assert.deepEqual(violationsOf(sequence, stale, via), []);
    }
  });
}

test("sequences: a write whose read has timed out writes nothing, and can be retried", () => {
  for (const stale of NODES) {
    const sim = new Simulation({
      seed: 1,
      nodes: 3,
      config: { hintDeliveryDelayMs: HINT_DELAY_MS },
    });
    const client = new CommandClient(sim, "strict");
    const others = sim.nodes.filter((node) => node !== stale);
    sim.runFor(100);
    sim.node(stale).stop();
    sim.runFor(100);
    assert.equal(client.run(incrBy(5), others[0]!)?.status, "ok");
    sim.node(stale).restart();
    sim.runFor(50);
    // The other replicas return in the last quarter of the timeout, which is left for the commit.
    for (const node of others) sim.node(node).pause();
    sim.after(850, () => {
      for (const node of others) sim.node(node).resume();
    });
    assert.equal(client.run(incrBy(1), stale, { forwarded: true })?.status, "ok");
    sim.runFor(4 * HINT_DELAY_MS);
    for (const node of sim.nodes) client.run({ kind: "get", key }, node);
    assert.deepEqual(sequences(sim).finish(sim), []);
  }
});

test("sequences: a write that a pause has delayed beyond its timeout is not committed", () => {
  const { sim, client, replicas } = started();
  const [first, second] = replicas;
  client.run(sadd("kept"), first);
  const ended = sendUntilReading(sim, client, sadd("m"), first, first);
  sim.node(first).pause();
  ended();
  assert.equal(client.run(sadd("m"), second)?.status, "ok");
  assert.equal(client.run(remove("set", "m"), second)?.status, "ok");
  sim.node(first).resume();
  sim.runFor(4 * HINT_DELAY_MS);
  assert.deepEqual(client.run(readAll(key), second)?.reply?.parts?.length, 1);
});

test("sequences: a write without a read quorum reports no error of its outdated row", () => {
  const { sim, client, replicas } = started();
  const [stale, second, third] = replicas;
  client.run(sadd("a"), stale);
  whileDown(sim, stale, () => client.run(del, second));
  sim.node(third).stop();
  sim.runFor(20);
  const ended = sendUntilReading(sim, client, incrBy(1), stale, stale);
  sim.node(second).crash();
  ended();
  assert.deepEqual(sequences(sim).finish(sim), []);
});

for (const [title, removal] of [
  ["removal", remove("set", "m")],
  ["removal in a script", script(remove("set", "m"))],
] as const) {
  test(`sequences: a repeated ${title} is acknowledged only once W replicas store it`, () => {
    const { sim, client, replicas } = started();
    const [first] = replicas;
    client.run(sadd("kept", "m"), first);
    sim.runFor(100);
    const deliver = dropMessages(sim, ({ kind }) => kind === "write" || kind === "read-repair");
    client.send(removal, first, { w: 1 }, () => {});
    sim.runFor(30);
    assert.equal(client.run(removal, first)!.status, "info");
    deliver();
  });
}

test("sequences: thousands of queued scripts can time out at once", () => {
  const { sim, client, replicas } = started();
  const [first] = replicas;
  const stored = client.keyOf(key);
  const value = encodeScript([clientRequest({ operation: "get", key: stored })], true);
  const sender = sim.client("sender", { bypassThrottle: true });
  for (let count = 0; count < 4_000; count++) {
    sender.send(clientRequest({ operation: "transaction", key: stored, value }), first, 0);
  }
  sim.runFor(20);
  sim.node(first).pause();
  sim.runFor(4_500);
  sim.node(first).resume();
  sim.runFor(1_000);
  assert.deepEqual(sim.exceptions, []);
  assert.equal(sim.requestsInFlight(first), 0);
});

for (const [title, command] of [
  ["a counter", incrBy(1)],
  ["a large collection", sadd(...Array.from({ length: 100 }, (_, index) => `m${index}`))],
] as const) {
  test(`sequences: a forwarded write to ${title} needs no read if the digests match`, () => {
    const { sim, client, replicas } = started();
    const [first, second, third] = replicas;
    sim.node(third).stop();
    for (let count = 0; count < 2; count++) client.run(command, first);
    const sent: string[] = [];
    sim.observe({ onSend: (_from, _to, message) => void sent.push(JSON.stringify(message)) });
    assert.equal(client.run(command, second)?.status, "ok");
    assert.doesNotMatch(sent.join(""), /"kind":"(read|collection-compare)"/);
  });
}

/** Returns three nodes that have no data yet. The first replica coordinates mutations. */
function started(): { sim: Simulation; client: CommandClient; replicas: [NodeId, NodeId, NodeId] } {
  const sim = new Simulation({ seed: 1, nodes: 3, config: { hintDeliveryDelayMs: HINT_DELAY_MS } });
  const client = new CommandClient(sim, "strict");
  sim.runFor(100);
  const [first, second, third] = sim.replicas(client.keyOf(key));
  return { sim, client, replicas: [first!, second!, third!] };
}

function whileDown(sim: Simulation, node: string, act: () => void): void {
  sim.runFor(100);
  sim.node(node).stop();
  sim.runFor(100);
  act();
  sim.node(node).restart();
  sim.runFor(50);
}

/** Runs a write until its coordinator prepares it. The returned function runs it to its end. */
function sendUntilReading(
  sim: Simulation,
  client: CommandClient,
  command: SimulatedCommand,
  node: string,
  coordinator: NodeId,
): () => CommandEntry {
  sim.runFor(10);
  let entry: CommandEntry | undefined;
  client.send(command, node, {}, (ended) => (entry = ended));
  sim.runUntil(() => sim.openRequests(coordinator) >= 2, { within: 100 });
  return () => {
    sim.runUntil(() => entry !== undefined, { within: 20_000 });
    return entry!;
  };
}

function violationsOf(sequence: Sequence, stale: string, via: string): readonly string[] {
  const { before = [], missed, downMs = 0, after } = sequence;
  const hasChecks = after.some((command) => "checks" in command);
  const sim = new Simulation({
    seed: 1,
    nodes: 3,
    config: { hintDeliveryDelayMs: HINT_DELAY_MS },
    collections: { rowLimits: { parts: 3, bytes: 1_024 } },
  });
  const client = new CommandClient(sim, hasChecks ? "linearizable" : "strict");
  const run = (commands: readonly SimulatedCommand[], node: string): void => {
    for (const command of commands) assert.equal(client.run(command, node)?.status, "ok");
  };
  const other = sim.nodes.find((node) => node !== stale)!;
  sim.runFor(100);
  run(before, other);
  sim.runFor(100);
  sim.node(stale).stop();
  sim.runFor(100);
  run(missed, other);
  sim.runFor(downMs);
  sim.node(stale).restart();
  sim.runFor(50);
  if (!hasChecks) assert.notDeepEqual(sim.hints, [], "the hints must be late");
  run(after, via);
  sim.runFor(4 * HINT_DELAY_MS);
  assert.deepEqual(sim.hints, []);
  const [written] = keysOf(after[0]!);
  for (const node of sim.nodes) run([{ kind: "get", key: written! }], node);
  if (written === key) for (const node of sim.nodes) run([readAll(key)], node);
  const checker = hasChecks ? serializability(sim) : sequences(sim);
  const violations = checker.finish(sim);
  if (violations.length === 0) assert.ok(checker.checked >= sim.commandHistory.length);
  return violations;
}

test("sequences: a read that spans two outages asks the replica that has returned", () => {
  const sim = new Simulation({ seed: 1, nodes: 3, config: { hintDeliveryDelayMs: HINT_DELAY_MS } });
  const client = new CommandClient(sim, "strict");
  sim.runFor(100);
  const [stale, second, third] = sim.replicas(client.keyOf(key)) as [NodeId, NodeId, NodeId];
  sim.node(stale).stop();
  sim.runFor(100);
  client.run(incrBy(5), second);
  sim.node(stale).restart();
  sim.runFor(50);
  sim.node(third).stop();
  sim.runFor(20);
  const stopDropping = dropMessages(sim, ({ kind }, _to, from) => {
    return kind === "anti-entropy" || (from === second && kind === "read-response");
  });
  let ended: CommandEntry | undefined;
  client.send(incrBy(1), stale, {}, (entry) => (ended = entry));
  sim.runFor(10);
  sim.node(third).restart();
  sim.runFor(100);
  sim.node(second).crash();
  sim.runUntil(() => ended !== undefined, { within: 20_000 });
  stopDropping();
  assert.equal(ended?.status, "ok");
  assert.deepEqual(sequences(sim).finish(sim), []);
});
