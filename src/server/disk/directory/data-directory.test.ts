import assert from "node:assert/strict";
import * as fs from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { BootInput } from "../../../core/cluster/identity/boot.ts";
import { decideBoot } from "../../../core/cluster/identity/boot.ts";
import type { NodeIdentity } from "../../../core/cluster/identity/identity.ts";
import { awaitDiskWrite, type DataDirectory, openDataDirectory } from "./data-directory.ts";
import { DirectoryLockedError } from "./directory-error.ts";
import { temporaryDirectory } from "../temporary-directory.fixture.ts";

const BOOT: Omit<BootInput, "dirFingerprint"> = {
  clusterId: "c1",
  nodeId: "n1",
  freshActor: { high: 1, low: 2 },
  wallMs: 1_000,
  engineLost: false,
  rows: undefined,
  layout: "",
  restored: false,
  knownGeneration: undefined,
};

interface Booted {
  readonly reason: string;
  readonly identity: NodeIdentity;
}

/** Boots, persists the identity, and stops with a clean or unclean shutdown. */
async function bootOnce(
  path: string,
  fields: Partial<BootInput> & { clean?: boolean },
): Promise<Booted> {
  const { clean = true, ...boot } = fields;
  const directory = await openDataDirectory(path);
  const { fingerprint, identityFile } = directory;
  const decided = decideBoot(identityFile.stored, {
    ...BOOT,
    dirFingerprint: fingerprint,
    ...boot,
  });
  assert.ok("identity" in decided);
  const { reason, identity } = decided;
  await write(directory, identity);
  if (clean) await write(directory, { ...identity, isClean: true });
  await close(directory);
  return { reason, identity };
}

function write({ identityFile }: DataDirectory, identity: NodeIdentity): Promise<void> {
  return new Promise((resolve) => {
    identityFile.write(identity, (result) => {
      assert.equal(result, "done");
      resolve();
    });
  });
}

function close(directory: DataDirectory): Promise<unknown> {
  return new Promise((resolve) => directory.close(resolve));
}

test("data directory: keeps the identity across boots", async (t) => {
  const path = join(temporaryDirectory(t), "node", "data");
  const boots = [await bootOnce(path, {}), await bootOnce(path, { clean: false })];
  boots.push(await bootOnce(path, {}), await bootOnce(path, {}));
  assert.deepEqual(
    boots.map(({ reason }) => reason),
    ["first", "clean", "unclean", "clean"],
  );
  assert.deepEqual(
    boots.map(({ identity }) => identity.generation),
    [1_000, 1_001, 1_002, 1_003],
  );
  assert.equal(new Set(boots.map(({ identity }) => identity.dirFingerprint)).size, 1);
  assert.match(boots[0]!.identity.dirFingerprint, /^\d+(\/\d+(\.\d+)?)?$/);
  // The lock file of macOS and Windows stays.
  const names = fs.readdirSync(path).filter((name) => name !== ".lock");
  assert.deepEqual(names.sort(), ["identity-0", "identity-1"]);
});

test("data directory: detects a copy, even with preserved timestamps", async (t) => {
  const parent = temporaryDirectory(t);
  const path = join(parent, "data");
  await bootOnce(path, {});
  fs.cpSync(path, join(parent, "copy"), { recursive: true, preserveTimestamps: true });
  const freshActor = { high: 8, low: 9 };
  const copy = await bootOnce(join(parent, "copy"), { freshActor });
  assert.equal(copy.reason, "copied");
  assert.deepEqual(copy.identity.actor, freshActor);
  assert.equal((await bootOnce(path, {})).reason, "clean");
  // A renamed directory is not a copy.
  fs.renameSync(path, join(parent, "moved"));
  assert.equal((await bootOnce(join(parent, "moved"), {})).reason, "clean");
});

test("data directory: boots with a new actor if both identity files are corrupt", async (t) => {
  const path = temporaryDirectory(t);
  await bootOnce(path, {});
  for (const name of ["identity-0", "identity-1"]) fs.truncateSync(join(path, name), 30);
  const freshActor = { high: 8, low: 9 };
  const booted = await bootOnce(path, { freshActor });
  assert.equal(booted.reason, "damaged");
  assert.deepEqual(booted.identity.actor, freshActor);
  assert.equal((await bootOnce(path, {})).reason, "clean");
});

test("data directory: cannot be opened twice, and can be reopened after a failed attempt", async (t) => {
  const path = temporaryDirectory(t);
  const directory = await openDataDirectory(path);
  await assert.rejects(openDataDirectory(path), DirectoryLockedError);
  await assert.rejects(openDataDirectory(path), /in use by this process/);
  await close(directory);
  await close(await openDataDirectory(path));
});

test("data directory: a failed write advises freeing space only if the disk is full", async () => {
  const full = awaitDiskWrite("data", "the layout", (done) => done("full"));
  await assert.rejects(full, { remedy: /free some disk space/ });
  const broken = awaitDiskWrite("data", "the layout", (done) => done({ problem: "EIO" }));
  await assert.rejects(broken, { message: /EIO/, remedy: /check the disk/ });
});
