/** What the chart's token `app` must and must not allow, on local processes and in pods. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

const OPTIONS = "{ cluster: [process.env.GRAMME_NODE], token: process.env.GRAMME_TOKEN }";
const QUEUE_PROGRAM = `
  import { open } from "gramme";
  await using db = await open(${OPTIONS});
  const group = db.group("chat");
  const messages = group.bucket("messages");
  const replies = group.queue("replies", undefined, { ordered: true });
  await messages.configureIndexes({ byAuthor: { paths: ["author"], unique: true } });
  await db.transaction((tx) => {
    tx.in(messages).put(["room", 1], { author: "ada" });
    tx.in(replies).enqueue(["room", 1], "hello");
  });
  const stop = new AbortController();
  const handle = ({ value }) => {
    console.log(value, messages.settings().group);
    stop.abort();
  };
  await replies.work(handle, { signal: stop.signal });`;

/** Both functions run with `GRAMME_NODE` and `GRAMME_TOKEN`, and return the standard output. */
export async function checkApplicationToken(
  runProgram: (program: string) => Promise<string>,
  runCli: (args: readonly string[], exitCode: number) => Promise<string>,
): Promise<void> {
  const [, example] = /#region example -->\s+```ts\n([^]*?)```/.exec(
    readFileSync("README.md", "utf8"),
  )!;
  assert.ok(
    example!.includes("open({ memory: true })"),
    "the README's example opens another store",
  );
  assert.equal(await runProgram(example!.replace("{ memory: true }", OPTIONS)), "[ 4, 4 ]");
  assert.equal(await runProgram(QUEUE_PROGRAM), "hello chat");
  for (const change of ["--add=other=127.0.0.1:7400", "--remove=gramme-2"]) {
    assert.match(await runCli(["layout", "apply", change, "--json"], 2), /"code":"FORBIDDEN"/);
  }
}
