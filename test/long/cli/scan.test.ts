/** Tests the flags of `gramme scan`, plus a few of `gramme locate` and `gramme dev`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Dev } from "../../support/clusters/cli.ts";
import { freePorts } from "../../support/ports.ts";

test("scan: flags select the bucket, prefix, limit and output format", async () => {
  const [port = 0] = await freePorts(1);
  const dev = await Dev.start(["--memory", "--http-port", `${port}`], 1);
  try {
    assert.equal((await fetch(`http://127.0.0.1:${port}/healthz`)).status, 200);
    for (const key of ["a1", "a2", "b1"]) await dev.run(["put", "--bucket", "carts", key, "v"]);
    const scan = async (...args: readonly string[]): Promise<readonly string[]> => {
      const { stdout } = await dev.run(["scan", "--bucket", "carts", ...args]);
      return stdout.split("\n").slice(0, -1).toSorted();
    };
    assert.deepEqual(await scan("--keys"), ["a1", "a2", "b1"]);
    assert.deepEqual(await scan("--prefix", "a"), ["a1\tv", "a2\tv"]);
    await dev.run(["batch", "d1", "v", "d2", "v"]);
    assert.match((await dev.run(["scan", "--limit", "1", "--r", "all"])).stdout, /^d\d\tv\n$/);
    const [line = ""] = await scan("--prefix", "b", "--json");
    assert.deepEqual(JSON.parse(line), {
      key: "b1",
      text: "v",
    });
    for (const key of ["c1", "c2"]) {
      await dev.run(["put", "-b", "carts", key, "v"]);
    }
    assert.deepEqual(await scan("--keys", "--timeout", "2000"), ["a1", "a2", "b1", "c1", "c2"]);
    assert.deepEqual(await scan("--prefix", "c"), ["c1\tv", "c2\tv"]);
    assert.equal((await scan("--limit", "4")).length, 4);
    const input = (await scan("--json")).join("\n");
    assert.equal((await dev.run(["import", "-b", "copy", "-"], { input })).code, 0);
    assert.equal((await dev.run(["get", "-b", "copy", "c1"])).stdout, "v\n");
    assert.equal((await dev.run(["get", "-b", "copy", "a1"])).stdout, "v\n");
    const located = await dev.run(["locate", "--bucket", "carts", "b1", "--timeout", "2000"]);
    assert.match(located.stdout, /^carts\/b1: slot /);
  } finally {
    await dev.stop();
  }
});
