/** A `gramme dev` cluster with its console, on free ports and with room for one added node. */
import assert from "node:assert/strict";
import type { DevAction, DevNodeState, DevView } from "#src/cli/shared/dev-api.ts";
import { RunningProcess, SMALL_RING } from "./cli.ts";
import { eventually } from "../eventually.ts";
import { at, freeBasePort } from "../ports.ts";

const NODES_MAX = 4;

export class DevConsole {
  readonly running: RunningProcess;
  readonly basePort: number;
  readonly url: string;

  static async start(args: readonly string[], port?: number): Promise<DevConsole> {
    const base = port ?? (await freeBasePort(2 * NODES_MAX + 1));
    const ports = { base, http: base + NODES_MAX, console: base + 2 * NODES_MAX };
    const flags = Object.entries(ports).flatMap(([name, each]) => [`--${name}-port`, `${each}`]);
    const running = await RunningProcess.start(["dev", ...flags, ...SMALL_RING, ...args]);
    return new DevConsole(running, base, `http://${at(ports.console)}/`);
  }

  private constructor(running: RunningProcess, basePort: number, url: string) {
    this.running = running;
    this.basePort = basePort;
    this.url = url;
  }

  /** The HTTP port of n0. */
  get nodeUrl(): string {
    return `http://${at(this.basePort + NODES_MAX)}/`;
  }

  fetch(path: string, init?: RequestInit): Promise<Response> {
    return fetch(this.url + path, init);
  }

  post(path: string, document: object, headers: Record<string, string> = {}): Promise<Response> {
    const all = { "content-type": "application/json", ...headers };
    return this.fetch(path, { method: "POST", headers: all, body: JSON.stringify(document) });
  }

  async perform(action: DevAction): Promise<void> {
    const response = await this.post("v1/dev/actions", action);
    assert.equal(response.status, 200, await response.text());
  }

  async view(): Promise<DevView> {
    return (await (await this.fetch("v1/dev")).json()) as DevView;
  }

  async untilState(id: string, state: DevNodeState): Promise<void> {
    await eventually(`${id} is ${state}`, async () => {
      const node = (await this.view()).nodes.find((each) => each.id === id);
      assert.equal(node?.state, state, node?.problem ?? this.running.stderr);
    });
  }
}
