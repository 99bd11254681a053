/** Tests `gramme locate` on a key whose replicas differ. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Dev } from "../../support/clusters/cli.ts";

test("locate: shows the copy on each replica, and a replica that is down", async () => {
  const dev = await Dev.start(["--memory"]);
  try {
    await dev.run(["put", "welcome", "hello", "-w", "all"]);
    const whole = await dev.run(["locate", "welcome"]);
    assert.match(
      whole.stdout,
      /^default\/welcome: slot \d+, partition \d+, placement unchanged since layout epoch 1\n/,
    );
    assert.equal(whole.stdout.match(/ 1 +up to date/g)?.length, 3, whole.stdout);
    const { replicas } = JSON.parse((await dev.run(["locate", "nothing", "--json"])).stdout) as {
      readonly replicas: readonly { readonly versions: number }[];
    };
    assert.deepEqual(
      replicas.map(({ versions }) => versions),
      [0, 0, 0],
    );
    await dev.killNode("n1");
    await dev.run(["put", "welcome", "again"]);
    const gone = await dev.run(["locate", "welcome"]);
    assert.match(gone.stdout, /n1 +\w+ +- +no response: /);
    assert.match(gone.stdout, /hint holder +1 +stores a hint for an unavailable replica/);
  } finally {
    await dev.stop();
  }
});
