/**
 * Opens the data directories and the backup that each version has written. If a test fails for a
 * released version, change the code, and not the fixture. Before the release, `npm run fixtures`
 * writes the fixtures again.
 */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { VERSION } from "#src/server/version.ts";
import { grammeJson } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { checkBase, checkLast, checkLater, HINTED_KEYS } from "./contents.ts";
import {
  DAY_MS,
  ENGINES,
  FIXTURES,
  hintsOf,
  newFolder,
  setClock,
  StoredCluster,
  unpack,
  WRITTEN_AT_MS,
} from "./stored-cluster.ts";

const versions = readdirSync(FIXTURES);
await setClock(WRITTEN_AT_MS + DAY_MS);

test("stored formats: this version has fixtures", () => {
  assert.ok(versions.includes(VERSION), "run npm run fixtures");
});

for (const version of versions) {
  for (const engine of ENGINES) {
    test(`stored formats: a ${engine} cluster of ${version} opens`, async () => {
      // Anti-entropy would hide the loss of hints, so they wait until they have been counted.
      const hints = { deliveryDelayMs: 600_000 };
      await using cluster = await StoredCluster.start(unpack(version, engine), engine, { hints });
      await eventually("the hints are counted", async () => {
        assert.ok((await hintsOf(cluster.members)) >= HINTED_KEYS.length);
      });
      await eventually("the hints are delivered", async () => {
        await grammeJson(["hints", "deliver", cluster.nodeFlag]);
        assert.equal(await hintsOf(cluster.members), 0);
      });

      // This member was down during the last writes.
      const db = cluster.members[2]!;
      await checkBase(db);
      await checkLater(db);
      await checkLast(db);
      // A node that could not read its own files would have been repaired by the others.
      for (const member of cluster.members) {
        const { id, storage, damagedKeys } = (await member.status())[0]!;
        const boot = member === db ? "clean" : "unclean";
        assert.deepEqual([storage!.boot, storage!.findings, damagedKeys], [boot, "", []], id);
      }
    });
  }

  test(`stored formats: a backup of ${version} restores its first and its last moment`, async () => {
    const backup = unpack(version, "backup");
    const { periods } = (await grammeJson(["verify", backup])) as { periods: { from: string }[] };
    await using cluster = await StoredCluster.start(newFolder(), "log");
    const db = cluster.members[0]!;
    await grammeJson(["restore", backup, "--at", periods[0]!.from, cluster.nodeFlag]);
    await checkBase(db);
    assert.equal(await db.get("held"), undefined);
    await grammeJson(["restore", backup, "--exact", cluster.nodeFlag]);
    await checkBase(db);
    await checkLater(db);
  });
}
