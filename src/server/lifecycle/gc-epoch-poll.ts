/**
 * Polls the other members for their GC epochs during the restore check (`restore-check.ts`).
 *
 *     member addresses ─┐
 *     seeds             ├─▶ endpoints ─▶ status ─▶ { n1: GC epoch 7, verified; n2: … }
 *     stored addresses ─┘                  └─▶ peer addresses, added to the next poll
 *
 * Each member counts once, even if it responds at several endpoints. Responses are not carried over
 * between polls, so every response comes from a member that is currently reachable.
 *
 * The restored layout may predate a membership change. A verified member with a later layout
 * therefore replaces the list of members with its own.
 */
import type { GcEpochReport } from "../../core/cluster/identity/restore-check.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { STATUS_QUERY } from "../transport/one-shot-request.ts";
import {
  pollMembers,
  type PollOptions,
  type PollTarget,
  queryNode,
} from "../transport/poll-members.ts";
import { LearnedAddresses } from "./learned-addresses.ts";

export interface PolledMembers {
  readonly self: NodeId;
  readonly others: readonly NodeId[];
  /** The epoch of the layout that has these members. */
  readonly layoutEpoch: number;
}

export interface GcEpochPollResult {
  /** The other members, according to the latest layout seen so far. */
  readonly others: readonly NodeId[];
  readonly responses: ReadonlyMap<NodeId, GcEpochReport>;
  /** A summary of the endpoints that failed; empty if none did. */
  readonly problem: string;
}

/** The fields of a status document that the poll uses. They are untrusted input. */
interface PolledStatus {
  readonly id: string;
  readonly clusterId: string;
  readonly restoreCheck?: unknown;
  readonly tombstones: { readonly gcEpoch: number };
  readonly layoutEpoch?: unknown;
  readonly peers: readonly { readonly id: string; readonly address: string }[];
}

export class GcEpochPoll {
  readonly #options: PollOptions;
  #members: PolledMembers;
  readonly #addresses: readonly PollTarget[];
  /** Member addresses learned from earlier responses and from incoming handshakes. */
  readonly learned: LearnedAddresses = new LearnedAddresses((id) =>
    this.#members.others.includes(id as NodeId),
  );

  /** Polls the other members, starting at `addresses`. */
  constructor(options: PollOptions, members: PolledMembers, addresses: readonly PollTarget[]) {
    this.#options = options;
    this.#members = members;
    this.#addresses = addresses;
  }

  async poll(): Promise<GcEpochPollResult> {
    const responses = new Map<NodeId, GcEpochReport>();
    const targets = [...this.#addresses, ...this.learned.all];
    const problem = await pollMembers(targets, this.#options, async (endpoint) => {
      const result = await queryNode(STATUS_QUERY, endpoint, this.#options);
      if ("problem" in result) return result.problem;
      const status = parseStatus(result.response);
      if (status === undefined) return "its status has no GC epoch";
      this.#recordStatus(status, responses);
      return undefined;
    });
    const { others } = this.#members;
    return {
      others,
      responses: new Map([...responses].filter(([id]) => others.includes(id))),
      problem,
    };
  }

  #recordStatus(
    { id, clusterId, restoreCheck, layoutEpoch, tombstones, peers }: PolledStatus,
    responses: Map<NodeId, GcEpochReport>,
  ): void {
    const member = this.#members.others.find((other) => other === id);
    if (member === undefined || clusterId !== this.#options.clusterId) return;
    // A node's data counts as verified (not restored, or already checked) unless the node reports a
    // restore check of its own.
    const isVerified = typeof restoreCheck !== "string";
    const { gcEpoch } = tombstones;
    // Combine responses with the same id. There can be two, if an old process still runs at a
    // former address.
    const before = responses.get(member) ?? { gcEpoch, isVerified };
    responses.set(member, {
      gcEpoch: Math.max(before.gcEpoch, gcEpoch),
      isVerified: before.isVerified && isVerified,
    });
    if (isVerified && typeof layoutEpoch === "number" && layoutEpoch > this.#members.layoutEpoch) {
      const { self } = this.#members;
      const others = [member, ...peers.map((peer) => peer.id as NodeId)].filter(
        (each) => each !== self,
      );
      this.#members = { self, others: others.toSorted(), layoutEpoch };
    }
    for (const { id: other, address } of peers) this.learned.add(other, address);
  }
}

function parseStatus(json: string): PolledStatus | undefined {
  try {
    const status = JSON.parse(json) as Partial<PolledStatus> | null;
    const { id, clusterId, tombstones, peers } = status ?? {};
    if (typeof id !== "string" || typeof clusterId !== "string") return undefined;
    if (!Number.isSafeInteger(tombstones?.gcEpoch)) return undefined;
    return Array.isArray(peers) && peers.every(isPeer) ? (status as PolledStatus) : undefined;
  } catch {
    return undefined;
  }
}

function isPeer(peer: unknown): boolean {
  const { id, address } = (peer ?? {}) as { readonly id?: unknown; readonly address?: unknown };
  return typeof id === "string" && typeof address === "string";
}
