/** Tests `gramme watch`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Dev, RunningProcess } from "../support/cli.ts";
import { eventually } from "../support/eventually.ts";

test("watch: prints the writes and deletes that match, and ends at --count or Ctrl-C", async (t) => {
  const dev = await Dev.start(["--memory"], 1);
  t.after(() => dev.stop());
  const watch = async (args: string): Promise<RunningProcess> => {
    const running = RunningProcess.watch(["watch", ...args.split(" "), ...dev.nodeFlags]);
    t.after(() => running.kill("SIGKILL"));
    await eventually("it subscribes", async () => assert.match(running.stderr, /^watching /));
    return running;
  };
  const text = await watch("--bucket carts --prefix a --count 2");
  const json = await watch("--mode linearizable --json");
  await dev.run(["put", "-b", "carts", "bob", "pen"]);
  await dev.run(["put", "-b", "carts", "ada", "book"]);
  await eventually("the put is printed", async () => assert.equal(text.stdout, "ada\tbook\n"));
  await dev.run(["delete", "-b", "carts", "ada"]);
  assert.equal(await text.ended(), 0);
  await eventually("the delete is printed", async () => assert.match(text.stdout, /\nada\n$/));

  await dev.run(["compare-and-set", "job", "ada"]);
  const line = '{"type":"change","key":"job","keyEncoding":"utf8","value":"ada","encoding":"utf8"}';
  await eventually("the change is printed", async () => assert.ok(json.stdout.includes(line)));
  assert.equal(await json.stop("SIGINT"), 0);
});
