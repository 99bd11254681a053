/** The processes of a Kademlia cluster. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "gramme";
import { RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";

export const WITHIN_MS = 180_000;
export const PATIENT = { requestTimeoutMs: 10_000, connectTimeoutMs: 20_000 };

export class Processes {
  readonly nodes: Map<string, RunningProcess> = new Map();
  readonly root: string = mkdtempSync(join(tmpdir(), "gramme-kademlia-"));

  start(address: string, flags: readonly string[]): void {
    const args = ["start", "--kademlia", "--listen", address, ...flags];
    this.nodes.set(address, RunningProcess.watch(args));
  }

  async stop(address: string, signal: NodeJS.Signals): Promise<RunningProcess> {
    const node = this.nodes.get(address)!;
    node.kill(signal);
    const hasEnded = async (): Promise<void> =>
      assert.notEqual(node.process.exitCode ?? node.process.signalCode, null, node.log);
    await eventually(`the end of ${address}`, hasEnded, WITHIN_MS);
    this.nodes.delete(address);
    return node;
  }

  /** Waits until exactly the running processes are members, with even shares. */
  untilSettled(): Promise<void> {
    const addresses = [...this.nodes.keys()].sort();
    const isSettled = async (): Promise<void> => {
      await using db = await connect(addresses, PATIENT);
      const { nodes, change } = db.layout();
      assert.deepEqual([nodes.map(({ address }) => address).sort(), change], [addresses, null]);
      for (const { share } of nodes) assert.ok(share >= 0.6 && share <= 1.5, `${share}`);
    };
    return eventually(`a cluster of ${addresses.length} nodes`, isSettled, WITHIN_MS);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.nodes.values()].map((node) => node.stop("SIGKILL")));
    rmSync(this.root, { recursive: true, force: true });
  }
}
