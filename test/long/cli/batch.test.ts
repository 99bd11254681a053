/** Runs `gramme batch` against a node in this process. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { open, text } from "gramme";
import { gramme } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";

test("batch: stores each pair, and names the keys that fail", async () => {
  const listen = at((await freePorts(1))[0]!);
  await using db = await open({ node: { id: "n0", listen, request: { recordBytesMax: 2_000 } } });
  const users = db.bucket("users", text, { conflicts: "siblings" });
  await users.put("k0", "v0");
  const batch = (args: string): ReturnType<typeof gramme> =>
    gramme(["batch", "--node", listen, "--bucket", "users", ...args.split(" ")]);

  const large = "x".repeat(1_500);
  const first = await batch(`k1 v1 k2 ${large} --ttl 1h`);
  assert.deepEqual([first.code, first.stdout], [0, "stored 2 of 2 keys\n"], first.stderr);
  assert.deepEqual([await users.get("k1"), await users.get("k2")], ["v1", large]);
  assert.ok((await users.ttl("k1"))! <= 3_600_000);

  const partial = await batch(`k2 ${large}y k1 v2 --json`);
  const { stored, failed } = JSON.parse(partial.stdout) as {
    stored: number;
    failed: { key: string; error: { code: string } }[];
  };
  const failures = failed.map(({ key, error }) => `${key} ${error.code}`);
  assert.deepEqual([partial.code, stored, failures], [2, 1, ["k2 TOO_MANY_SIBLINGS"]]);
  assert.deepEqual((await users.getSiblings("k1")).values, ["v2", "v1"]);

  assert.match((await batch("k3 v3 k4")).stderr, /the key "k4" has no value/);
  assert.match((await batch("k3 v3 k3 v4")).stderr, /the key "k3" appears twice/);
  assert.equal(await users.get("k3"), undefined);
});
