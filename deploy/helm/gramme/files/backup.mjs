/**
 * Takes and verifies a backup, names it after the current time, and deletes the oldest backups. A
 * failed run deletes no finished backup. Arguments: the parent directory, the number to keep, and
 * the deadline of a job in seconds.
 */
import { spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdirSync, readdirSync, renameSync, rmSync, statSync } from "node:fs";

const [parent, keep, deadlineSeconds] = process.argv.slice(1);
const FINISHED = /^\d{8}T\d{6}Z$/;
const name = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
const incomplete = `${parent}/incomplete-${randomUUID()}`;
const remove = (path) => rmSync(path, { recursive: true, force: true });

mkdirSync(parent, { recursive: true });
// A job that was started by hand may run at the same time, but no job outlives the deadline.
for (const other of readdirSync(parent).filter((each) => each.startsWith("incomplete-"))) {
  const stats = statSync(`${parent}/${other}`, { throwIfNoEntry: false });
  if (stats === undefined) continue;
  if (Date.now() - stats.mtimeMs > Number(deadlineSeconds) * 1_000) remove(`${parent}/${other}`);
}
for (const command of ["backup", "verify"]) {
  const { status, error } = spawnSync("gramme", [command, incomplete], { stdio: "inherit" });
  if (error !== undefined) throw error;
  if (status !== 0) {
    remove(incomplete);
    process.exit(status ?? 1);
  }
}
renameSync(incomplete, `${parent}/${name}`);
process.stdout.write(`stored the backup as ${parent}/${name}\n`);

const finished = readdirSync(parent).filter((each) => FINISHED.test(each));
for (const old of finished.sort().slice(0, -Number(keep))) remove(`${parent}/${old}`);
