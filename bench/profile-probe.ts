/**
 * Loaded into a node with `--import`, this module records CPU profiles on request. They have the
 * format of `--cpu-prof`, but cover a chosen period instead of the whole life of the process.
 */
import { writeFileSync } from "node:fs";
import { Session } from "node:inspector/promises";

export type ProfileQuery =
  | { readonly action: "start" }
  | { readonly action: "stop"; readonly path: string };

const session = new Session();
session.connect();

async function answer(query: ProfileQuery): Promise<void> {
  if (query.action === "start") {
    await session.post("Profiler.enable");
    await session.post("Profiler.start");
  } else {
    writeFileSync(query.path, JSON.stringify((await session.post("Profiler.stop")).profile));
  }
  process.send!({});
}

process.on("message", (query: ProfileQuery) => void answer(query));
process.channel?.unref();
