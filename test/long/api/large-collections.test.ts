/** Tests a map that spans many chunks on a real cluster: reads, listing, backup and restore. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { utf8Encode } from "#src/core/base/utf8.ts";
import { callOf } from "#src/core/commands/command.ts";
import { HSET } from "#src/core/commands/hashes.ts";
import { SUMMARY } from "#src/core/commands/keys.ts";
import { replyOf } from "#src/core/protocol/outcomes.ts";
import {
  backUp,
  declareDynamo,
  newDirectory,
  restore as restoreFrom,
} from "../../support/backups.ts";
import { copyBackend } from "../../support/copy-backend.ts";
import { done, LocalCluster } from "../../support/clusters/local-cluster.ts";

const KEY = keyOf("default", "large");
const FIELDS = 3_000;
const timeoutMs = 20_000;
const dir = newDirectory();
const clusters: LocalCluster[] = [];
const clients: RemoteClient[] = [];

async function connect(): Promise<RemoteClient> {
  clusters.push(await LocalCluster.start());
  clients.push(await RemoteClient.connect(clusters.at(-1)!.addresses));
  return clients.at(-1)!;
}

async function fill(client: RemoteClient, from: number, to: number): Promise<void> {
  const fields = Array.from({ length: to - from }, (_, at) => utf8Encode(`${from + at}`));
  const pairs = fields.flatMap((field) => [field, Uint8Array.of(1)]);
  const body = callOf(HSET, pairs);
  const outcome = await done(client, { operation: "mutate", key: KEY, body, timeoutMs });
  assert.equal(outcome.kind, "reply", JSON.stringify(outcome));
}

async function sizeOf(client: RemoteClient): Promise<number> {
  const body = callOf(SUMMARY, undefined);
  const outcome = await done(client, { operation: "query", key: KEY, body, timeoutMs });
  assert.equal(outcome.kind, "reply", JSON.stringify(outcome));
  return replyOf(body, outcome).size;
}

async function restore(client: RemoteClient, overwrite: boolean): Promise<readonly string[]> {
  const { keys } = await restoreFrom(client, dir, { overwrite });
  return Object.entries(keys.counts).flatMap(([name, n]) => (n === 0 ? [] : [`${n} ${name}`]));
}

before(async () => {
  const client = await connect();
  for (let from = 0; from < FIELDS; from += 1_000) await fill(client, from, from + 1_000);
});

after(async () => {
  for (const client of clients) await client.close();
  for (const cluster of clusters) await cluster.stop();
});

test("large collections: a get finds the type in the header", async () => {
  assert.equal(await sizeOf(clients[0]!), FIELDS);
  const outcome = await done(clients[0]!, { operation: "get", key: KEY, timeoutMs });
  assert.equal(outcome.kind === "failed" && outcome.code, "WRONG_TYPE");
});

test("large collections: a restore treats the header and its chunks as one key", async () => {
  await backUp(clients[0]!, "all", dir);
  const target = await connect();
  assert.deepEqual(await restore(target, false), ["1 created"]);
  assert.equal(await sizeOf(target), FIELDS);
  assert.deepEqual(await restore(target, false), ["1 present"]);

  await fill(target, FIELDS, FIELDS + 100);
  assert.deepEqual(await restore(target, false), ["1 changed"]);
  assert.deepEqual(await restore(target, true), ["1 replaced"]);
  assert.deepEqual(await restore(target, true), ["1 present"]);
  assert.equal(await sizeOf(target), FIELDS);

  const deleted = await done(target, { operation: "delete", key: KEY, timeoutMs });
  assert.equal(deleted.kind === "deleted" && deleted.existed, true);
  assert.equal(await sizeOf(target), 0);
});

test("large collections: a restore fails the key once if its chunks are not stored", async () => {
  const client = clients[0]!;
  const header = keyOf("copy", "large");
  await declareDynamo(client, "copy");
  const full = copyBackend(client, async (node, request, ms) => {
    if (request.kind !== "merge-request") return client.copy(node, request, ms);
    const results = request.records.map(({ key }) => (key === header ? "held" : "full"));
    return { kind: "merge-response", id: 0, results };
  });
  const { keys } = await restoreFrom(full, dir, { bucket: "default", as: "copy" });
  assert.deepEqual([keys.restored, [...keys.failures]], [0, [["full", 1]]]);
});
