/** Longer scenarios of the commit log. Those of its safety rules are in test/quick/consensus/. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { SimulatedCommand, CommandEntry } from "#src/sim/cluster/commands.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import { headerKeyOf } from "#src/core/model/keys/key.ts";
import { recordBytesOf } from "#src/core/storage/row.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { KEY, logCluster } from "../../support/scenarios/log-cluster.ts";
import { trustOwnClocks } from "../../support/scenarios/own-clocks.ts";

test("commit log: a write survives its leader, although no other node has it in its rows", () => {
  const { sim, client, first, second, third, put, get, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  sim.node(first).crash();
  for (const node of [second, third]) assert.equal(sim.row(node, client.keyOf(KEY)), undefined);
  const crashedAt = sim.now;
  assert.deepEqual(get(third), ["1"]);
  assert.ok(sim.now - crashedAt < 150, `the next leader took ${sim.now - crashedAt} ms`);
  check();
});

test("commit log: an abandoned entry reaches the rows without a request", () => {
  const { sim, client, first, second, third, put } = logCluster();
  assert.equal(put(first, "1"), "ok");
  sim.node(first).crash();
  sim.runFor(2_500);
  for (const node of [second, third]) assert.ok(sim.row(node, client.keyOf(KEY)));
});

test("commit log: a leader that was paused does not answer from its old rows", () => {
  const { sim, first, second, run, put, get, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  sim.node(first).pause();
  sim.runFor(10_000);
  assert.equal(put(second, "2"), "ok");
  sim.network.partition([first]);
  sim.node(first).resume();
  const { call, reply } = run(first, { kind: "get", key: KEY });
  assert.equal(call.attempts[0]!.failure, "QUORUM_NOT_MET");
  assert.deepEqual(reply?.values, ["2"], "the client has asked another node");
  sim.network.heal();
  sim.runFor(5_000);
  assert.deepEqual(get(first), ["2"]);
  check();
});

test("commit log: writes to one key share entries, and each has its own fencing token", () => {
  const commands = {
    text: (value: string): SimulatedCommand => ({ kind: "put", key: KEY, value }),
    "large hash": (name: string): SimulatedCommand => {
      const steps = [{ kind: "put", name, value: name, when: "always" }] as const;
      return { kind: "mutate", key: KEY, type: "hash", steps };
    },
  };
  for (const [name, commandOf] of Object.entries(commands)) {
    const { sim, client, first, run, check } = logCluster();
    for (let at = 0; at < 80; at++) assert.equal(run(first, commandOf(`old ${at}`)).status, "ok");
    const sequences = new Set<number>();
    sim.observe({
      onSend: (_from, _to, message) => {
        assert.notEqual(message.kind, "collection", "the key is read only once in a term");
        for (const each of message.kind === "commit-log" ? message.messages : []) {
          if (each.kind === "log-accept") sequences.add(each.sequence);
        }
      },
    });
    const tokens: (number | undefined)[] = [];
    for (let at = 0; at < 40; at++) {
      client.send(commandOf(`new ${at}`), first, {}, ({ token }) => tokens.push(token));
    }
    assert.ok(sim.runUntil(() => tokens.length === 40, { within: 1_000 }));
    assert.ok(!tokens.includes(undefined));
    assert.equal(new Set(tokens).size, 40);
    assert.ok(sequences.size <= 5, `the writes of a ${name} took ${sequences.size} entries`);
    check();
  }
});

test("commit log: a damaged collection does not count after a lagging leader has repaired it", () => {
  const { sim, client, first, second, third, run, check } = logCluster({
    collections: { rowLimits: { parts: 1, bytes: 1_024 } },
    config: { hintBytesMax: 0, hintBytesPerTargetMax: 0 },
  });
  const key = "{0}hash";
  const change = (node: string, name: string) => {
    const steps = [{ kind: "put", name, value: name, when: "always" } as const];
    assert.equal(run(node, { kind: "mutate", key, type: "hash", steps }).status, "ok");
  };
  for (const name of ["p", "q", "r"]) change(first, name);
  sim.runFor(1_000);
  sim.node(first).crash();
  assert.equal(run(second, { kind: "delete", key }).status, "ok");
  sim.runFor(1_000);
  sim.node(third).crash();
  for (const row of sim.node(second).rows) {
    if (headerKeyOf(row.key) === client.keyOf(key)) assert.ok(sim.node(second).damage(row.key));
  }
  sim.node(first).restart();
  const size = () => run(first, { kind: "query", key, type: "hash" }).reply?.size;
  for (let attempt = 0; attempt < 5; attempt++) assert.equal(size(), undefined);
  sim.node(third).restart();
  sim.runFor(5_000);
  assert.equal(size(), 0);
  check();
});

test("commit log: a replica takes over from a leader whose disk is full", () => {
  const { sim, first, second, put, get, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  sim.node(first).fillDisk();
  for (const [at, node] of [first, second, first].entries()) {
    assert.equal(put(node, `v${at}`), "ok");
  }
  assert.deepEqual(get(first), ["v2"]);
  check();
});

test("commit log: reads and deletes work while every disk is full", () => {
  const { sim, first, second, run, put, get, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  sim.runFor(1_000);
  for (const node of sim.nodes) sim.node(node).fillDisk();
  assert.equal(put(first, "2"), "fail");
  assert.deepEqual(get(second), ["1"]);
  assert.equal(run(first, { kind: "delete", key: KEY }).status, "ok");
  assert.deepEqual(get(first), []);
  check();
});

test("commit log: a script does not miss a value that returns when the clock is set back", (t) => {
  trustOwnClocks(t);
  const { sim, client, first, run, get } = logCluster();
  run(first, { kind: "put", key: KEY, value: "1", ttlMs: 60_000 });
  sim.node(first).jumpClock(120_000);
  // The script runs for long enough that the node reads its clock again.
  const commands = Array.from({ length: 1_000 }, () => ({ kind: "get", key: KEY }) as const);
  let script: CommandEntry | undefined;
  client.send({ kind: "script", commands, commits: true }, first, {}, (entry) => (script = entry));
  sim.runFor(20);
  sim.node(first).jumpClock(-120_000);
  assert.ok(sim.runUntil(() => script !== undefined, { within: 5_000 }));
  assert.deepEqual(get(first), script!.reply!.replies![0]!.values);
});

test("commit log: an overloaded leader keeps its ballot", () => {
  const { sim, first, second, third, put } = logCluster({ config: { inFlightMax: 8 } });
  assert.equal(put(first, "0"), "ok");
  const client = sim.client("burst", { bucket: "linearizable", retries: 0, bypassThrottle: true });
  const puts = [first, second, third].flatMap((node) => {
    return Array.from({ length: 7 }, (_, at) => client.put(`{0}${node}${at}`, "v", { node }));
  });
  sim.runFor(5_000);
  const results = puts.map(({ entry }) => entry.code ?? entry.receipt!.coordinator);
  assert.deepEqual(new Set(results), new Set([first, "OVERLOADED"]));
});

test("commit log: a leader without a majority forgets the requests that have timed out", () => {
  const { sim, first, second, third, put, get } = logCluster();
  assert.equal(put(first, "1"), "ok");
  sim.runFor(1_000);
  sim.node(third).crash();
  sim.node(second).crash();
  sim.node(second).restart("lost");
  sim.runFor(2_000);
  assert.equal(get(first), undefined);
  sim.runFor(1_000);
  sim.network.hold(first, second);
  sim.runFor(1_000);
  const sent = sim.network.held(first, second).filter(({ kind }) => kind === "commit-log");
  assert.deepEqual(sent, []);
});

test("commit log: a request starts over if its read fails after the term has ended", () => {
  const { sim, client, first, second, third, put } = logCluster();
  sim.node(third).crash();
  assert.equal(put(first, "1"), "ok");
  sim.runFor(1_000);
  sim.node(third).restart();
  sim.runFor(3_000);
  sim.network.hold(second, first);
  const options = { bucket: "linearizable", node: first, retries: 0 } as const;
  const read = sim.client("reader", options).get("{0}unread");
  sim.runFor(10);
  // The full disk ends the term.
  sim.node(first).fillDisk();
  client.send({ kind: "put", key: KEY, value: "2" }, first, {}, () => {});
  sim.runFor(10);
  sim.node(first).freeDisk();
  sim.node(second).crash();
  sim.runFor(5_000);
  assert.equal(read.entry.status, "ok");
});

for (const isReadMeanwhile of [true, false]) {
  const when = isReadMeanwhile ? "before" : "after";
  test(`commit log: a row that is lost in a term does not count ${when} its other copy returns`, () => {
    const { sim, client, first, second, third, run, put, get, check } = logCluster({
      rebalance: { downTimeoutMs: 2_000 },
      config: { hintBytesMax: 0, hintBytesPerTargetMax: 0, antiEntropyIntervalMs: 20_000 },
    });
    const key = client.keyOf(KEY);
    assert.equal(put(first, "1"), "ok");
    sim.runFor(1_000);
    sim.node(first).crash();
    assert.equal(put(second, "2"), "ok");
    sim.runFor(1_000);
    sim.node(third).crash();
    assert.ok(sim.node(second).damage(key));
    sim.node(first).restart();
    assert.equal(run(first, { kind: "get", key: "{0}other" }).status, "ok");
    assert.ok(sim.node(second).isDamaged(key));
    assert.ok(sim.runUntil(() => !sim.node(second).isDamaged(key), { within: 60_000 }));
    sim.runFor(10_000);
    if (isReadMeanwhile) assert.equal(get(first), undefined);
    // The third node votes before any background work has copied its row.
    dropMessages(sim, ({ kind }) => ["anti-entropy", "rebalance", "stream"].includes(kind));
    sim.node(third).restart();
    sim.runFor(50);
    assert.deepEqual(get(first), ["2"]);
    check();
  });
}

test("commit log: a leader turns to a replica that has returned when the other one is silent", () => {
  const { sim, first, second, third, run, put } = logCluster();
  sim.node(third).crash();
  assert.equal(put(first, "1"), "ok");
  sim.runFor(1_000);
  sim.node(third).restart();
  sim.runFor(3_000);
  dropMessages(sim, ({ kind }, _to, from) => from === second && kind !== "membership");
  const { status, call } = run(first, { kind: "get", key: "{0}unread" });
  assert.equal(status, "ok");
  assert.ok(call.completedAt! - call.invokedAt < 400);
});

test("commit log: a cut link between two replicas fails no read across regions", () => {
  const { sim, client, first, second, put, check } = logCluster({
    nodes: 6,
    regions: ["eu", "eu", "eu", "us", "us", "us"],
    regionDelayMs: 100,
    connections: { timeoutMs: 500 },
  });
  sim.runFor(3_000);
  assert.equal(put(first, "1"), "ok");
  sim.network.partition([first], [second]);
  sim.runFor(2_000);
  let answered = 0;
  for (let count = 0; count < 100; count++) {
    for (const node of [first, second]) {
      client.send({ kind: "get", key: KEY }, node, {}, ({ status }) => {
        if (status === "ok") answered++;
      });
    }
    sim.runFor(100);
  }
  sim.runFor(10_000);
  assert.equal(answered, 200);
  check();
});

test("commit log: a client in another region stays with a leader whose election outlasts a request", () => {
  const { sim, client, first } = logCluster({
    nodes: 5,
    replicas: 2,
    regions: ["eu", "us", "eu", "us", "eu"],
    regionDelayMs: 100,
    config: { requestTimeoutMs: 900 },
  });
  sim.runFor(3_000);
  const { layout } = sim;
  const distant = sim.members.filter((id) => layout.regionOf(id) !== layout.regionOf(first));
  const read = client.run({ kind: "get", key: KEY }, distant.at(-1)!);
  assert.equal(read?.status, "ok");
});

test("commit log: a node that is not a replica returns to a leader that was silent", () => {
  const { sim, first, second, third, put } = logCluster({ nodes: 4 });
  const outsider = sim.members.find((id) => ![first, second, third].includes(id))!;
  const targets: NodeId[] = [];
  sim.observe({
    onSend: (from, to, { kind }) => {
      if (kind === "forward-request" && from === outsider) targets.push(to);
    },
  });
  sim.runFor(2_000);
  const stop = dropMessages(sim, (_, to, from) => from === outsider && to === first);
  assert.equal(put(outsider, "1"), "ok");
  stop();
  sim.runFor(200);
  assert.equal(put(outsider, "2"), "ok");
  assert.deepEqual(targets, [first, second, first]);
});

const TWO_REGIONS = {
  nodes: 6,
  regions: ["eu", "us", "eu", "us", "eu", "us"],
  regionDelayMs: 100,
  config: { requestTimeoutMs: 6_000 },
};

test("commit log: one lost ping does not replace a distant leader that has answered since", () => {
  const { sim, client, first } = logCluster(TWO_REGIONS);
  sim.runFor(3_000);
  const { layout } = sim;
  const distant = sim.members.find((id) => layout.regionOf(id) !== layout.regionOf(first))!;
  const targets: NodeId[] = [];
  sim.observe({
    onSend: (_, to, { kind }) => {
      if (kind === "forward-request") targets.push(to);
    },
  });
  const stop = dropMessages(sim, ({ kind }) => kind === "ping");
  client.send({ kind: "get", key: KEY }, distant, {}, () => {});
  sim.runFor(300);
  stop();
  client.send({ kind: "get", key: KEY }, distant, {}, () => {});
  sim.runFor(6_000);
  assert.deepEqual(targets, [first, first]);
});

test("commit log: a request leaves an election across regions when the first replica is back", () => {
  const { sim, client, first, second, third } = logCluster(TWO_REGIONS);
  sim.runFor(3_000);
  sim.node(first).crash();
  sim.runFor(1_000);
  dropMessages(sim, ({ kind }, to) => kind === "commit-log" && to === second);
  const statuses: string[] = [];
  for (const node of [second, third]) {
    client.send({ kind: "get", key: KEY }, node, {}, ({ status }) => statuses.push(status));
  }
  sim.runFor(500);
  sim.node(first).restart();
  sim.runFor(6_000);
  assert.deepEqual(statuses, ["ok", "ok"]);
});

test("commit log: a waiting write does not plan from a row that was damaged meanwhile", () => {
  const { sim, client, first, second, put, get, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  for (const node of sim.nodes) sim.node(node).slowDisk(20);
  const statuses: string[] = [];
  for (const value of ["2", "3"]) {
    client.send({ kind: "put", key: KEY, value }, first, {}, ({ status }) => statuses.push(status));
    sim.runFor(5);
  }
  assert.ok(sim.node(first).damage(client.keyOf(KEY)));
  sim.runFor(5_000);
  assert.deepEqual(statuses, ["ok", "ok"]);
  assert.deepEqual(get(second), ["3"]);
  check();
});

test("commit log: a late repair of a damaged row does not hide an entry that the row has missed", () => {
  const { sim, client, first, second, third, put, get, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  sim.runFor(1_000);
  const key = client.keyOf(KEY);
  const record = recordBytesOf(sim.row(first, key) as Uint8Array).slice();
  assert.ok(sim.node(second).damage(key));
  const stopDropping = dropMessages(sim, (_, to) => to === third);
  assert.equal(put(first, "2"), "ok");
  sim.runFor(800);
  const repair = { kind: "read-repair", epoch: 1, gcEpoch: 1_000, key, record } as const;
  sim.network.send(sim.nodes.indexOf(first), sim.nodes.indexOf(second), repair);
  assert.ok(sim.runUntil(() => !sim.node(second).isDamaged(key), { within: 100 }));
  sim.node(first).crash();
  stopDropping();
  sim.runFor(1_000);
  assert.notDeepEqual(get(third), ["1"]);
  sim.node(first).restart();
  sim.runFor(20_000);
  assert.deepEqual(get(third), ["2"]);
  check();
});

test("commit log: a busy key recovers from a stall although its oldest writes keep timing out", () => {
  const network = { ...RELIABLE_NETWORK, delayMs: 10, inOrder: true };
  const { sim, client, first, put } = logCluster({ network, config: { requestTimeoutMs: 300 } });
  assert.equal(put(first, "0"), "ok");
  const statuses: string[] = [];
  const write = (count: number): void => {
    for (let at = 0; at < count; at++) {
      const command = { kind: "put", key: KEY, value: `${sim.now}` } as const;
      client.send(command, first, {}, ({ status }) => statuses.push(status));
      sim.runFor(10);
    }
  };
  const restore = dropMessages(sim, ({ kind }) => kind === "commit-log");
  write(35);
  restore();
  write(150);
  assert.deepEqual(new Set(statuses.slice(-80)), new Set(["ok"]));
});

test("commit log: fencing tokens increase after a reset to the log of a lagging node", () => {
  const { sim, first, second, third, run } = logCluster();
  const tokenOfPut = () => run(first, { kind: "put", key: KEY, value: "v" }).token!;
  tokenOfPut();
  const restore = dropMessages(sim, ({ kind }, to) => kind === "commit-log" && to === third);
  const lost = [tokenOfPut(), tokenOfPut(), tokenOfPut()];
  for (const node of [first, second]) sim.node(node).crash();
  restore();
  for (const node of [first, second]) sim.node(node).restartInMemory();
  sim.runFor(5_000);
  const token = tokenOfPut();
  assert.ok(token > Math.max(...lost), `token ${token} follows ${lost.join(", ")}`);
});

test("commit log: a member that was still in the log expires with its large collection", () => {
  const { sim, client, first, run } = logCluster({
    collections: { rowLimits: { parts: 1, bytes: 1_024 } },
  });
  const list = { kind: "mutate", key: KEY, type: "list" } as const;
  const push = { kind: "push", end: "last", value: "v" } as const;
  run(first, {
    ...list,
    steps: [{ kind: "clear" }, push, push, { kind: "expire-after", ms: 3_000 }],
  });
  sim.runFor(1_000);
  const stop = dropMessages(sim, ({ kind }) => kind === "commit-log");
  client.send({ ...list, steps: [push] }, first, {}, () => {});
  sim.runFor(100);
  sim.node(first).crash();
  sim.node(first).restart();
  sim.runFor(20_000);
  stop();
  assert.equal(run(first, { kind: "query", key: KEY, type: "list" }).reply?.size, 0);
});

test("commit log: a read that finds the header of a large collection damaged misses no member", () => {
  const { sim, client, first, run } = logCluster({
    collections: { rowLimits: { parts: 2, bytes: 1_024 } },
  });
  const set = { key: KEY, type: "set" } as const;
  for (const name of ["a", "b", "c", "d", "e"]) {
    run(first, {
      kind: "mutate",
      ...set,
      steps: [{ kind: "put", name, value: "", when: "always" }],
    });
  }
  sim.runFor(200);
  assert.ok(sim.node(first).damage(client.keyOf(KEY)));
  assert.equal(run(first, { kind: "query", ...set }).reply?.size, 5);
});
