/**
 * Takes and verifies a backup, names it after the current time, and deletes the oldest backups. A
 * failed run deletes no finished backup. Arguments: the parent directory and the number to keep.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";

const [parent, keep] = process.argv.slice(1);
const FINISHED = /^\d{8}T\d{6}Z$/;
const name = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
const incomplete = `${parent}/incomplete`;

mkdirSync(parent, { recursive: true });
rmSync(incomplete, { recursive: true, force: true });
for (const command of ["backup", "verify"]) {
  const { status, error } = spawnSync("gramme", [command, incomplete], { stdio: "inherit" });
  if (error !== undefined) throw error;
  if (status !== 0) process.exit(status ?? 1);
}
renameSync(incomplete, `${parent}/${name}`);
process.stdout.write(`stored the backup as ${parent}/${name}\n`);

const finished = readdirSync(parent).filter((each) => FINISHED.test(each));
for (const old of finished.sort().slice(0, -Number(keep))) {
  rmSync(`${parent}/${old}`, { recursive: true });
}
