import assert from "node:assert/strict";
import { test } from "node:test";
import { formatAddress } from "../../net/tcp/address.ts";
import { Tick } from "../../net/tcp/tick.ts";
import { WriterPool } from "../../net/tcp/writer-pool.ts";
import type { NameResolver } from "./dns-resolver.ts";
import { pollMembers, type PollOptions } from "./poll-members.ts";

function options(addresses: NameResolver["addresses"], signal: AbortSignal): PollOptions {
  const socketEnv = { tick: new Tick(), pool: new WriterPool() };
  const resolver = { addresses, targets: () => Promise.resolve([]) };
  return { socketEnv, resolver, signal, clusterId: "test", timeoutMs: 1_000 };
}

test("pollMembers: visits each endpoint once and reports at most three problems", async () => {
  const hosts = ["10.0.0.4", "10.0.0.3", "10.0.0.2", "10.0.0.1"];
  const deps = options(() => Promise.resolve(hosts), new AbortController().signal);
  const visited: string[] = [];
  const problem = await pollMembers(["db:1", "10.0.0.2:1", "db:1"], deps, (endpoint) => {
    visited.push(formatAddress(endpoint));
    return Promise.resolve("down");
  });
  assert.deepEqual(visited.toSorted(), hosts.map((host) => `${host}:1`).toSorted());
  assert.equal(problem, "10.0.0.1:1: down; 10.0.0.2:1: down; 10.0.0.3:1: down");
});

test("pollMembers: an abort ends the poll during a DNS lookup", async () => {
  const controller = new AbortController();
  const deps = options(() => new Promise(() => {}), controller.signal);
  const poll = pollMembers(["db:1"], deps, () => Promise.resolve("visited"));
  controller.abort();
  assert.equal(await poll, "");
});
