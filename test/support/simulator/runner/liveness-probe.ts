/**
 * Checks availability by retrying operations on one key through one node until they succeed.
 *
 *     read         a quorum read
 *     read-write   a quorum read, then a quorum write with its context
 *     write        a blind quorum write, for a key with too few replicas left to read
 *
 * A blind write carries no context. A goal is infeasible while too few nodes or readable rows are
 * left to achieve it (see `healthy-subset.ts`).
 */
import type { Instant } from "#src/core/base/instant.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import type { Client } from "#src/sim/cluster/client.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import type { WorkloadKey } from "./key-groups.ts";

export type ProbeGoal = "read" | "read-write" | "write";

export const RETRY_AFTER_MS = 100;

export class LivenessProbe {
  readonly target: WorkloadKey;
  readonly goal: ProbeGoal;
  readonly #sim: Simulation;
  readonly #client: Client;
  readonly #node: string;
  #current: ClientOperation;
  #infeasibleAt: Instant = 0;
  #isInfeasible = false;
  isDone = false;
  /** The number of times that the goal changed between feasible and infeasible. */
  feasibilityChanges = 0;

  constructor(sim: Simulation, node: string, target: WorkloadKey, goal: ProbeGoal) {
    this.#sim = sim;
    this.#client = sim.client("liveness", { bypassThrottle: true });
    this.#node = node;
    this.target = target;
    this.goal = goal;
    this.#current = this.#start();
  }

  /**
   * Advances the probe. It does not retry while infeasible, so that it cannot delay feasible
   * probes.
   */
  poll(now: Instant, isInfeasible: () => boolean): void {
    const { operation, status, completedAt } = this.#current.entry;
    if (this.isDone || status === "open") return;
    if (status === "ok") {
      this.isDone = operation === "put" || this.goal === "read";
      if (!this.isDone) this.#current = this.#write(this.#current);
    } else if (now >= Math.max(this.#infeasibleAt, completedAt!) + RETRY_AFTER_MS) {
      if (isInfeasible() !== this.#isInfeasible) {
        this.#isInfeasible = !this.#isInfeasible;
        this.feasibilityChanges++;
      }
      if (this.#isInfeasible) this.#infeasibleAt = now;
      // Start over with a read, which a write rejected for siblings or a damaged row may need.
      else this.#current = this.#start();
    }
  }

  describe(): string {
    const { operation, key, node, status, code } = this.#current.entry;
    return `${operation} ${key} through ${node} (last: ${status} ${code ?? ""})`;
  }

  #start(): ClientOperation {
    return this.goal === "write" ? this.#write(undefined) : this.#read();
  }

  #read(): ClientOperation {
    const { key, bucket } = this.target;
    return this.#client.get(key, { bucket, node: this.#node, r: "quorum" });
  }

  #write(read: ClientOperation | undefined): ClientOperation {
    const { key, bucket } = this.target;
    const options = { bucket, node: this.#node, w: "quorum" } as const;
    if (read === undefined) {
      return this.#client.put(key, `liveness.blind.${this.#sim.history.length}`, options);
    }
    const { context, entry } = read;
    return this.#client.put(key, `liveness.${entry.sequence}`, { ...options, context });
  }
}
