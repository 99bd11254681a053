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
 *
 * A DNS cache can keep an early, empty or partial response for a seed. Waiting nodes therefore also
 * poll the nodes that have polled them, and the endpoints that those nodes have found.
 */
import { isIP } from "node:net";
import * as v from "valibot";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { NodeSpec } from "../../core/model/ring/node-layout.ts";
import { planLayout } from "../../core/model/ring/placement.ts";
import {
  checkRegions,
  checkRegionSizes,
  formatReplication,
} from "../../core/model/ring/regions.ts";
import { createStrategy } from "../../core/model/ring/create-strategy.ts";
import { parseAddress } from "../../net/tcp/address.ts";
import { WORKERS } from "../config/member-settings.ts";
import type { ResolvedSettings } from "../config/node-settings.ts";
import { parseSeed } from "../config/seed.ts";

/** The status that a node publishes while it waits for the bootstrap. */
interface BootstrapStatus {
  readonly id: string;
  readonly address: string;
  readonly weight: number;
  readonly zone: string;
  readonly region?: string | undefined;
  readonly workers?: number | undefined;
  /** A summary of the cluster settings. It must be identical on all initial members. */
  readonly shape: string;
  /** True once the node has found a layout that includes it and is about to start. */
  readonly isBeginning: boolean;
  /** The IP endpoints at which the node has found waiting nodes. */
  readonly endpoints?: readonly string[];
}

/**
 * The epoch of the first real layout. Epoch 1 is taken by each node's placeholder layout (see
 * `placeholderLayout` in `join.ts`), in which it owns no partitions.
 */
const FIRST_EPOCH = 2;

/** The time after which the names of the other initial members are likely to exist. */
const MEMBER_NAMES_AFTER_MS = 2_000;
const CANDIDATES_MAX = 256;

export class Bootstrap {
  readonly #settings: ResolvedSettings;
  readonly #own: BootstrapStatus;
  #peers: Map<string, BootstrapStatus> = new Map();
  /** The IP endpoints of waiting nodes, by id. */
  readonly #found: Map<string, string> = new Map();
  /** Endpoints to try in the next poll. */
  readonly #candidates: Set<string> = new Set();
  #isBeginning = false;

  constructor(settings: ResolvedSettings, address: string) {
    const { id, members, partitions, placement, virtualNodes, initialMembers } = settings;
    const { weight, zone, region, workers } = members.find((member) => member.id === id)!;
    const { name } = createStrategy(placement, virtualNodes);
    const replicas = formatReplication(settings);
    const shape = `${replicas} replicas of ${partitions} partitions, placed ${name}`;
    const fullShape = `${initialMembers.length} initial members, ${shape}`;
    this.#settings = settings;
    this.#own = {
      id,
      address,
      weight,
      zone,
      region,
      workers,
      shape: fullShape,
      isBeginning: false,
    };
  }

  /** Returns the JSON response to a status request. */
  status(): string {
    const { clusterId } = this.#settings;
    const endpoints = [...this.#found.values()];
    const waiting = { ...this.#own, isBeginning: this.#isBeginning, endpoints };
    return JSON.stringify({ clusterId, waiting });
  }

  /** Schedules one poll of an IP endpoint at which another node may be waiting. */
  addCandidate(endpoint: string): void {
    const address = parseAddress(endpoint);
    if ("problem" in address || isIP(address.host) === 0) return;
    if (this.#candidates.size < CANDIDATES_MAX) this.#candidates.add(endpoint);
  }

  /**
   * Returns the targets to poll besides the seeds. After a while, they include `MEMBER.SEED`, which
   * is the name of a pod behind a headless Service. An earlier lookup could cache its absence.
   */
  takeGuesses(waitedMs: number): readonly string[] {
    const { initialMembers, id, join } = this.#settings;
    const missing = initialMembers.filter((member) => member !== id && !this.#found.has(member));
    const services = join.filter((text) => {
      const seed = parseSeed(text);
      return "address" in seed && isIP(seed.address.host) === 0;
    });
    const names = services.flatMap((seed) => missing.map((member) => `${member}.${seed}`));
    const endpoints = [...this.#found.values(), ...this.#candidates];
    this.#candidates.clear();
    return waitedMs < MEMBER_NAMES_AFTER_MS ? endpoints : [...endpoints, ...names];
  }

  /** Stops polling an endpoint that no longer responds. */
  dropEndpoint(endpoint: string): void {
    for (const [id, known] of this.#found) if (known === endpoint) this.#found.delete(id);
  }

  /** Clears the recorded statuses before a new poll. */
  resetPeers(): void {
    this.#peers = new Map();
  }

  /** Records another node's status. Returns false if that node is not waiting for the bootstrap. */
  recordStatus(json: string, endpoint: string): boolean {
    const waiting = parseBootstrapStatus(json);
    if (waiting === undefined) return false;
    this.#peers.set(waiting.id, waiting);
    if (waiting.id === this.#own.id) return true;
    if (this.#found.size < CANDIDATES_MAX) this.#found.set(waiting.id, endpoint);
    for (const other of Array.isArray(waiting.endpoints) ? waiting.endpoints : []) {
      this.addCandidate(String(other));
    }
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
    const { clusterId, partitions, replicas, regionReplicas, placement, virtualNodes } =
      this.#settings;
    const nodes = initialMembers.map(({ id, address, weight, zone, region, workers }): NodeSpec => {
      return { id: id as NodeId, address, weight, zone, region, workers };
    });
    const head = {
      epoch: FIRST_EPOCH,
      clusterId,
      replicas,
      regionReplicas,
      partitionCount: partitions,
      nodes,
    };
    const problem = checkRegions(nodes, head) ?? checkRegionSizes(nodes, head);
    if (problem !== undefined) return `cluster ${clusterId} cannot start: ${problem}`;
    const layout = planLayout(createStrategy(placement, virtualNodes), head);
    return "problem" in layout ? layout.problem : layout;
  }
}

/** Parses untrusted input. Only types are checked here; `planLayout` validates the values. */
function parseBootstrapStatus(json: string): BootstrapStatus | undefined {
  try {
    const { waiting } = (JSON.parse(json) ?? {}) as { readonly waiting?: Partial<BootstrapStatus> };
    const { id, address, weight, zone, region = "", shape, isBeginning } = waiting ?? {};
    if (!v.is(WORKERS, waiting?.workers ?? 1)) return undefined;
    const texts = [id, address, zone, region, shape];
    if (!texts.every((text) => typeof text === "string") || typeof weight !== "number") {
      return undefined;
    }
    return typeof isBeginning === "boolean" ? (waiting as BootstrapStatus) : undefined;
  } catch {
    return undefined;
  }
}
