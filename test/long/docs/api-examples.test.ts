/** Runs each example as a separate process and checks its output. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { startCluster } from "../../support/clusters/api-cluster.ts";
import { freeBasePort } from "../../support/ports.ts";

async function run(
  name: string,
  args: readonly string[] = [],
  env: Readonly<Record<string, string>> = {},
): Promise<readonly string[]> {
  const path = fileURLToPath(new URL(`../../../examples/${name}.js`, import.meta.url));
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [path, ...args], {
    env: { ...process.env, ...env },
    timeout: 60_000,
  });
  assert.equal(stderr, "");
  return stdout.trimEnd().split("\n");
}

test("embedded-hello", async () => {
  assert.deepEqual(await run("embedded-hello"), [
    "hello",
    "undefined",
    "{ name: 'Ada', logins: 1 }",
    "3 [ 'first', 'second', undefined ]",
    "true false",
    "INVALID_ARGUMENT: a key needs 1 to 4096 bytes, got 0.",
  ]);
});

test("three-nodes-one-process", async () => {
  const lines = await run("three-nodes-one-process", [], { PORT: String(await freeBasePort(3)) });
  assert.deepEqual(lines.slice(0, 3), [
    "stored by 3 of 3 replicas",
    "hello",
    "written with two of three nodes",
  ]);
  assert.match(lines[3]!, /^QUORUM_NOT_MET: put failed, needed 3, got 2: /);
});

test("shopping-cart", async () => {
  assert.deepEqual(await run("shopping-cart"), [
    "2 siblings",
    "{ book: 1, chair: 4, lamp: 1 }",
    "1 sibling",
    "{ book: 2, chair: 4, lamp: 1 }",
    "string",
  ]);
});

test("bank", async () => {
  assert.deepEqual(await run("bank"), [
    "accounts for one address: 1",
    "transfers of 30 out of 100: 3",
    "balances: [ 10, 90 ]",
  ]);
});

test("leaderboard", async () => {
  assert.deepEqual(await run("leaderboard"), [
    "players: 2001",
    'top: [["player-1999",1999],["player-1998",1998]]',
    "ada is number 10",
    "around ada: player-1991, ada, player-1990",
    "with at least 1,500 points: 501",
    "page 2 starts with player-1980",
  ]);
});

test("paged-orders", async () => {
  assert.deepEqual(await run("paged-orders"), [
    "20 orders, from 45 to 26",
    "20 orders, from 25 to 6",
    "5 orders, from 5 to 1",
    "shipped: item 7",
    "shipped: item 30",
  ]);
});

test("lease", async () => {
  assert.deepEqual(await run("lease"), [
    "alice holds the lease, and bob must wait: true",
    "bob took over with a higher token: true",
    "alice can renew: false",
    "alice can write: false",
    "bob can write: true",
  ]);
});

test("session-store", async () => {
  assert.deepEqual(await run("session-store"), [
    "active user: ada",
    "idle user: undefined",
    "near the limit: true",
    "after logout: undefined",
  ]);
});

test("custom-engine", async () => {
  assert.deepEqual(await run("custom-engine"), [
    "[ { key: 'tea', value: 'green' } ]",
    "custom-file",
  ]);
});

test("remote-client", async () => {
  const cluster = await startCluster();
  try {
    assert.deepEqual(await run("remote-client", cluster.addresses.slice(0, 1)), [
      "3 nodes, 3 replicas per key",
      "3 replicas stored the write",
      "{ celsius: 21.5 }",
      "{ celsius: 21.5 }",
      "ABORTED",
    ]);
  } finally {
    await cluster.close();
  }
});
