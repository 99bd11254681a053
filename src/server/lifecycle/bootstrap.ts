/**
 * Creates the first layout of a cluster started with `gramme start --bootstrap-expect 3`. The node
 * ids determine the initial members; all other nodes join.
 *
 *     db-0 db-1 db-2      wait until all three have met, and none of them knows a cluster
 *     db-0                makes the first layout of what they say of themselves, and begins
 *     db-1 db-2           find it there, and begin too
 *     db-3 …              join it
 *
 * Two halves never found two clusters: one node alone may, and it needs all the others to wait with
 * it. Whoever has a directory in which it is a member waits for nobody.
 */
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { planLayout } from "../../core/model/ring/placement.ts";
import { createStrategy } from "../../core/model/ring/strategies.ts";
import type { ResolvedSettings } from "../config/node-settings.ts";

/** What a node that waits says of itself. */
interface BootstrapStatus {
  readonly id: string;
  readonly address: string;
  readonly weight: number;
  readonly zone: string;
  /** How it was told to begin. */
  readonly shape: string;
  /** It knows a layout that names it, and is about to go by it. */
  readonly isBeginning: boolean;
}

/** Before it every node goes by a layout of its own, in which it owns nothing. */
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
    const fullShape = `${initialMembers.length} founders, ${shape}`;
    this.#settings = settings;
    this.#own = { id, address, weight, zone, shape: fullShape, isBeginning: false };
  }

  /** The document for whoever asks how this node is. */
  status(): string {
    const { clusterId } = this.#settings;
    return JSON.stringify({ clusterId, waiting: { ...this.#own, isBeginning: this.#isBeginning } });
  }

  /** Everybody is asked anew. */
  resetPeers(): void {
    this.#peers = new Map();
  }

  /** Whether this is the status of a node that waits as well. */
  recordStatus(json: string): boolean {
    const waiting = parseBootstrapStatus(json);
    if (waiting === undefined) return false;
    this.#peers.set(waiting.id, waiting);
    return true;
  }

  /** The layout that it has found names it: from now on it founds nothing with anybody. */
  markStarting(): void {
    this.#isBeginning = true;
  }

  /** The first layout, for the one who makes it, or what is waited for. */
  decide(problem: string): Layout | string {
    const { initialMembers, id, clusterId } = this.#settings;
    this.#peers.set(id, this.#own);
    const present = initialMembers.flatMap((initialMember) => this.#peers.get(initialMember) ?? []);
    const names = present.map((initialMember) => initialMember.id).join(", ") || "nobody";
    const missing = initialMembers.filter((initialMember) => !this.#peers.has(initialMember));
    const count = initialMembers.length;
    const prefix = `cluster ${clusterId} begins when its ${count} founders have met`;
    if (missing.length > 0) {
      const detail = problem === "" ? "" : ` (${problem})`;
      return `${prefix}: here: ${names}; ${missing.length} missing: ${missing.join(", ")}${detail}`;
    }
    const other = present.find(({ shape }) => shape !== this.#own.shape);
    if (other !== undefined) {
      return `${prefix}, and ${other.id} was told "${other.shape}", this node "${this.#own.shape}"`;
    }
    if (id !== initialMembers[0] || present.some(({ isBeginning }) => isBeginning)) {
      return `all founders of cluster ${clusterId} are here: ${names}; it begins in a moment`;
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

/** Said by a stranger. What it says of itself as a member is judged with the layout. */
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
