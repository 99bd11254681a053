/** Tests `gramme get --replica`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Dev } from "../../support/clusters/cli.ts";

test("get --replica: reads one copy without a quorum, and only from that replica", async (t) => {
  const dev = await Dev.start(["--memory"], 2);
  t.after(() => dev.stop());
  const run = async (args: string): Promise<string> => {
    const { code, stdout, stderr } = await dev.run(args.split(" "));
    return `${code} ${stdout}${stderr}`;
  };
  await run("put gone v");
  await dev.killNode("n1");
  await run("put key v -w 1");
  await run("delete gone -r 1 -w 1");
  assert.match(await run("get key"), /^3 error: QUORUM_NOT_MET/);
  assert.equal(await run("get key --replica n0"), "0 v\n");
  assert.equal(await run("get other --replica n0"), "1 not found on n0\n");
  assert.match(await run("get gone --replica n0 --json"), /^1 .*"found":false,"isTombstone":true/);
  assert.match(await run("get key --replica n1"), /^3 error: cannot read from n1/);
  assert.match(await run("get key --replica n9"), /^2 .*n9 is not a replica.*\n.*n\d, n\d/);
});
