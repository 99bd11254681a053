/** Runs `gramme backup --follow`, and reads the periods that it has archived. */
import type { TestContext } from "node:test";
import { grammeJson, RunningProcess } from "../../support/clusters/cli.ts";

export const WITHIN_MS = 120_000;

export interface Period {
  readonly from: string;
  readonly to: string;
}

export async function follow(t: TestContext, ...args: string[]): Promise<RunningProcess> {
  const running = await RunningProcess.start(["backup", "--follow", ...args]);
  t.after(() => running.kill("SIGKILL"));
  return running;
}

export async function periodsOf(dir: string): Promise<readonly Period[]> {
  return (await grammeJson(["verify", dir]))["periods"] as Period[];
}
