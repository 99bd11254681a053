/**
 * Which registers a partition has: its owners name them, page by page, until so many have named all
 * of theirs that none can be missing.
 *
 *     n1 ─▶ a, b       ┐
 *     n2 ─▶ b, c       ├─▶ a, b, c: any majority of the three has one of these two
 *     n3 is away       ┘
 *
 * Who knows of no register in any partition is not asked again in that epoch: what is made later
 * need not be in the backup, but it may be given partitions that have some. So a cluster without
 * any is asked one question a node.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { hasEnoughResponses } from "../../core/consensus/cas/register-migration.ts";
import type { PartitionHolders } from "../../core/model/ring/layout-change.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { LIST_ID_LIMIT, type RegisterKeysResponse } from "../../core/wire/bulk-codec.ts";
import type { RetryingCalls } from "./retrying-calls.ts";

export interface RegisterListing {
  /** Also of those that were deleted. */
  readonly keys: ReadonlySet<Key>;
  /** Why there may be others; nothing when there are none. */
  readonly problem: string | undefined;
}

/** An owner that has named all that it knows. */
type ReplicaListing = Pick<RegisterKeysResponse, "isUsed" | "isIntact">;

/** Why an owner does not count. */
interface ListingGap {
  readonly problem: string;
  /** It may count in a moment. Silence has been waited for already. */
  readonly isTransient: boolean;
}

const RETRY_DELAY_MS = 100;
const TRIES_MAX = 50;
const NONE: ReplicaListing = { isUsed: false, isIntact: false };

export class RegisterKeys {
  readonly #calls: RetryingCalls;
  /** The epoch in which they said so. */
  readonly #emptyAtEpoch: Map<NodeId, number> = new Map();

  constructor(calls: RetryingCalls) {
    this.#calls = calls;
  }

  async list(partition: number): Promise<RegisterListing> {
    const keys = new Set<Key>();
    for (let tries = 1; ; tries++) {
      const holders = this.#calls.backend.layout().holders(partition);
      const listings = new Map<NodeId, ReplicaListing>();
      const gaps: ListingGap[] = [];
      const queryOne = async (owner: NodeId): Promise<void> => {
        const response = await this.#queryReplica(partition, owner, keys);
        if ("problem" in response) return void gaps.push(response);
        listings.set(owner, response);
        const problem = `${owner} may have lost some`;
        if (!response.isIntact) gaps.push({ problem, isTransient: true });
      };
      await Promise.all(holders.all.map(queryOne));
      if (isListingComplete(holders, listings, keys)) return { keys, problem: undefined };
      if (tries === TRIES_MAX || !gaps.some(({ isTransient }) => isTransient)) {
        return { keys, problem: gaps.map(({ problem }) => problem).join("; ") };
      }
      // Registers may be in use since it was asked.
      for (const owner of holders.all) this.#emptyAtEpoch.delete(owner);
      await sleep(RETRY_DELAY_MS);
    }
  }

  async #queryReplica(
    partition: number,
    owner: NodeId,
    keys: Set<Key>,
  ): Promise<ReplicaListing | ListingGap> {
    if (this.#emptyAtEpoch.get(owner) === this.#calls.backend.layout().epoch) return NONE;
    const list = Math.floor(Math.random() * LIST_ID_LIMIT);
    for (let page = 0; ; page++) {
      const { epoch } = this.#calls.backend.layout();
      const request = { kind: "register-keys-request", epoch, partition, list, page } as const;
      const response = await this.#calls.send(owner, request);
      if (response.kind === "no-response") return { problem: response.problem, isTransient: false };
      if (response.kind !== "register-keys-response") {
        const reason = response.kind === "bulk-rejected" ? response.reason : response.kind;
        return { problem: `${owner} refuses: ${reason}`, isTransient: true };
      }
      for (const key of response.keys) keys.add(key);
      if (response.hasNoRegisters) this.#emptyAtEpoch.set(owner, epoch);
      if (response.isLast) return response;
    }
  }
}

function isListingComplete(
  { owners, coOwners }: PartitionHolders,
  listings: ReadonlyMap<NodeId, ReplicaListing>,
  keys: ReadonlySet<Key>,
): boolean {
  // As soon as there are registers, the owners hear of it.
  const isUsed = keys.size > 0 || [...listings.values()].some((listing) => listing.isUsed);
  if (!isUsed && listings.size > 0) return true;
  // While it moves, what is new may be with a majority of those alone to whom it goes.
  return [owners, coOwners].every((set) => {
    return hasEnoughResponses(set, new Map([...listings].filter(([owner]) => set.includes(owner))));
  });
}
