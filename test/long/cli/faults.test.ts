/** Ends `gramme dev` in each way, and checks that it leaves no process behind. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Dev, gramme } from "../../support/clusters/cli.ts";
import { at, untilFree } from "../../support/ports.ts";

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
