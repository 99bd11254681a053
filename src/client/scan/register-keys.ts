/**
 * Lists the `cas` registers of a partition, for scans and backups. The listing is complete when the
 * replicas that have listed all their keys intersect every majority.
 *
 *     n1 ─▶ a, b       ┐
 *     n2 ─▶ b, c       ├─▶ a, b, c: every majority of the three includes n1 or n2
 *     n3 is down       ┘
 *
 * A node that has no registers in any partition is not queried again in the same epoch, so a
 * cluster without registers costs one request per node. Registers created later need not be listed,
 * but a layout change can give the node partitions with existing ones.
 */
import { hasEnoughResponses } from "../../core/consensus/cas/register-migration.ts";
import type { PartitionHolders } from "../../core/model/ring/layout-change.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { LIST_ID_LIMIT, type RegisterKeysResponse } from "../../core/wire/bulk-codec.ts";
import { sleep } from "../request/clock.ts";
import type { RetryingCalls } from "./retrying-calls.ts";

export interface RegisterListing {
  /** Includes deleted registers. */
  readonly keys: ReadonlySet<Key>;
  /** The reason why keys may be missing, or undefined if the listing is complete. */
  readonly problem: string | undefined;
}

/** The state of a replica that has listed all its keys. */
type ReplicaListing = Pick<RegisterKeysResponse, "isUsed" | "isIntact">;

/** The reason why a replica does not count towards a complete listing. */
interface ListingGap {
  readonly problem: string;
  /** Whether a retry may help. Unresponsive nodes have already been retried. */
  readonly isTransient: boolean;
}

const RETRY_DELAY_MS = 100;
const TRIES_MAX = 50;
const NONE: ReplicaListing = { isUsed: false, isIntact: false };

export class RegisterKeys {
  readonly #calls: RetryingCalls;
  /** The epoch in which each node reported that it has no registers. */
  readonly #emptyAtEpoch: Map<NodeId, number> = new Map();

  constructor(calls: RetryingCalls) {
    this.#calls = calls;
  }

  async list(partition: number, prefix = ""): Promise<RegisterListing> {
    const keys = new Set<Key>();
    for (let tries = 1; ; tries++) {
      const holders = this.#calls.backend.layout().holders(partition);
      const listings = new Map<NodeId, ReplicaListing>();
      const gaps: ListingGap[] = [];
      const queryOne = async (owner: NodeId): Promise<void> => {
        const response = await this.#queryReplica(partition, prefix, owner, keys);
        if ("problem" in response) return void gaps.push(response);
        listings.set(owner, response);
        const problem = `${owner} may have lost keys of cas buckets`;
        if (!response.isIntact) gaps.push({ problem, isTransient: true });
      };
      await Promise.all(holders.all.map(queryOne));
      if (isListingComplete(holders, listings, keys)) return { keys, problem: undefined };
      if (tries === TRIES_MAX || !gaps.some(({ isTransient }) => isTransient)) {
        return { keys, problem: gaps.map(({ problem }) => problem).join("; ") };
      }
      // Registers may have been created since these nodes reported none.
      for (const owner of holders.all) this.#emptyAtEpoch.delete(owner);
      await sleep(RETRY_DELAY_MS);
    }
  }

  async #queryReplica(
    partition: number,
    prefix: string,
    owner: NodeId,
    keys: Set<Key>,
  ): Promise<ReplicaListing | ListingGap> {
    if (this.#emptyAtEpoch.get(owner) === this.#calls.backend.layout().epoch) return NONE;
    const list = Math.floor(Math.random() * LIST_ID_LIMIT);
    for (let page = 0; ; page++) {
      const { epoch } = this.#calls.backend.layout();
      const request = {
        kind: "register-keys-request",
        epoch,
        partition,
        list,
        page,
        prefix,
      } as const;
      const response = await this.#calls.send(owner, request);
      if (response.kind === "no-response") return { problem: response.problem, isTransient: false };
      if (response.kind !== "register-keys-response") {
        const reason = response.kind === "bulk-rejected" ? response.reason : response.kind;
        return { problem: `${owner} rejected the request: ${reason}`, isTransient: true };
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
  // Every replica learns that registers are in use as soon as the first one is created.
  const isUsed = keys.size > 0 || [...listings.values()].some((listing) => listing.isUsed);
  if (!isUsed && listings.size > 0) return true;
  // During a move, a new register may exist only on a majority of the next owners.
  return [owners, coOwners].every((set) => {
    return hasEnoughResponses(set, new Map([...listings].filter(([owner]) => set.includes(owner))));
  });
}
