/**
 * Adapts an engine on real files to the conformance suite. It counts pending writes, so that
 * `settle` can wait for them.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import type { Engine, EngineEvents } from "../core/storage/engine.ts";
import type { EngineUnderTest } from "./engine-harness.ts";

export interface Opened {
  start(events: EngineEvents): Engine;
}
export type OpenEngine = (directory: string) => Promise<Opened>;

/** Creates a directory that is deleted after the tests. */
export function temporaryDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "gramme-engine-"));
  after(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

export async function engineOnDisk(
  open: OpenEngine,
  directory: string,
  events: EngineEvents,
): Promise<EngineUnderTest> {
  let outstanding = 0;
  let onSettled = (): void => {};
  const opened = await open(directory);
  const engine = opened.start({
    completed: (token, result) => {
      outstanding--;
      events.completed(token, result);
      if (outstanding === 0) onSettled();
    },
    failed: (problem) => events.failed(problem),
  });
  const write = engine.write.bind(engine);
  engine.write = (writes, token) => {
    outstanding++;
    return write(writes, token);
  };
  const endCombined = engine.endCombined.bind(engine);
  engine.endCombined = (last, token) => {
    outstanding++;
    endCombined(last, token);
  };
  const settle = async (): Promise<void> => {
    engine.flush();
    if (outstanding > 0) await new Promise<void>((resolve) => (onSettled = resolve));
  };
  return { engine, settle, reopen: (again) => engineOnDisk(open, directory, again) };
}
