/** Runs programs that never call `close()`, and checks when their processes exit. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { type NodeEvent, open, type OpenOptions } from "gramme";
import { freeBasePort } from "../../support/ports.ts";

const root = mkdtempSync(join(tmpdir(), "gramme-exit-"));
after(() => rmSync(root, { recursive: true, force: true }));

/** Node.js fails a program that runs out of work during an `await`. `later` does not prevent it. */
async function run(options: OpenOptions, body: string): Promise<string> {
  const program = `
    import { open } from ${JSON.stringify(new URL("../../../bundle/index.js", import.meta.url))};
    const later = (action) => setTimeout(action, 300).unref();
    const db = await open(${JSON.stringify(options)});
    ${body}`;
  const args = ["--input-type=module", "--eval", program];
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 60_000 });
  return stdout.trim();
}

async function memberOptions(): Promise<{ node: { id: string; listen: string } }> {
  return { node: { id: "n1", listen: `127.0.0.1:${await freeBasePort(1)}` } };
}

const EVERY_KIND_OF_CALL = `
  const jobs = db.bucket("jobs");
  await jobs.configure({ journal: { retentionMs: 3_600_000 } });
  await jobs.put("expiring", 1, { ttlMs: 3_600_000 });
  await jobs.update("expiring", (count) => count + 1);
  for await (const entry of jobs.scan()) {}
  await db.status();
  for (const options of [{}, { consumer: "worker" }]) {
    const feed = jobs.changes(options);
    await feed.start();
    later(() => jobs.put("late", 1));
    for await (const change of feed) if (change.key === "late") break;
  }
  db.put("last", "not awaited").then(() => console.log("stored"));`;

test("exit: an in-memory store keeps its process alive only for calls and feeds", async () => {
  assert.equal(await run({ memory: true }, EVERY_KIND_OF_CALL), "stored");
});

test("exit: a client keeps its process alive only for calls, feeds and close", async () => {
  const options = await memberOptions();
  await using member = await open(options);
  const cluster = [options.node.listen];
  assert.equal(await run({ cluster }, EVERY_KIND_OF_CALL), "stored");
  const closing = `db.put("last", "closed"); await db.close(); console.log("done");`;
  assert.equal(await run({ cluster }, closing), "done");
  assert.equal(await member.get("last"), "closed");
});

for (const engine of ["log", "lmdb", "rocksdb"] as const) {
  test(`exit: a store on ${engine} shuts down cleanly`, async () => {
    const options = { dataDir: join(root, engine), engine };
    const listener = `process.once("beforeExit", () => setTimeout(() => db.put("exit", 1), 50));`;
    assert.equal(await run(options, EVERY_KIND_OF_CALL + listener), "stored");

    const events: NodeEvent[] = [];
    await using db = await open({ ...options, onEvent: (event: NodeEvent) => events.push(event) });
    const opened = events.find((event) => event.kind === "storage-opened");
    assert.deepEqual([opened?.reason, opened?.findings], ["clean", ""]);
    assert.deepEqual([await db.get("last"), await db.get("exit")], ["not awaited", 1]);
  });
}

test("exit: a cluster member runs until it is closed", async () => {
  const body = `later(() => db.close().then(() => console.log("closed")));`;
  assert.equal(await run(await memberOptions(), body), "closed");
});
