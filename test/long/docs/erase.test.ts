/** Follows docs/how-to/erase-a-person.md, and then searches the files of the nodes. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "gramme/client";
import { gramme } from "../../support/clusters/cli.ts";
import { startCluster } from "../../support/clusters/process-cluster.ts";
import { eventually } from "../../support/eventually.ts";

function hasText(directory: string, text: string): boolean {
  return readdirSync(directory, { recursive: true, withFileTypes: true }).some((file) => {
    return file.isFile() && readFileSync(join(file.parentPath, file.name)).includes(text);
  });
}

test("erasure: no file has a person's values after the steps of the guide", async () => {
  await using cluster = await startCluster({ isDurable: true });
  const db = await connect(cluster.addresses);
  const [users, mails] = [db.bucket("users"), db.queue("mails", undefined, { ordered: true })];
  await users.configure({
    journal: { retentionMs: 1_000 },
    indexes: { email: { paths: ["email"] } },
  });
  for (const person of ["erased", "kept"]) {
    await users.put([person, "profile"], { email: `${person}@example.com` });
    await mails.enqueue([person, "fails"], `${person}@example.com`);
    await mails.enqueue([person, "later"], `${person}@example.com`, { delayMs: 3_600_000 });
  }
  const stop = new AbortController();
  let letters = 0;
  const onError = (): unknown => ++letters === 2 && stop.abort();
  await mails.work(() => assert.fail("down"), { retries: 0, signal: stop.signal, onError });
  for (const name of ["users", "mails"]) await db.bucket(name).clear({ prefix: ["erased"] });
  await db.close();
  assert.ok(hasText(cluster.directory(0), "erased@"), "a delete leaves the bytes in the files");

  for (const node of cluster.indices) {
    const rewrite = async (): Promise<void> => {
      await cluster.stop(node);
      const { code, stderr } = await gramme([
        "convert",
        cluster.directory(node),
        "--engine",
        "log",
      ]);
      const found = ["erased@", "kept@"].map((text) => hasText(cluster.directory(node), text));
      await cluster.start(node);
      assert.equal(code, 0, stderr);
      assert.deepEqual(found, [false, true]);
    };
    await eventually("the end of the journals", rewrite, 60_000, 4_000);
  }
});
