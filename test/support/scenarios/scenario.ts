/**
 * A simulated cluster for scripted scenarios. Every node replicates every key, there is one client,
 * and each operation runs to completion. All checkers observe the run and report at the end.
 */
import assert from "node:assert/strict";
import type { Checker } from "#src/sim/cluster/checker.ts";
import { ALL_CHECKERS } from "../simulator/checks/all.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { keyIn, type OperationOptions } from "#src/sim/cluster/clients.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { recordSettings } from "../usage.ts";

export class Scenario {
  readonly sim: Simulation;
  readonly #checkers: readonly Checker[];
  #key = "key";

  constructor(options: Partial<SimulationOptions> = {}) {
    recordSettings(options.config);
    this.sim = new Simulation({ seed: 679, nodes: 3, replicas: 3, ...options });
    this.#checkers = ALL_CHECKERS.map((factory) => factory(this.sim));
    for (const { observer } of this.#checkers) if (observer) this.sim.observe(observer);
    this.sim.runFor(50);
  }

  /** Switches to a key of the `overwrite` bucket that this node coordinates. */
  useKeyOf(node: string): void {
    while (this.sim.replicas(keyIn("default", this.#key))[0] !== node) this.#key += "+";
  }

  put(node: string, value: string, options: OperationOptions = {}): Uint8Array {
    const put = this.tryPut(node, value, options);
    assert.equal(put.entry.status, "ok", `${value} ended with ${put.entry.code ?? "no answer"}`);
    return put.context;
  }

  /** Runs a put that is allowed to fail. */
  tryPut(node: string, value: string, options: OperationOptions = {}): ClientOperation {
    return this.#ended(this.sim.client("teller").put(this.#key, value, { node, ...options }));
  }

  delete(node: string, options: OperationOptions = {}): void {
    this.#done(this.sim.client("teller").delete(this.#key, { node, ...options }));
  }

  /** Runs a read and allows time for its read repairs. */
  get(node: string, options: OperationOptions = {}): ClientOperation {
    const read = this.#done(this.sim.client("teller").get(this.#key, { node, ...options }));
    this.sim.runFor(10);
    return read;
  }

  /** Connects only these nodes to each other and isolates the rest. */
  connectOnly(...nodes: readonly string[]): void {
    this.sim.network.heal();
    for (const id of this.sim.nodes) if (!nodes.includes(id)) this.sim.network.partition([id]);
    this.sim.runFor(20);
  }

  connectAll(): void {
    this.sim.network.heal();
    this.sim.runFor(20);
  }

  /** Restarts the node with all its rows lost, without its knowledge. */
  loseData(node: string): void {
    this.sim.node(node).crash();
    this.sim.node(node).restart("lost");
    this.sim.runFor(20);
  }

  /**
   * Triggers read repair, waits for convergence, runs the checkers and returns the final values.
   */
  finish(bucket: OperationOptions = {}): readonly string[] {
    const [first] = this.sim.nodes;
    this.get(first!, { r: "all", ...bucket });
    assert.ok(
      this.sim.runUntil(() => this.sim.converged, { within: 5_000 }),
      "the replicas converge",
    );
    const { entry } = this.get(first!, { r: "all", ...bucket });
    this.sim.runFor(2_000);
    for (const checker of this.#checkers) {
      assert.deepEqual(checker.finish(this.sim), [], checker.id);
    }
    return [...(entry.returned ?? [])].sort();
  }

  #done(operation: ClientOperation): ClientOperation {
    const { status, operation: command, code } = this.#ended(operation).entry;
    assert.equal(status, "ok", `${command} ended with ${code ?? status}`);
    return operation;
  }

  #ended(operation: ClientOperation): ClientOperation {
    this.sim.runUntil(() => operation.isDone, { within: 5_000 });
    return operation;
  }
}
