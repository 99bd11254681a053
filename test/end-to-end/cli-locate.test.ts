/** What a person sees of a key whose owners do not all have the same. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Dev } from "../support/cli.ts";

test("locate: shows the copy on each replica, and a replica that is down", async () => {
  const dev = await Dev.start(["--memory"]);
  try {
    await dev.run(["put", "greeting", "hello", "-w", "all"]);
    const whole = await dev.run(["locate", "greeting"]);
    assert.match(whole.stdout, /^default\/greeting: slot \d+, partition \d+ since layout 1\n/);
    assert.equal(whole.stdout.match(/ 1 +all there is/g)?.length, 3, whole.stdout);
    const { replicas } = JSON.parse((await dev.run(["locate", "nothing", "--json"])).stdout) as {
      readonly replicas: readonly { readonly versions: number }[];
    };
    assert.deepEqual(
      replicas.map(({ versions }) => versions),
      [0, 0, 0],
    );
    await dev.killNode("n1");
    await dev.run(["put", "greeting", "again"]);
    const gone = await dev.run(["locate", "greeting"]);
    assert.match(gone.stdout, /n1 +\w+ +0 +no answer: /);
    assert.match(gone.stdout, /hint holder +1 +kept for owners that were away/);
  } finally {
    await dev.stop();
  }
});
