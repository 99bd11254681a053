/** Tests `gramme locate` on a key whose replicas differ. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { CopyVersions } from "#src/cli/kv/copy-versions.ts";
import { Dev } from "../../support/clusters/cli.ts";

test("locate: shows the versions on each replica, and a replica that is down", async () => {
  const dev = await Dev.start(["--memory"]);
  try {
    await dev.run(["put", "welcome", "hello", "-w", "all"]);
    const whole = await dev.run(["locate", "welcome"]);
    assert.match(
      whole.stdout,
      /^default\/welcome: slot \d+, partition \d+, placement unchanged since layout epoch 1\n/,
    );
    assert.equal(whole.stdout.match(/ (n\d:1) +\1 +up to date/g)?.length, 3, whole.stdout);
    assert.equal((await dev.run(["locate", "nothing"])).stdout.match(/ - +- +absent/g)?.length, 3);

    await dev.run(["bucket", "set", "carts", "--kind", "dynamo", "--conflicts", "siblings"]);
    for (const item of ["tea", "ink"]) {
      await dev.run(["put", "-b", "carts", "ada", item, "-w", "all"]);
    }
    const siblings = await dev.run(["locate", "-b", "carts", "ada"]);
    assert.equal(
      siblings.stdout.match(/ n\d:1 n\d:[12]  .*up to date/g)?.length,
      3,
      siblings.stdout,
    );

    const { context } = await dev.json(["get", "-b", "carts", "ada"]);
    await dev.killNode("n1");
    await dev.run(["put", "-b", "carts", "ada", "tea,ink", "--context", context as string]);
    const gone = await dev.run(["locate", "-b", "carts", "ada"]);
    assert.match(gone.stdout, /n1 +\w+ +\? +\? +no response: /);
    assert.match(gone.stdout, /hint holder +n\d:\d .* stores a hint for an unavailable replica/);
    const { replicas } = (await dev.json(["locate", "-b", "carts", "ada"])) as {
      replicas: readonly ({ readonly node: string } & CopyVersions)[];
    };
    for (const { node, versions, versionVector } of replicas) {
      const writes = versionVector?.reduce((sum, { n }) => sum + n, 0);
      assert.deepEqual([versions?.length, writes], node === "n1" ? [undefined, undefined] : [1, 3]);
    }
  } finally {
    await dev.stop();
  }
});
