/**
 * Maps hash slots to node addresses for cluster-aware clients. `CLUSTER SLOTS`, `CLUSTER SHARDS`
 * and `CLUSTER NODES` each present this map in their own format.
 *
 *     slots 0-8191        n0 127.0.0.1:7379, then the other owners n1, n2
 *     slots 8192-16383    n2 …
 *
 * The first owner is the preferred coordinator in the layout. Every node serves every key, so a
 * client with a stale map is still served. Each node reports its listener address in its status. An
 * unresponsive node is omitted until it responds again, and the next owner is listed first.
 *
 * In a cluster with regions, the map has only the owners in this node's region.
 *
 * With a published address, the map has only this node, which serves all slots at that address.
 */
import type { MemberRows } from "../../../client/remote/member-rows.ts";
import type { PartitionFilter } from "../../../client/scan/key-pages.ts";
import type { NodeId } from "../../../core/model/node-id.ts";
import { SLOT_COUNT } from "../../../core/model/ring/slot.ts";
import { type Address, parseAddress } from "../../../net/tcp/address.ts";
import type { RunningNode } from "../../../server/lifecycle/start-node.ts";

/** The name of the Redis Cluster listener in a node's status. */
export const CLUSTER_LISTENER = "redis-cluster";

export interface SlotOwner extends Address {
  readonly id: NodeId;
}

export interface SlotRange {
  readonly from: number;
  readonly to: number;
  /** The reachable owners, preferred coordinator first. */
  readonly owners: readonly SlotOwner[];
}

/** How long the addresses that other nodes reported are cached. */
const CACHE_TTL_MS = 2_000;
const STATUS_TIMEOUT_MS = 1_000;

export class SlotMap {
  readonly #node: RunningNode;
  readonly #members: Pick<MemberRows, "status">;
  readonly #published: SlotOwner | undefined;
  #owners: ReadonlyMap<NodeId, SlotOwner> = new Map();
  #refreshedAt = Number.NEGATIVE_INFINITY;
  #refreshing: Promise<void> | undefined = undefined;

  constructor(node: RunningNode, members: Pick<MemberRows, "status">, published?: Address) {
    this.#published = published && { id: node.host.id, ...published };
    if (this.#published !== undefined) this.#owners = new Map([[node.host.id, this.#published]]);
    this.#node = node;
    this.#members = members;
  }

  /** Returns the slot ranges, merging adjacent partitions that have the same owners. */
  async ranges(): Promise<readonly SlotRange[]> {
    const published = this.#published;
    if (published !== undefined) return [{ from: 0, to: SLOT_COUNT - 1, owners: [published] }];
    await this.#refresh();
    const layout = this.#node.layout();
    const { partitioner, partitionCount } = layout;
    const region = layout.regionOf(this.#node.host.id);
    const ranges: SlotRange[] = [];
    for (let partition = 0; partition < partitionCount; partition++) {
      const from = partitioner.firstSlotOf(partition);
      const to = from + partitioner.slotsPerPartition - 1;
      const owners = layout
        .localOwners(partition, region)
        .flatMap((id) => this.#owners.get(id) ?? []);
      const last = ranges.at(-1);
      if (last !== undefined && areSame(last.owners, owners)) {
        ranges[ranges.length - 1] = { ...last, to };
      } else if (owners.length > 0) ranges.push({ from, to, owners });
    }
    return ranges;
  }

  /** Returns the reachable nodes that have a Redis Cluster listener. */
  async members(): Promise<readonly SlotOwner[]> {
    await this.#refresh();
    return [...this.#owners.values()];
  }

  /**
   * Returns the filter that selects the keys that this node lists. The first page of a listing
   * refreshes the set of reachable nodes.
   */
  async preferredCoordinatorRule(isFirstPage: boolean): Promise<PartitionFilter> {
    if (isFirstPage) this.#refreshedAt = Number.NEGATIVE_INFINITY;
    await this.#refresh();
    const [reachable, own] = [this.#owners, this.#node.host.id];
    // Include partitions with no reachable owner, so that the listing fails rather than omits keys.
    return (layout, partition) => {
      const owners = layout.localOwners(partition, layout.regionOf(own));
      return (owners.find((id) => reachable.has(id)) ?? own) === own;
    };
  }

  /**
   * Returns the preferred coordinator of a slot from cached addresses. Returns undefined if this
   * node owns the slot or the coordinator's address is unknown.
   */
  redirectTarget(slot: number): SlotOwner | undefined {
    if (performance.now() - this.#refreshedAt > CACHE_TTL_MS) void this.#refresh();
    const { host } = this.#node;
    const layout = host.layout();
    const partition = Math.floor(slot / layout.partitioner.slotsPerPartition);
    const owners = layout.localOwners(partition, layout.regionOf(host.id));
    return owners.includes(host.id) ? undefined : this.#owners.get(owners[0]!);
  }

  #refresh(): Promise<void> {
    if (this.#published !== undefined) return Promise.resolve();
    if (performance.now() - this.#refreshedAt <= CACHE_TTL_MS) return Promise.resolve();
    this.#refreshing ??= this.#fetchOwners().finally(() => {
      this.#refreshing = undefined;
    });
    return this.#refreshing;
  }

  async #fetchOwners(): Promise<void> {
    const layout = this.#node.layout();
    const own = layout.regionOf(this.#node.host.id);
    // A region that is joining or leaving lacks some partitions, which the others then serve.
    const nodes = layout.nodes.filter(
      ({ region = "" }) => region === own || own === "" || layout.change !== undefined,
    );
    const lookups = nodes.map(async ({ id }): Promise<readonly SlotOwner[]> => {
      const isOwn = id === this.#node.host.id;
      const status = isOwn
        ? this.#node.status()
        : await this.#members.status(id, STATUS_TIMEOUT_MS);
      const address = parseAddress(
        ("listeners" in status && status.listeners[CLUSTER_LISTENER]) || "",
      );
      return "problem" in address ? [] : [{ id, ...address }];
    });
    this.#owners = new Map((await Promise.all(lookups)).flat().map((owner) => [owner.id, owner]));
    this.#refreshedAt = performance.now();
  }
}

function areSame(left: readonly SlotOwner[], right: readonly SlotOwner[]): boolean {
  return left.length === right.length && left.every(({ id }, index) => id === right[index]!.id);
}
