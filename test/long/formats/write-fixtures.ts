/**
 * `npm run fixtures`: stores a cluster of each engine and a backup, as this version writes them.
 * The third node has shut down cleanly. The other two have crashed later, with hints for the third,
 * and with an entry of a commit log that one of them has not merged into its rows.
 */
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { awaitDiskWrite, openDataDirectory } from "#src/server/disk/directory/data-directory.ts";
import { VERSION } from "#src/server/version.ts";
import { RunningProcess } from "../../support/clusters/cli.ts";
import { copyDirectory } from "../../support/copy-directory.ts";
import { eventually } from "../../support/eventually.ts";
import { HINTED_KEYS, writeBase, writeHinted, writeLast, writeLater } from "./contents.ts";
import {
  ENGINES,
  FIXTURES,
  hintsOf,
  newFolder,
  NODE_IDS,
  pack,
  setClock,
  StoredCluster,
  WRITTEN_AT_MS,
} from "./stored-cluster.ts";

/** The time for the threads of an engine to finish the writes that they have begun. */
const SETTLE_MS = 500;

function refuse(problem: string): never {
  console.error(problem);
  process.exit(2);
}

/**
 * A node that detects a copy of its directory discards its votes and its journals. Without a
 * fingerprint, it starts from the unpacked archive as it would from the original directory.
 */
async function removeFingerprint(path: string): Promise<void> {
  const directory = await openDataDirectory(path);
  const { identityFile } = directory;
  assert.equal(identityFile.stored.kind, "found");
  const identity = { ...identityFile.stored.identity, dirFingerprint: "" };
  await awaitDiskWrite(path, "the identity", (done) => identityFile.write(identity, done));
  assert.equal(await new Promise((resolve) => directory.close(resolve)), "done");
}

const isUnreleased = readFileSync("CHANGELOG.md", "utf8").includes(`## ${VERSION} (unreleased)`);
if (!isUnreleased && existsSync(join(FIXTURES, VERSION))) {
  refuse(`Version ${VERSION} is released, so its fixtures must stay. Set the next version first.`);
}
await setClock(WRITTEN_AT_MS);

for (const engine of ENGINES) {
  const [live, stored] = [newFolder(), newFolder()];
  await using cluster = await StoredCluster.start(live, engine);
  const db = cluster.members[0]!;
  await writeBase(db);
  await writeLater(db);
  await eventually("no member has hints", async () => {
    assert.equal(await hintsOf(cluster.members), 0);
  });
  await cluster.members[2]!.close();
  await writeHinted(db);
  // Other hints can hold background writes, or log entries that the closed member has not merged.
  await eventually("the hints are stored", async () => {
    assert.ok((await hintsOf(cluster.members.slice(0, 2))) >= HINTED_KEYS.length);
  });
  await writeLast(db);
  // The nodes run in this thread. While it is blocked, their directories are as after a crash.
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, SETTLE_MS);
  copyDirectory(live, stored);
  for (const id of NODE_IDS) await removeFingerprint(join(stored, id));
  pack(stored, VERSION, engine);
}

{
  const backup = newFolder();
  await using cluster = await StoredCluster.start(newFolder(), "log");
  await writeBase(cluster.members[0]!);
  const follower = await RunningProcess.start(["backup", backup, "--follow", cluster.nodeFlag]);
  try {
    await writeLater(cluster.members[0]!);
  } finally {
    assert.equal(await follower.stop(), 0, follower.stderr);
  }
  pack(backup, VERSION, "backup");
}
console.log(`Wrote ${join(FIXTURES, VERSION)}. Check it with: npm test -- long/formats`);
