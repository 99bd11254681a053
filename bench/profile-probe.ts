/**
 * Loaded into a node with `--import`, this module records CPU profiles on request. They have the
 * format of `--cpu-prof`, but cover a chosen period instead of the whole life of the process.
 *
 * An empty line on stdin starts a profile, and a line with a path ends it. Each line is echoed to
 * stdout when it has taken effect.
 */
import { writeFileSync } from "node:fs";
import { Session } from "node:inspector/promises";
import { createInterface } from "node:readline";

const session = new Session();
session.connect();

async function onLine(path: string): Promise<void> {
  if (path === "") {
    await session.post("Profiler.enable");
    await session.post("Profiler.start");
  } else {
    writeFileSync(path, JSON.stringify((await session.post("Profiler.stop")).profile));
  }
  console.log(path);
}

createInterface({ input: process.stdin }).on("line", (line) => void onLine(line));
