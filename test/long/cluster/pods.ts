/** Nodes that differ only in their id and address. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { RunningProcess } from "../../support/clusters/cli.ts";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

export class Pods {
  readonly root: string = mkdtempSync(join(tmpdir(), "gramme-pods-"));
  readonly addresses: readonly string[];
  readonly #running: Map<number, RunningProcess> = new Map();

  static async of(count: number): Promise<Pods> {
    return new Pods((await freePorts(count)).map(at));
  }

  private constructor(addresses: readonly string[]) {
    this.addresses = addresses;
  }

  start(number: number, more: readonly string[] = []): RunningProcess {
    const own = ["--id", `db-${number}`, "--listen", this.addresses[number]!];
    const dir = ["--data-dir", this.dirOf(number), ...SMALL_RESERVE];
    const shared = [
      "--bootstrap-expect",
      "3",
      "--seeds",
      this.addresses.join(","),
      "--partitions",
      "16",
    ];
    const running = RunningProcess.watch(["start", ...own, ...dir, ...shared, ...more]);
    this.#running.set(number, running);
    return running;
  }

  dirOf(number: number): string {
    return join(this.root, `db-${number}`);
  }

  async kill(number: number): Promise<void> {
    await this.#running.get(number)!.stop("SIGKILL");
  }

  async end(): Promise<void> {
    await Promise.all([...this.#running.values()].map((running) => running.stop("SIGKILL")));
    rmSync(this.root, { recursive: true, force: true });
  }
}
