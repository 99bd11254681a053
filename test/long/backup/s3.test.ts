/** Backs up to a real S3 server, and restores from it. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { sendToS3 } from "#src/backup/storage/s3-request.ts";
import { S3Store } from "#src/backup/storage/s3-store.ts";
import { open, text } from "#src/index.ts";
import { newDirectory } from "../../support/backups.ts";
import { gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";
import { minioProgram } from "../../support/programs.ts";

const minio = minioProgram();
const [accessKey, secretKey] = ["gramme", "the-secret-key"];

/** Starts a server with the bucket `backups`, and returns the variables that select it. */
async function startMinio(t: TestContext): Promise<Record<string, string>> {
  const [dir, [port = 0]] = [newDirectory(), await freePorts(1)];
  mkdirSync(dir);
  const credentials = { MINIO_ROOT_USER: accessKey, MINIO_ROOT_PASSWORD: secretKey };
  const env = {
    ...process.env,
    ...credentials,
    HOME: dir,
    MINIO_BROWSER: "off",
    MINIO_UPDATE: "off",
  };
  const args = ["server", join(dir, "data"), "--address", at(port), "--quiet"];
  const server = spawn(minio.path, args, { env, stdio: "ignore" });
  const closed = once(server, "close");
  t.after(async () => {
    server.kill("SIGKILL");
    await closed;
  });
  const endPoint = `http://${at(port)}`;
  const connection = {
    endpoint: new URL(endPoint),
    region: "us-east-1",
    credentials: { accessKeyId: accessKey, secretAccessKey: secretKey },
    silenceMs: 60_000,
  };
  const createBucket = async (): Promise<void> => {
    assert.equal((await sendToS3(connection, { method: "PUT", path: "backups" })).status, 200);
  };
  await eventually("MinIO is ready", createBucket, 60_000);
  return {
    AWS_ENDPOINT_URL: endPoint,
    AWS_ACCESS_KEY_ID: accessKey,
    AWS_SECRET_ACCESS_KEY: secretKey,
  };
}

test("backup: S3 objects are immutable, and a listing has all pages", minio, async (t) => {
  const env = await startMinio(t);
  const store = new S3Store("s3://backups/a b&(ü)+/", env);
  await new S3Store("s3://backups/a b&(ü)+2", env).create("other", Uint8Array.of(1));
  assert.equal(await store.get("one"), undefined);
  assert.equal(await store.create("one", Uint8Array.of(1)), true);
  assert.equal(await store.create("one", Uint8Array.of(2)), false);
  assert.deepEqual(await store.get("one"), Uint8Array.of(1));
  for (let round = 0; round < 2; round++) await store.delete("one");
  const names = Array.from({ length: 1_020 }, (_, number) => `${number}`).sort();
  for (let from = 0; from < names.length; from += 20) {
    await Promise.all(names.slice(from, from + 20).map((name) => store.create(name, Buffer.of(1))));
  }
  assert.deepEqual(await store.list(), names);
});

test("backup: an encrypted round trip through S3", minio, async (t) => {
  const env = await startMinio(t);
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  await using db = await open({ cluster: cluster.addresses });
  const users = db.bucket("users", text);
  await users.put("ada", "Lovelace");
  const keyFile = newDirectory();
  writeFileSync(keyFile, `${randomBytes(32).toString("hex")}\n`);
  const [location, key] = ["s3://backups/shop", ["--encryption-key-file", keyFile]];
  const node = ["--node", cluster.addresses[0]!];
  const run = async (args: string[], code: number, output: RegExp, more = {}): Promise<void> => {
    const result = await gramme(args, { env: { ...env, ...more } });
    assert.equal(result.code, code, result.stderr);
    assert.match(result.stdout + result.stderr, output);
    assert.ok(!result.stderr.includes(secretKey));
  };
  await run(["backup", location, ...node, ...key], 0, /in s3:\/\/backups\/shop: 1 key/);
  await run(["verify", location, ...key], 0, /1 key, 0 tombstones[^]*: ok/);
  await users.delete("ada");
  await run(["restore", location, "--exact", ...node, ...key], 0, /1 restored/);
  assert.equal(await users.get("ada"), "Lovelace");

  const follow = ["--follow", "--base-interval", "1s", "--retention", "1s"];
  const running = await RunningProcess.start(["backup", location, ...follow, ...node, ...key], env);
  t.after(() => running.kill("SIGKILL"));
  await eventually("pruning", async () => assert.match(running.stdout, /pruned/), 60_000);
  await users.put("grace", "Hopper");
  assert.equal(await running.stop(), 0, running.stderr);
  await run(["verify", location, ...key], 0, /2 keys, 0 tombstones[^]*: ok/);

  await run(["verify", location], 2, /the backup is encrypted/);
  await run(["verify", location, "--encryption-key-file", "package.json"], 2, /64 hexadecimal/);
  await run(["verify", "s3://typo/shop"], 5, /NoSuchBucket/);
  await run(["verify", "gs://backups/shop"], 2, /cannot start with gs:/);
  await run(["verify", location], 5, /SignatureDoesNotMatch/, { AWS_SECRET_ACCESS_KEY: "wrong" });
  await run(["verify", location], 2, /credentials are missing/, { AWS_ACCESS_KEY_ID: "" });
});
