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
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { NodeSpec } from "../../model/ring/node-layout.ts";
import { type PlacementStrategy, planLayout } from "../../model/ring/placement/placement.ts";
import {
  checkRegions,
  checkRegionSizes,
  formatReplication,
  type RegionReplicas,
} from "../../model/ring/regions.ts";
import type { BootstrapReport, PollResult } from "./poll.ts";

export interface BootstrapSettings {
  readonly initialMembers: readonly NodeId[];
  readonly strategy: PlacementStrategy;
  readonly clusterId: string;
  readonly replicas: number;
  readonly regionReplicas: RegionReplicas;
  readonly partitionCount: number;
}

/**
 * The epoch of the first real layout. Epoch 1 is taken by each node's placeholder layout (see
 * `placeholderLayout` in `join.ts`), in which it owns no partitions.
 */
const FIRST_EPOCH = 2;

export class Bootstrap {
  /** This node's response to the polls of the others. */
  report: BootstrapReport;
  readonly #settings: BootstrapSettings;

  constructor(settings: BootstrapSettings, member: NodeSpec) {
    const { initialMembers, partitionCount, strategy } = settings;
    const shape =
      `${initialMembers.length} initial members, ${formatReplication(settings)} replicas of ` +
      `${partitionCount} partitions, placed ${strategy.name}`;
    this.#settings = settings;
    this.report = { member, shape, isBeginning: false };
  }

  /** Call this on finding a layout that includes this node. It prevents a second bootstrap. */
  markStarting(): void {
    this.report = { ...this.report, isBeginning: true };
  }

  /**
   * Returns the first layout if this node can build it now, or else the reason for waiting. Returns
   * undefined if some node may be a member, even though it has not returned its layout.
   */
  decide({ members, waiting, failures, problem }: PollResult): Layout | string | undefined {
    const mayExist = failures.some(({ code }) => code === "BUSY" || code === "MALFORMED");
    if (members.length > 0 || mayExist) return undefined;
    const { initialMembers, clusterId } = this.#settings;
    const { id } = this.report.member;
    const reports = new Map([...waiting, this.report].map((each) => [each.member.id, each]));
    const present = initialMembers.flatMap((member) => reports.get(member) ?? []);
    const names = present.map(({ member }) => member.id).join(", ") || "none";
    const missing = initialMembers.filter((member) => !reports.has(member));
    const count = initialMembers.length;
    const prefix = `cluster ${clusterId} starts when its ${count} initial members have met`;
    if (missing.length > 0) {
      const detail = problem === "" ? "" : ` (${problem})`;
      return (
        `${prefix}: present: ${names}; ${missing.length} missing: ` +
        `${missing.join(", ")}${detail}`
      );
    }
    const other = present.find(({ shape }) => shape !== this.report.shape);
    if (other !== undefined) {
      return (
        `${prefix}, but their settings differ: ${other.member.id} has "${other.shape}", this ` +
        `node has "${this.report.shape}"; restart them with the same settings`
      );
    }
    if (id !== initialMembers[0] || present.some(({ isBeginning }) => isBeginning)) {
      return `all initial members of cluster ${clusterId} are present: ${names}; it starts shortly`;
    }
    return this.#initialLayout(present.map(({ member }) => member));
  }

  #initialLayout(nodes: readonly NodeSpec[]): Layout | string {
    const { clusterId, partitionCount, replicas, regionReplicas, strategy } = this.#settings;
    const head = { epoch: FIRST_EPOCH, clusterId, replicas, regionReplicas, partitionCount, nodes };
    const problem = checkRegions(nodes, head) ?? checkRegionSizes(nodes, head);
    if (problem !== undefined) return `cluster ${clusterId} cannot start: ${problem}`;
    const layout = planLayout(strategy, head);
    return "problem" in layout ? layout.problem : layout;
  }
}
