/** Kills and stops node processes, and checks the effect on clients and on leftover processes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, text, type Store } from "gramme/client";
import { Dev, gramme, RunningProcess } from "../support/cli.ts";
import { until } from "../support/local-cluster.ts";
import { at, untilFree } from "../support/ports.ts";

const WORKERS = 8;
const LATENCY_MS_MAX = 1_000;

for (const victim of ["n0", "n1", "n2"]) {
  test(`cli: kill -9 of ${victim} under load: every read and write succeeds within a second`, async () => {
    const dev = await Dev.start(["--r", "2", "--w", "2"]);
    const store = await connect(dev.addresses);
    const load = new Load(store);
    try {
      const done = Promise.all(Array.from({ length: WORKERS }, (_, worker) => load.run(worker)));
      await until("the load is running", () => load.done > 500);
      await dev.killNode(victim);
      await until("dev reports the exit", () => dev.running.stderr.includes(`${victim} exited`));
      const before = load.done;
      await until(
        "the load continues",
        () => load.done > before + 2_000 || load.failures.length > 0,
        30_000,
      );
      load.isDone = true;
      await done;
      assert.deepEqual(load.failures, []);
      assert.ok(load.slowestMs <= LATENCY_MS_MAX, `the slowest request took ${load.slowestMs} ms`);
      assert.match(dev.running.stderr, new RegExp(`gramme.js'? start --id ${victim} --listen`));
    } finally {
      // Stop the load on failure too, or it would run forever.
      load.isDone = true;
      await store.close();
      await dev.stop();
    }
  });
}

/** Each worker writes its own keys and checks that it reads back every acknowledged write. */
class Load {
  isDone = false;
  done = 0;
  slowestMs = 0;
  readonly failures: string[] = [];
  readonly #store: Store;

  constructor(store: Store) {
    this.#store = store;
  }

  async run(worker: number): Promise<void> {
    const bucket = this.#store.bucket("load", text);
    for (let count = 1; !this.isDone; count++) {
      const key = `worker ${worker} key ${count % 50}`;
      await this.#timed(`put ${key}`, () => bucket.put(key, `${count}`));
      const read = await this.#timed(`get ${key}`, () => bucket.get(key));
      if (read !== undefined && read.result !== `${count}`) {
        this.failures.push(`${key}: read ${read.result} after ${count} was acknowledged`);
      }
    }
  }

  /** Times one API call, which includes at most one retry. */
  async #timed<T>(
    description: string,
    call: () => Promise<T>,
  ): Promise<{ readonly result: T } | undefined> {
    const startedAt = performance.now();
    try {
      return { result: await call() };
    } catch (error) {
      this.failures.push(`${description}: ${String(error)}`);
      return undefined;
    } finally {
      this.slowestMs = Math.max(this.slowestMs, performance.now() - startedAt);
      this.done += 1;
    }
  }
}

test("cli: requests succeed with one node down, and exit with 3 and the counts with two down", async () => {
  const dev = await Dev.start();
  try {
    await dev.json(["put", "key", "value"]);
    await dev.killNode("n1");
    await until("the loss of n1 is logged", () => dev.running.stderr.includes("lost n1"));
    assert.equal((await dev.run(["get", "key"])).stdout, "value\n");
    assert.equal((await dev.run(["put", "key", "newer"])).code, 0);
    const { nodes } = await dev.json(["status"]);
    const states = (nodes as readonly { id: string; state: string }[]).map(({ state }) => state);
    assert.deepEqual(states, ["running", "down", "running"]);

    await dev.killNode("n2");
    await until("the loss of n2 is logged", () => dev.running.stderr.includes("n0 | lost n2"));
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
    const weak = await dev.run(["get", "key", "-r", "one"]);
    assert.equal(weak.stdout, "newer\n");
  } finally {
    await dev.stop();
  }
});

test("cli: a frozen node is shown as down and does not block requests for long", async () => {
  const dev = await Dev.start();
  const pid = (await dev.pids()).get("n1")!;
  try {
    process.kill(pid, "SIGSTOP");
    for (const value of ["1", "2", "3"]) {
      const startedAt = performance.now();
      assert.equal((await dev.run(["put", `key ${value}`, value])).code, 0);
      assert.equal((await dev.run(["get", `key ${value}`])).stdout, `${value}\n`);
      const elapsedMs = performance.now() - startedAt;
      assert.ok(elapsedMs < 5_000, `two commands took ${elapsedMs} ms`);
    }
    const { nodes } = await dev.json(["status"]);
    const frozen = (nodes as readonly Record<string, unknown>[])[1]!;
    assert.deepEqual([frozen["id"], frozen["state"], frozen["pid"]], ["n1", "down", undefined]);
    assert.match(frozen["reason"] as string, /no response in time/);
  } finally {
    process.kill(pid, "SIGCONT");
    await dev.stop();
  }
});

const EXIT_UNAVAILABLE = 3;

test("cli: the command that dev prints restarts a killed node", async () => {
  const dev = await Dev.start();
  try {
    await dev.json(["put", "key", "value"]);
    await dev.killNode("n2");
    const hint = /^ +node .* (start --id n2 .*)$/m;
    await until("dev prints the restart command", () => hint.test(dev.running.stderr));
    const args = hint.exec(dev.running.stderr)![1]!.split(" ");
    const again = await RunningProcess.start(args);
    try {
      assert.match(again.readyLine, /^ready n2 at /);
      const { nodes } = await dev.json(["status"]);
      const states = (nodes as readonly { state: string }[]).map(({ state }) => state);
      assert.deepEqual(states, ["running", "running", "running"]);
      // A node is ready once it has a quorum, so its last peer may connect slightly later.
      const get = ["get", "key", "-r", "all", "--node", dev.addresses[2]!];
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

for (const signal of ["SIGTERM", "SIGINT"] as const) {
  test(`cli: ${signal} stops dev and all its nodes`, async () => {
    const dev = await Dev.start();
    assert.equal(await dev.running.stop(signal), 0);
    await untilFree(dev.ports);
    assert.doesNotMatch(dev.running.stderr, /error|exited/);
  });
}

test("cli: SIGKILL of dev leaves no node running", async () => {
  const dev = await Dev.start();
  await dev.running.stop("SIGKILL");
  await untilFree(dev.ports);
});

test("cli: dev exits with an error when all its nodes have died", async () => {
  const dev = await Dev.start([], 1);
  await dev.killNode("n0");
  assert.equal(await dev.running.ended(), 3);
  assert.match(dev.running.stderr, /all nodes have exited/);
});

test("cli: a port in use is reported, and no node is left running", async () => {
  const dev = await Dev.start([], 2);
  try {
    const second = await gramme([
      "dev",
      "--memory",
      "--nodes",
      "2",
      "--base-port",
      `${dev.ports[1]}`,
    ]);
    assert.equal(second.code, 2);
    assert.match(second.stderr, new RegExp(`port ${dev.ports[1]} is in use`));
    await untilFree([dev.ports[1]! + 1]);
    const start = await gramme(["start", "--id", "n9", "--listen", at(dev.ports[0]!)]);
    assert.equal(start.code, 2);
    assert.match(start.stderr, new RegExp(`port ${dev.ports[0]} is in use`));
  } finally {
    await dev.stop();
  }
});
