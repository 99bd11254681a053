/**
 * A consumer that mirrors the bucket `mirrored` into SQLite, in a process that a test can kill. It
 * stores each batch together with its cursor, and exits if it meets a gap.
 */
import { DatabaseSync } from "node:sqlite";
import { fileURLToPath } from "node:url";
import { connect, text } from "gramme/client";

export const MIRROR_PROGRAM: string = fileURLToPath(import.meta.url);

export function openMirror(path: string): DatabaseSync {
  const db = new DatabaseSync(path);
  db.exec(`PRAGMA busy_timeout = 30000; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS rows (key TEXT PRIMARY KEY, value TEXT) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS progress (id INTEGER PRIMARY KEY, cursor TEXT)`);
  return db;
}

async function main([path, ...addresses]: readonly string[]): Promise<void> {
  process.once("disconnect", () => process.exit());
  const db = openMirror(path!);
  const put = db.prepare("REPLACE INTO rows VALUES (?, ?)");
  const remove = db.prepare("DELETE FROM rows WHERE key = ?");
  const save = db.prepare("REPLACE INTO progress VALUES (1, ?)");
  const cursor = db.prepare("SELECT cursor FROM progress").get()?.["cursor"] as string | undefined;
  const store = await connect(addresses, { connectTimeoutMs: 60_000 });
  const feed = store
    .bucket("mirrored", text, { conflicts: "newest" })
    .changes({ cursor, snapshot: true });
  for await (const batch of feed.batches()) {
    db.exec("BEGIN");
    for (const change of batch.changes) {
      if (change.type === "gap") throw new Error("the feed has a gap");
      if (change.type === "put") put.run(String(change.key), change.value);
      else remove.run(String(change.key));
    }
    save.run(batch.cursor);
    db.exec("COMMIT");
  }
}

if (process.argv[1] === MIRROR_PROGRAM) await main(process.argv.slice(2));
