/**
 * Creates the first layout of a cluster started with `gramme start --bootstrap-expect 3`. The node
 * ids determine the initial members; all other nodes join.
 *
 *     db-0 db-1 db-2      wait until all three have met and none knows an existing cluster
 *     db-0                builds the first layout from their reported settings, and starts
 *     db-1 db-2           fetch the layout from db-0, and start
 *     db-3 …              join the cluster
 *
 * A network partition cannot create two clusters: only the first member may build the layout, and
 * only while all other initial members are waiting too. A node whose data directory shows that it
 * is already a member skips the bootstrap.
 */
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { planLayout } from "../../core/model/ring/placement.ts";
import { createStrategy } from "../../core/model/ring/strategies.ts";
import type { ResolvedSettings } from "../config/node-settings.ts";

/** The status that a node publishes while it waits for the bootstrap. */
interface BootstrapStatus {
  readonly id: string;
  readonly address: string;
  readonly weight: number;
  readonly zone: string;
  /** A summary of the cluster settings. It must be identical on all initial members. */
  readonly shape: string;
  /** True once the node has found a layout that includes it and is about to start. */
  readonly isBeginning: boolean;
}

/**
 * The epoch of the first real layout. Epoch 1 is taken by each node's placeholder layout (see
 * `placeholderLayout` in `join.ts`), in which it owns no partitions.
 */
const FIRST_EPOCH = 2;

export class Bootstrap {
  readonly #settings: ResolvedSettings;
  readonly #own: BootstrapStatus;
  #peers: Map<string, BootstrapStatus> = new Map();
  #isBeginning = false;

  constructor(settings: ResolvedSettings, address: string) {
    const { id, members, replicas, partitions, placement, virtualNodes, initialMembers } = settings;
    const { weight, zone } = members.find((member) => member.id === id)!;
    const { name } = createStrategy(placement, virtualNodes);
    const shape = `${replicas} replicas of ${partitions} partitions, placed ${name}`;
    const fullShape = `${initialMembers.length} initial members, ${shape}`;
    this.#settings = settings;
    this.#own = { id, address, weight, zone, shape: fullShape, isBeginning: false };
  }

  /** Returns the JSON response to a status request. */
  status(): string {
    const { clusterId } = this.#settings;
    return JSON.stringify({ clusterId, waiting: { ...this.#own, isBeginning: this.#isBeginning } });
  }

  /** Clears the recorded statuses before a new poll. */
  resetPeers(): void {
    this.#peers = new Map();
  }

  /** Records another node's status. Returns false if that node is not waiting for the bootstrap. */
  recordStatus(json: string): boolean {
    const waiting = parseBootstrapStatus(json);
    if (waiting === undefined) return false;
    this.#peers.set(waiting.id, waiting);
    return true;
  }

  /** Call this on finding a layout that includes this node. It prevents a second bootstrap. */
  markStarting(): void {
    this.#isBeginning = true;
  }

  /** Returns the first layout if this node can build it now, or else the reason for waiting. */
  decide(problem: string): Layout | string {
    const { initialMembers, id, clusterId } = this.#settings;
    this.#peers.set(id, this.#own);
    const present = initialMembers.flatMap((initialMember) => this.#peers.get(initialMember) ?? []);
    const names = present.map((initialMember) => initialMember.id).join(", ") || "none";
    const missing = initialMembers.filter((initialMember) => !this.#peers.has(initialMember));
    const count = initialMembers.length;
    const prefix = `cluster ${clusterId} starts when its ${count} initial members have met`;
    if (missing.length > 0) {
      const detail = problem === "" ? "" : ` (${problem})`;
      return (
        `${prefix}: present: ${names}; ${missing.length} missing: ` +
        `${missing.join(", ")}${detail}`
      );
    }
    const other = present.find(({ shape }) => shape !== this.#own.shape);
    if (other !== undefined) {
      return (
        `${prefix}, but their settings differ: ${other.id} has "${other.shape}", this ` +
        `node has "${this.#own.shape}"; restart them with the same settings`
      );
    }
    if (id !== initialMembers[0] || present.some(({ isBeginning }) => isBeginning)) {
      return `all initial members of cluster ${clusterId} are present: ${names}; it starts shortly`;
    }
    return this.#initialLayout(present);
  }

  #initialLayout(initialMembers: readonly BootstrapStatus[]): Layout | string {
    const { clusterId, partitions, replicas, placement, virtualNodes } = this.#settings;
    const nodes = initialMembers.map(({ id, address, weight, zone }): LayoutNode => {
      return { id: id as NodeId, address, weight, zone };
    });
    const head = { epoch: FIRST_EPOCH, clusterId, replicas, partitionCount: partitions, nodes };
    const layout = planLayout(createStrategy(placement, virtualNodes), head);
    return "problem" in layout ? layout.problem : layout;
  }
}

/** Parses untrusted input. Only types are checked here; `planLayout` validates the values. */
function parseBootstrapStatus(json: string): BootstrapStatus | undefined {
  try {
    const { waiting } = (JSON.parse(json) ?? {}) as { readonly waiting?: Partial<BootstrapStatus> };
    const { id, address, weight, zone, shape, isBeginning } = waiting ?? {};
    const texts = [id, address, zone, shape];
    if (!texts.every((text) => typeof text === "string") || typeof weight !== "number") {
      return undefined;
    }
    return typeof isBeginning === "boolean" ? (waiting as BootstrapStatus) : undefined;
  } catch {
    return undefined;
  }
}
