/** Backs up a bank while its transfers run, as a whole and as one bucket. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, json } from "gramme";
import { Archive } from "#src/backup/archive/archive.ts";
import { listObjects } from "#src/backup/archive/chains.ts";
import { lacksTransactionRows } from "#src/backup/archive/manifest.ts";
import { DirectoryStore } from "#src/backup/storage/directory-store.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { bytesToBinary } from "#src/core/base/utf8.ts";
import { isReserved } from "#src/core/model/buckets/catalogue.ts";
import { DECISION_PREFIX } from "#src/core/protocol/transaction-rows.ts";
import * as v from "valibot";
import * as backups from "../../support/backups.ts";
import { copyBackend } from "../../support/copy-backend.ts";
import { withRows } from "../../support/partition-rows.ts";
import { backUp, verdict, withDev } from "./backup-commands.ts";

const ACCOUNTS = ["ada", "bob", "cy", "dee", "eve", "fay"];

/** Returns the keys and records of the objects of one kind, as text. */
async function textOf(dir: string, kind: "pack" | "segment"): Promise<string> {
  const archive = await Archive.open(new DirectoryStore(dir));
  let text = "";
  for (const { name } of (await listObjects(archive)).filter((each) => each.kind === kind)) {
    for await (const rows of (await archive.read(name, v.unknown())).batches) {
      for (const { key, record } of rows) text += key + bytesToBinary(record);
    }
  }
  return text;
}

/** Returns whether a backup reports it if these nodes cannot read their intents and decisions. */
async function isReported(client: RemoteClient, damaged: number): Promise<boolean> {
  const nodes = client.layout().nodes.slice(0, damaged);
  const backend = copyBackend(client, async (node, request, timeoutMs) => {
    const response = await client.copy(node, request, timeoutMs);
    const isDamaged = nodes.some(({ id }) => id === node);
    if (response.kind !== "blocks-response" || !isDamaged) return response;
    return withRows(response, (row) =>
      isReserved(row.key) ? { ...row, record: EMPTY_BYTES } : row,
    );
  });
  return lacksTransactionRows((await backups.backUp(backend)).manifest);
}

test("backup: has whole transactions across partitions, also for one bucket", async () => {
  await withDev(["--memory", "--partitions", "16"], 3, async (dev) => {
    await using db = await connect(dev.addresses);
    const [accounts, notes] = [db.bucket("accounts", json<number>()), db.bucket("notes", json())];
    let count = 0;
    const transfer = (): Promise<void> => {
      const [from, to] = [ACCOUNTS[count % 6]!, ACCOUNTS[++count % 6]!];
      return db.transaction(async (tx) => {
        const own = tx.in(accounts);
        const [left = 0, right = 0] = await Promise.all([own.get(from), own.get(to)]);
        own.put(from, left - count);
        own.put(to, right + count);
        for (const name of [from, to]) tx.in(notes).put(name, "secret");
      });
    };
    for (const _ of ACCOUNTS) await transfer();
    const taken = Promise.all([backUp(dev), backUp(dev, "--bucket", "accounts")]);
    const running = { isDone: false };
    const stop = (): boolean => (running.isDone = true);
    void taken.then(stop, stop);
    while (!running.isDone) await transfer();
    const [whole, one] = await taken;

    assert.equal((await verdict(whole)).report.keys, 2 * ACCOUNTS.length);
    assert.equal((await dev.json(["restore", whole, "--exact"]))["removed"], 0);
    assert.equal((await dev.json(["restore", one, "-b", "accounts", "--as", "copy"]))["keys"], 6);
    for (const bucket of [accounts, db.bucket("copy", json<number>())]) {
      const balances = await Promise.all(ACCOUNTS.map((name) => bucket.get(name)));
      assert.equal(
        balances.reduce((sum, each) => sum! + each!),
        0,
      );
    }
    for (const kind of ["pack", "segment"] as const) {
      const text = await textOf(one, kind);
      assert.ok(kind === "segment" || text.includes(DECISION_PREFIX));
      assert.doesNotMatch(text, /secret|notes/);
    }

    const client = await RemoteClient.connect(dev.addresses);
    try {
      assert.deepEqual([await isReported(client, 1), await isReported(client, 2)], [false, true]);
    } finally {
      await client.close();
    }
  });
});
