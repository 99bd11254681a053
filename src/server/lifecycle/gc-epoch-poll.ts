/**
 * What the other members say of their eras, for a node whose rows were put back
 * (`core/identity/settling.ts`): asked at all places where they may be, as often as is wanted.
 *
 *     members' addresses ─┐
 *     seeds               ├─▶ endpoints ─▶ status ─▶ { n1: era 7, settled; n2: …  }
 *     where they were met ┘                   └─▶ where they have met others: asked the next time
 *
 * A member counts once, wherever it was found. Answers of an earlier time are not kept: who has
 * answered is there.
 */
import type { GcEpochReport } from "../../core/cluster/identity/restore-check.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { STATUS_QUERY } from "../transport/one-shot-request.ts";
import { pollMembers, type PollOptions, queryNode } from "../transport/poll-members.ts";

export interface GcEpochPollResult {
  readonly responses: ReadonlyMap<NodeId, GcEpochReport>;
  /** A summary of the endpoints that failed; empty if none did. */
  readonly problem: string;
}

/** Of a status, what matters here. All of it was said by a stranger. */
interface PolledStatus {
  readonly id: string;
  readonly clusterId: string;
  readonly restoreCheck?: unknown;
  readonly tombstones: { readonly gcEpoch: number; readonly gcEpochAhead?: number };
  readonly peers: readonly { readonly id: string; readonly address: string }[];
}

/** A member has one address at a time, and may have moved a few times. */
const ADDRESSES_PER_MEMBER = 4;

export class GcEpochPoll {
  readonly #options: PollOptions;
  readonly #others: readonly NodeId[];
  readonly #addresses: readonly string[];
  /** Where members are said to be by those that were asked before. */
  readonly #learned: Set<string> = new Set();

  /** Polls the members `others`, starting at `addresses`. */
  constructor(options: PollOptions, others: readonly NodeId[], addresses: readonly string[]) {
    this.#options = options;
    this.#others = others;
    this.#addresses = addresses;
  }

  async poll(): Promise<GcEpochPollResult> {
    const responses = new Map<NodeId, GcEpochReport>();
    const targets = [...this.#addresses, ...this.#learned];
    const problem = await pollMembers(targets, this.#options, async (endpoint) => {
      const result = await queryNode(STATUS_QUERY, endpoint, this.#options);
      if ("problem" in result) return result.problem;
      const status = parseStatus(result.response);
      if (status === undefined) return "its status has no GC epoch";
      this.#recordStatus(status, responses);
      return undefined;
    });
    return { responses, problem };
  }

  #recordStatus(
    { id, clusterId, restoreCheck, tombstones, peers }: PolledStatus,
    responses: Map<NodeId, GcEpochReport>,
  ): void {
    const member = this.#others.find((other) => other === id);
    if (member === undefined || clusterId !== this.#options.clusterId) return;
    // A node of an earlier release does not say, and never waits.
    const isVerified = typeof restoreCheck !== "string";
    const gcEpoch = tombstones.gcEpochAhead ?? tombstones.gcEpoch;
    // Two may answer as one member, the older of them forgotten at its old address.
    const before = responses.get(member) ?? { gcEpoch, isVerified };
    responses.set(member, {
      gcEpoch: Math.max(before.gcEpoch, gcEpoch),
      isVerified: before.isVerified && isVerified,
    });
    for (const { id: other, address } of peers) this.addAddress(other, address);
  }

  /** Somebody says that this member is there. */
  addAddress(member: string, address: string): void {
    const others = this.#others;
    const isWanted = address !== "" && others.some((each) => each === member);
    const hasCapacity = this.#learned.size < ADDRESSES_PER_MEMBER * others.length;
    if (isWanted && hasCapacity) this.#learned.add(address);
  }
}

function parseStatus(json: string): PolledStatus | undefined {
  try {
    const status = JSON.parse(json) as Partial<PolledStatus> | null;
    const { id, clusterId, tombstones, peers } = status ?? {};
    const { gcEpoch, gcEpochAhead = gcEpoch } = tombstones ?? {};
    if (typeof id !== "string" || typeof clusterId !== "string") return undefined;
    if (!Number.isSafeInteger(gcEpoch) || !Number.isSafeInteger(gcEpochAhead)) return undefined;
    return Array.isArray(peers) && peers.every(isPeer) ? (status as PolledStatus) : undefined;
  } catch {
    return undefined;
  }
}

function isPeer(peer: unknown): boolean {
  const { id, address } = (peer ?? {}) as { readonly id?: unknown; readonly address?: unknown };
  return typeof id === "string" && typeof address === "string";
}
