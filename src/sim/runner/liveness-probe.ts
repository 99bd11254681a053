/**
 * One key through one node, tried until it succeeds: how a run asks whether the cluster serves.
 *
 *     read          at quorum
 *     read, write   at quorum, the write with what was read
 *     write         at quorum, of a key that too few owners are left to read
 */
import type { Instant } from "../../core/base/instant.ts";
import type { ClientOperation } from "../cluster/client-operation.ts";
import type { Client } from "../cluster/client.ts";
import type { Simulation } from "../cluster/simulation.ts";
import type { WorkloadKey } from "./workload.ts";

export type ProbeGoal = "read" | "read-write" | "write";

const RETRY_AFTER_MS = 100;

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
  /** How often it was found to be futile, or to be so no longer. */
  feasibilityChanges = 0;

  constructor(sim: Simulation, node: string, target: WorkloadKey, goal: ProbeGoal) {
    this.#sim = sim;
    this.#client = sim.client("liveness", { bypassThrottle: true });
    this.#node = node;
    this.target = target;
    this.goal = goal;
    this.#current = this.#start();
  }

  /** While `isFutile`, it is not asked again: what can be had need not wait for what cannot. */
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
      // A refused write may need what another read finds: too many siblings, a damaged row.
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
    const { key, mode } = this.target;
    return this.#client.get(key, { mode, node: this.#node, r: "quorum" });
  }

  #write(read: ClientOperation | undefined): ClientOperation {
    const { key, mode } = this.target;
    const options = { mode, node: this.#node, w: "quorum" } as const;
    if (read === undefined) {
      return this.#client.put(key, `liveness.blind.${this.#sim.history.length}`, options);
    }
    const { context, entry } = read;
    return this.#client.put(key, `liveness.${entry.sequence}`, { ...options, context });
  }
}
