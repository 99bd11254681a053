/**
 * Which slots whom clients ask that know slots, and where: what `CLUSTER SLOTS` and its sisters
 * show, each in its own form.
 *
 *     slots 0-8191        n0 127.0.0.1:7379, then its other owners n1, n2
 *     slots 8192-16383    n2 …
 *
 * The first is the home of these keys, as in the layout. Any member serves any key: a client that
 * knows an old map is served all the same. Where the others listen they say themselves, in their
 * status; who does not answer is left out until it does, and the next owner stands first.
 */
import type { MemberRows } from "../../../client/remote/member-rows.ts";
import type { CoordinatorFilter } from "../../../client/scan/key-pages.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import { type Address, parseAddress } from "../../../net/tcp/address.ts";
import type { RunningNode } from "../../../server/lifecycle/start-node.ts";

/** How members call this door in their status. */
export const CLUSTER_LISTENER = "redis-cluster";

export interface SlotOwner extends Address {
  readonly id: NodeId;
}

export interface SlotRange {
  readonly from: number;
  readonly to: number;
  /** Whom to ask first stands first. */
  readonly owners: readonly SlotOwner[];
}

/** What others have said holds for so long. */
const CACHE_TTL_MS = 2_000;
const STATUS_TIMEOUT_MS = 1_000;

export class SlotMap {
  readonly #node: RunningNode;
  readonly #members: Pick<MemberRows, "status">;
  #owners: ReadonlyMap<NodeId, SlotOwner> = new Map();
  #refreshedAt = Number.NEGATIVE_INFINITY;
  #refreshing: Promise<void> | undefined = undefined;

  constructor(node: RunningNode, members: Pick<MemberRows, "status">) {
    this.#node = node;
    this.#members = members;
  }

  /** Neighbours with the same owners are one. */
  async ranges(): Promise<readonly SlotRange[]> {
    await this.#refresh();
    const layout = this.#node.layout();
    const { partitioner, partitionCount } = layout;
    const ranges: SlotRange[] = [];
    for (let partition = 0; partition < partitionCount; partition++) {
      const from = partitioner.firstSlotOf(partition);
      const to = from + partitioner.slotsPerPartition - 1;
      const owners = layout.owners(partition).flatMap((id) => this.#owners.get(id) ?? []);
      const last = ranges.at(-1);
      if (last !== undefined && areSame(last.owners, owners)) {
        ranges[ranges.length - 1] = { ...last, to };
      } else if (owners.length > 0) ranges.push({ from, to, owners });
    }
    return ranges;
  }

  /** Those that serve such clients. */
  async members(): Promise<readonly SlotOwner[]> {
    await this.#refresh();
    return [...this.#owners.values()];
  }

  /** Which keys this node lists. When a list begins, who is there is asked anew. */
  async preferredCoordinatorRule(isFirstPage: boolean): Promise<CoordinatorFilter> {
    if (isFirstPage) this.#refreshedAt = Number.NEGATIVE_INFINITY;
    await this.#refresh();
    const [reachable, own] = [this.#owners, this.#node.host.id];
    // Of keys without any owner a list fails, and does not leave them out.
    return (owners) => (owners.find((id) => reachable.has(id)) ?? own) === own;
  }

  /** The home of this slot, as far as it is known without asking anybody, and not this node. */
  redirectTarget(slot: number): SlotOwner | undefined {
    if (performance.now() - this.#refreshedAt > CACHE_TTL_MS) void this.#refresh();
    const { host } = this.#node;
    const layout = host.layout();
    const owners = layout.owners(Math.floor(slot / layout.partitioner.slotsPerPartition));
    return owners.includes(host.id) ? undefined : this.#owners.get(owners[0]!);
  }

  #refresh(): Promise<void> {
    if (performance.now() - this.#refreshedAt <= CACHE_TTL_MS) return Promise.resolve();
    this.#refreshing ??= this.#fetchOwners().finally(() => {
      this.#refreshing = undefined;
    });
    return this.#refreshing;
  }

  async #fetchOwners(): Promise<void> {
    const { nodes } = this.#node.layout();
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
