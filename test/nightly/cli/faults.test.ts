/** Kills and freezes the nodes of `gramme dev`, and checks the effect on clients. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, text } from "gramme/client";
import { Dev, gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { until } from "../../support/clusters/local-cluster.ts";
import { VerifiedLoad } from "../../support/clusters/verified-load.ts";

const KEYS = 50;
/**
 * Requests time out only after the tests have stopped waiting. A request that waits for a dead node
 * therefore fails its test, and a request that waits for a busy CPU does not.
 */
const WAIT_MS = 30_000;
const LONG_TIMEOUTS = {
  requestTimeoutMs: 2 * WAIT_MS,
  connectTimeoutMs: 2 * WAIT_MS,
  handshakeTimeoutMs: 2 * WAIT_MS,
};
/** The same for the commands of the CLI, which `gramme` stops after `WAIT_MS`. */
const LONG_TIMEOUT = ["--timeout", "60s"];

test("cli: kill -9 of a node under load: no request waits for it, and no write is lost", async () => {
  const victim = "n0";
  const dev = await Dev.start();
  const store = await connect(dev.addresses, LONG_TIMEOUTS);
  const load = new VerifiedLoad(store.bucket("load", text));
  try {
    await load.untilEveryKeyIsWritten(WAIT_MS);
    await dev.killNode(victim);
    await until("dev reports the exit", () => dev.running.stderr.includes(`${victim} exited`));
    await load.untilEveryKeyIsWritten(WAIT_MS);
    await load.stop();
    assert.deepEqual(load.failures, []);
    assert.match(dev.running.stderr, new RegExp(`gramme.js'? start --id ${victim} --listen`));
  } finally {
    // Stop the load on failure too, or it would run forever.
    await load.stop();
    await store.close();
    await dev.stop();
  }
});

test("cli: requests succeed with one node down, and exit with 3 and the counts with two down", async () => {
  const dev = await Dev.start();
  try {
    await dev.json(["put", "key", "value", ...LONG_TIMEOUT]);
    await dev.killNode("n1");
    await until("the loss of n1 is logged", () => dev.running.stderr.includes("connection to n1"));
    assert.equal((await dev.run(["get", "key", ...LONG_TIMEOUT])).stdout, "value\n");
    assert.equal((await dev.run(["put", "key", "newer", ...LONG_TIMEOUT])).code, 0);
    const { nodes } = await dev.json(["status"]);
    const states = (nodes as readonly { id: string; state: string }[]).map(({ state }) => state);
    assert.deepEqual(states, ["running", "down", "running"]);

    await dev.killNode("n2");
    await until("the loss of n2 is logged", () =>
      dev.running.stderr.includes("n0 | n0 lost its connection to n2"),
    );
    for (const args of [
      ["get", "key"],
      ["put", "key", "newest"],
      ["delete", "key"],
    ]) {
      const { code, stderr } = await dev.run(args);
      assert.equal(code, 3, stderr);
      assert.match(stderr, /QUORUM_NOT_MET: .*needed 2, got 1/);
    }
    const result = await dev.run(["put", "key", "newest", "--json"]);
    const { error } = JSON.parse(result.stdout) as { error: Record<string, unknown> };
    assert.deepEqual([error["code"], error["needed"], error["got"]], ["QUORUM_NOT_MET", 2, 1]);
    const weak = await dev.run(["get", "key", "-r", "one", ...LONG_TIMEOUT]);
    assert.equal(weak.stdout, "newer\n");
  } finally {
    await dev.stop();
  }
});

test("cli: a frozen node is shown as down and does not block requests", async () => {
  const dev = await Dev.start();
  const pid = (await dev.pids()).get("n1")!;
  try {
    process.kill(pid, "SIGSTOP");
    await using store = await connect(dev.addresses, LONG_TIMEOUTS);
    const bucket = store.bucket("frozen", text);
    const options = { signal: AbortSignal.timeout(WAIT_MS) };
    // The frozen node is the preferred coordinator of some of these keys.
    for (let number = 0; number < KEYS; number++) {
      await bucket.put(`key ${number}`, `${number}`, options);
      assert.equal(await bucket.get(`key ${number}`, options), `${number}`);
    }
    assert.equal((await dev.run(["put", "key", "value", ...LONG_TIMEOUT])).code, 0);
    assert.equal((await dev.run(["get", "key", ...LONG_TIMEOUT])).stdout, "value\n");
    const { nodes } = await dev.json(["status"]);
    const frozen = (nodes as readonly Record<string, unknown>[])[1]!;
    assert.deepEqual([frozen["id"], frozen["state"], frozen["pid"]], ["n1", "down", undefined]);
    assert.match(frozen["reason"] as string, /no response within \d+ ms/);
  } finally {
    process.kill(pid, "SIGCONT");
    await dev.stop();
  }
});

const EXIT_UNAVAILABLE = 3;

test("cli: the command that dev prints restarts a killed node", async () => {
  const dev = await Dev.start();
  try {
    await dev.json(["put", "key", "value", ...LONG_TIMEOUT]);
    await dev.killNode("n2");
    const restart = /^ +node .* (start --id n2 .*)$/m;
    await until("dev prints the restart command", () => restart.test(dev.running.stderr));
    const args = restart.exec(dev.running.stderr)![1]!.split(" ");
    const again = await RunningProcess.start(args);
    try {
      assert.match(again.readyLine, /^n2 is ready at /);
      const { nodes } = await dev.json(["status"]);
      const states = (nodes as readonly { state: string }[]).map(({ state }) => state);
      assert.deepEqual(states, ["running", "running", "running"]);
      // A node is ready once it has a quorum, so its last peer may connect slightly later.
      const get = ["get", "key", "-r", "all", "--node", dev.addresses[2]!, ...LONG_TIMEOUT];
      let read = await gramme(get);
      for (let i = 0; i < 20 && read.code === EXIT_UNAVAILABLE; i++) read = await gramme(get);
      assert.equal(read.stdout, "value\n");
      assert.equal(await again.stop(), 0);
    } finally {
      again.kill("SIGKILL");
    }
  } finally {
    await dev.stop();
  }
});
