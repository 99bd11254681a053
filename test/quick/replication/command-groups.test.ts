/** The commands of one tick and key share a write, and each keeps its own outcome. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { callOf, type CommandCall } from "#src/core/commands/command.ts";
import { READ_HISTORY } from "#src/core/commands/keys.ts";
import { POP, REMOVE_RANGE } from "#src/core/commands/parts.ts";
import { commandNamed } from "#src/core/commands/table.ts";
import { keyOf } from "#src/core/model/ring/key.ts";
import { newCallId } from "#src/core/protocol/call-id.ts";
import type { NodeConfig } from "#src/core/protocol/config.ts";
import { type ClientRequestInit, operationOf } from "#src/core/protocol/requests.ts";
import {
  bytesOf,
  LINEARIZABLE_KEY,
  kindOrCode,
  SmallCluster,
} from "../../support/scenarios/small-cluster.ts";

class GroupCluster extends SmallCluster {
  #calls = 0;

  constructor(config: Partial<NodeConfig> = {}) {
    super({ config });
    this.start();
    this.tick("getdel");
  }

  /** A text is a Redis command without its key. */
  request(command: string | CommandCall): ClientRequestInit {
    const body = typeof command === "string" ? parse(command) : command;
    const operation = operationOf(body);
    const call = operation === "mutate" ? newCallId(this.now, ++this.#calls / 1e6) : undefined;
    return { operation, key: LINEARIZABLE_KEY, body, call };
  }

  /** Submits each request as an input of its own, all in one tick. */
  begin(requests: readonly ClientRequestInit[], at = "a"): number[] {
    const ids = requests.map((request) => this.submit(at, request));
    this.at(at).node.endTick(this.now);
    return ids;
  }

  tick(...commands: (string | CommandCall)[]): unknown[] {
    return this.results(this.begin(commands.map((command) => this.request(command))));
  }

  results(ids: readonly number[], deaf?: string): unknown[] {
    while (!ids.every((id) => this.replies.has(id))) this.runFor(10, deaf);
    return ids
      .map((id) => this.reply(id))
      .map((outcome) => (outcome.kind === "reply" ? outcome.reply : kindOrCode(outcome)));
  }

  /** Runs until a sends deltas. Returns the number of them in each frame to b. */
  runUntilCommit(): number[] {
    for (let round = 0; round < 10; round++) {
      const counts = this.waiting({ from: "a", to: "b" }).map(({ message }) => {
        const logged = message.kind === "commit-log" ? message.messages : [];
        return logged.flatMap((each) => (each.kind === "log-accept" ? each.entry.rows : [])).length;
      });
      if (counts.some((count) => count > 0)) return counts.filter((count) => count > 0);
      this.step();
    }
    return [];
  }

  step(): void {
    this.deliver();
    this.complete();
    for (const { node } of this.members.values()) node.endTick(this.now);
  }

  increments(count: number): ClientRequestInit[] {
    return upTo(count).map(() => this.request("incr"));
  }
}

function parse(line: string): CommandCall {
  const [name, ...operands] = line.split(" ");
  return callOf(commandNamed(name!)!, operands.map(bytesOf));
}

function upTo(count: number): number[] {
  return Array.from({ length: count }, (_, at) => at + 1);
}

function resent(request: ClientRequestInit): ClientRequestInit {
  return { ...request, call: { ...request.call!, isResent: true } };
}

test("command groups: a command joins no group that another write has followed", () => {
  const cluster = new GroupCluster();
  const first = cluster.begin(cluster.increments(1));
  cluster.runUntilCommit();
  const lines = ["incr", `append ${"x".repeat(20_000)}`, "incr"];
  const ids = cluster.begin(lines.map((line) => cluster.request(line)));
  assert.deepEqual(cluster.results([...first, ...ids]), [1, 2, 20_001, "NOT_A_NUMBER"]);
});

test("command groups: 40 commands of two keys are two deltas", () => {
  const cluster = new GroupCluster();
  const keys = ["{slot}1", "{slot}2"].map((name) => keyOf("b", name));
  const requests = (count: number) =>
    cluster.increments(count).map((each, at) => ({ ...each, key: keys[at % 2]! }));
  cluster.results(cluster.begin(requests(2)));
  const ids = cluster.begin(requests(40));
  const frames = cluster.runUntilCommit();
  assert.equal(
    frames.reduce((sum, deltas) => sum + deltas),
    2,
  );
  assert.equal(frames.length, 1);
  assert.deepEqual(
    cluster.results(ids),
    upTo(20).flatMap((sum) => [sum + 1, sum + 1]),
  );
});

test("command groups: a command that fails leaves the others one delta", () => {
  const cluster = new GroupCluster();
  const lines = ["hset a x", "lpush a", "hincrby a 1", "hset a y b y"];
  const ids = cluster.begin(lines.map((line) => cluster.request(line)));
  assert.deepEqual(cluster.runUntilCommit(), [1]);
  assert.deepEqual(cluster.results(ids), [1, "WRONG_TYPE", "NOT_A_NUMBER", 1]);
  assert.deepEqual(cluster.tick("lpush a", "hset c x", "hdel a c"), ["WRONG_TYPE", 1, 2]);
});

test("command groups: a command that fails after its changes has no effect", () => {
  const cluster = new GroupCluster({ recordBytesMax: 64_000 });
  for (const _ of upTo(4)) cluster.tick(`rpush ${"x".repeat(20_000)}`);
  const pop = callOf(POP, { dataType: "list", from: "first", count: 4 });
  assert.deepEqual(cluster.tick("rpush a", pop, "rpush b"), [5, "VALUE_TOO_LARGE", 6]);
});

test("command groups: the size limit applies to each command", () => {
  const cluster = new GroupCluster({ recordBytesMax: 8_000 });
  const large = `hset b ${"x".repeat(9_000)}`;
  assert.deepEqual(cluster.tick("hset a x", large, "hdel b"), [1, "VALUE_TOO_LARGE", 0]);
  const pushes = upTo(9).map((field) => `hset ${field} ${"x".repeat(600)}`);
  assert.deepEqual(
    cluster.tick(...pushes),
    pushes.map(() => 1),
  );
});

test("command groups: a large removal does not affect the others", () => {
  const cluster = new GroupCluster();
  cluster.tick(`sadd ${upTo(2_000).join(" ")}`);
  const range = { by: "name", max: { name: "a" } } as const;
  const removal = callOf(REMOVE_RANGE, { dataType: "set", range });
  assert.deepEqual(cluster.tick("sadd x", removal, "sadd y"), [1, 2_000, 1]);
  assert.deepEqual(cluster.tick("scard"), [2]);
});

test("command groups: a stale call fails alone", () => {
  const cluster = new GroupCluster();
  const requests = cluster.increments(3);
  requests[1] = { ...requests[1]!, call: newCallId(cluster.now + 60_000, 0.5) };
  assert.deepEqual(cluster.results(cluster.begin(requests)), [1, "STALE_CALL", 2]);
});

test("command groups: the timeout of the first command does not end the others", () => {
  const cluster = new GroupCluster();
  const ids = cluster.begin([
    { ...cluster.request("incr"), timeoutMs: 20 },
    ...cluster.increments(2),
  ]);
  cluster.runUntilCommit();
  cluster.advance(21);
  assert.deepEqual(cluster.results(ids), ["OUTCOME_UNKNOWN", 2, 3]);
  assert.deepEqual(cluster.tick("incr"), [4]);
});

test("command groups: a command that has timed out does not run", () => {
  const cluster = new GroupCluster();
  const ids = [0, 5, 0].map((timeoutMs) =>
    cluster.submit("a", { ...cluster.request("incr"), timeoutMs }),
  );
  cluster.advance(6);
  assert.deepEqual(cluster.results(ids), [1, "QUORUM_NOT_MET", 2]);
});

test("command groups: each call has its reply after the coordinator has failed", () => {
  const cluster = new GroupCluster();
  cluster.tick(`rpush ${upTo(100).join(" ")}`);
  const requests = upTo(20).map((element) => cluster.request(`rpush ${element}`));
  cluster.begin(requests);
  cluster.runUntilCommit();
  cluster.drop({ to: "b" });
  cluster.step();
  for (const peer of ["b", "c"]) cluster.disconnect("a", peer);
  const again = [requests[19]!, requests[7]!, requests[0]!].map(resent);
  assert.deepEqual(cluster.results(cluster.begin(again, "b"), "a"), [120, 108, 101]);
  assert.deepEqual(cluster.results(cluster.begin([cluster.request("llen")], "b"), "a"), [120]);
});

test("command groups: a late request of a settled call does not run in a group", () => {
  const cluster = new GroupCluster();
  const late = cluster.request("incr");
  assert.deepEqual(cluster.results(cluster.begin([resent(late)])), [1]);
  cluster.results(cluster.begin([cluster.request("incr"), late]));
  assert.deepEqual(cluster.tick("incr"), [3]);
});

test("command groups: the history for WATCH shows changes that undo each other", () => {
  const cluster = new GroupCluster();
  for (const lines of [
    ["incr", "getdel"],
    ["sadd a", "srem a"],
  ]) {
    const before = cluster.tick(callOf(READ_HISTORY, undefined));
    cluster.tick(...lines);
    assert.notDeepEqual(cluster.tick(callOf(READ_HISTORY, undefined)), before);
  }
});

test("command groups: a read does not overtake the commands of its tick", () => {
  const cluster = new GroupCluster();
  assert.deepEqual(cluster.tick("rpush a", "rpush b", "llen", "rpush c"), [1, 2, 2, 3]);
});
