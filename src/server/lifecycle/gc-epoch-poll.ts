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
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import { resolveSeed, type NameResolver } from "../transport/dns-resolver.ts";
import { parseSeed } from "../config/seed.ts";
import {
  OneShotRequest,
  type OneShotOptions,
  STATUS_QUERY,
} from "../transport/one-shot-request.ts";

export interface GcEpochPollDeps extends OneShotOptions {
  /** Who is meant. */
  readonly others: readonly NodeId[];
  /** Where to begin. */
  readonly addresses: readonly string[];
  readonly resolver: NameResolver;
}

export interface GcEpochPollResult {
  readonly responses: ReadonlyMap<NodeId, GcEpochReport>;
  /** By place, for those that led to nobody. */
  readonly problems: readonly string[];
}

/** Of a status, what matters here. All of it was said by a stranger. */
interface PolledStatus {
  readonly id: string;
  readonly clusterId: string;
  readonly restoreCheck?: unknown;
  readonly tombstones: { readonly gcEpoch: number; readonly gcEpochAhead?: number };
  readonly peers: readonly { readonly id: string; readonly address: string }[];
}

const CONCURRENCY = 8;
/** A member has one address at a time, and may have moved a few times. */
const ADDRESSES_PER_MEMBER = 4;

export class GcEpochPoll {
  readonly #deps: GcEpochPollDeps;
  /** Where members are said to be by those that were asked before. */
  readonly #learned: Set<string> = new Set();
  readonly #inFlight: Set<OneShotRequest<string>> = new Set();
  #isStopped = false;

  constructor(deps: GcEpochPollDeps) {
    this.#deps = deps;
  }

  /** Asks everybody, and waits for those that answer. */
  async poll(): Promise<GcEpochPollResult> {
    const responses = new Map<NodeId, GcEpochReport>();
    const problems: string[] = [];
    const addresses = [...new Set([...this.#deps.addresses, ...this.#learned])];
    const polled = new Set<string>();
    const pollNext = async (): Promise<void> => {
      for (let target = addresses.shift(); target !== undefined; target = addresses.shift()) {
        problems.push(...(await this.#pollAddress(target, polled, responses)));
      }
    };
    await Promise.all(Array.from({ length: CONCURRENCY }, pollNext));
    return { responses, problems: problems.toSorted() };
  }

  stop(): void {
    this.#isStopped = true;
    for (const request of this.#inFlight) request.cancel("the node is being closed");
  }

  /** The problems, if any. */
  async #pollAddress(
    target: string,
    polled: Set<string>,
    responses: Map<NodeId, GcEpochReport>,
  ): Promise<readonly string[]> {
    const problems: string[] = [];
    try {
      for (const endpoint of await this.#endpoints(target)) {
        const text = formatAddress(endpoint);
        if (this.#isStopped || polled.has(text)) continue;
        polled.add(text);
        const status = await this.#fetchStatus(endpoint);
        if ("problem" in status) problems.push(`${text}: ${status.problem}`);
        else this.#recordStatus(status, responses);
      }
    } catch (error) {
      problems.push(error instanceof Error ? error.message : String(error));
    }
    return problems;
  }

  async #endpoints(target: string): Promise<readonly Address[]> {
    const seed = parseSeed(target);
    if ("problem" in seed) throw new Error(seed.problem);
    return resolveSeed(seed, this.#deps.resolver, Math.random);
  }

  async #fetchStatus(endpoint: Address): Promise<PolledStatus | { readonly problem: string }> {
    const request = new OneShotRequest(STATUS_QUERY, endpoint, this.#deps);
    this.#inFlight.add(request);
    const response = await request.result;
    this.#inFlight.delete(request);
    if ("problem" in response) return response;
    return parseStatus(response.response) ?? { problem: "it does not say in which era it is" };
  }

  #recordStatus(
    { id, clusterId, restoreCheck, tombstones, peers }: PolledStatus,
    responses: Map<NodeId, GcEpochReport>,
  ): void {
    const { others, clusterId: ours } = this.#deps;
    const member = others.find((other) => other === id);
    if (member === undefined || clusterId !== ours) return;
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
    const { others } = this.#deps;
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
