/**
 * A consumer that mirrors the bucket `mirrored` into SQLite, in a process that a test can kill. It
 * stores each batch together with its cursor, and exits if it meets a gap.
 */
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { connect, text } from "gramme/client";

interface Statement {
  run(...values: string[]): void;
  all(): Record<string, string>[];
}

interface Database {
  exec(sql: string): void;
  prepare(sql: string): Statement;
  close(): void;
}

export const MIRROR_PROGRAM: string = fileURLToPath(import.meta.url);
export const HAS_SQLITE: boolean = Number.parseInt(process.versions.node) >= 24;

export function openMirror(path: string): Database {
  const { DatabaseSync } = createRequire(import.meta.url)("node:sqlite") as {
    DatabaseSync: new (path: string) => Database;
  };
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
  const cursor = db.prepare("SELECT cursor FROM progress").all()[0]?.["cursor"];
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
