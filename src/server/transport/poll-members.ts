/**
 * Queries other nodes over short-lived client connections. A node uses this when it has no peer
 * connections: to join or bootstrap a cluster, to check restored data, and to fetch the layout
 * after its peers have rejected it as a non-member.
 */
import { type Address, formatAddress, type StoredEndpoint } from "../../net/tcp/address.ts";
import { parseSeed } from "../config/seed.ts";
import { type NameResolver, resolveSeed } from "./dns-resolver.ts";
import {
  type NodeQuery,
  type OneShotOptions,
  OneShotRequest,
  type QueryResult,
  STATUS_QUERY,
} from "./one-shot-request.ts";

export interface PollOptions extends OneShotOptions {
  readonly resolver: NameResolver;
  /** Cancels the requests in flight and ends the poll. */
  readonly signal: AbortSignal;
}

/** An address, a seed or a stored endpoint. */
export type PollTarget = string | StoredEndpoint;

const CONCURRENCY = 8;
const REPORTED_PROBLEMS_MAX = 3;

/**
 * Resolves the targets and calls `visit` once for each distinct endpoint.
 * `visit` returns a problem if the endpoint gave no usable response. `guesses` are further targets,
 * whose problems are not reported.
 *
 * A stored endpoint is visited only if its node still advertises the same address, because another
 * cluster with the same name and node ids may have received the IP address.
 *
 * Returns a summary of the problems, which is empty if there were none. Never rejects. Returns as
 * soon as the signal is aborted, even during a DNS lookup.
 */
export async function pollMembers(
  targets: Iterable<PollTarget>,
  options: PollOptions,
  visit: (endpoint: Address) => Promise<string | undefined>,
  guesses: readonly string[] = [],
): Promise<string> {
  const { resolver, signal } = options;
  const reported = new Set(targets);
  const queue = new Set([...reported, ...guesses]).values();
  const visited = new Set<string>();
  const problems: string[] = [];
  const pollTarget = async (target: PollTarget): Promise<void> => {
    const isStored = typeof target !== "string";
    const seed = parseSeed(isStored ? target.endpoint : target);
    if ("problem" in seed) throw new Error(seed.problem);
    for (const endpoint of await resolveSeed(seed, resolver, Math.random)) {
      const address = formatAddress(endpoint);
      if (isStored && !(await isNodeAt(endpoint, target.advertised, options))) continue;
      if (signal.aborted || visited.has(address)) continue;
      visited.add(address);
      const problem = await visit(endpoint);
      if (problem !== undefined && reported.has(target)) problems.push(`${address}: ${problem}`);
    }
  };
  const loop = async (): Promise<void> => {
    for (const target of queue) {
      if (signal.aborted) return;
      await pollTarget(target).catch((error: unknown) => {
        if (!reported.has(target)) return;
        problems.push(error instanceof Error ? error.message : String(error));
      });
    }
  };
  await untilAborted(Promise.all(Array.from({ length: CONCURRENCY }, loop)), signal);
  return problems.toSorted().slice(0, REPORTED_PROBLEMS_MAX).join("; ");
}

/** Returns the first endpoint of the targets whose node advertises this address. */
export async function findNode(
  targets: readonly string[],
  advertised: string,
  options: PollOptions,
): Promise<Address | undefined> {
  const done = new AbortController();
  const untilFound = { ...options, signal: AbortSignal.any([options.signal, done.signal]) };
  let found: Address | undefined;
  await pollMembers(targets, untilFound, async (endpoint) => {
    if (!(await isNodeAt(endpoint, advertised, untilFound))) return undefined;
    found ??= endpoint;
    done.abort();
    return undefined;
  });
  return found;
}

/** Connects as a client, because the remote node would record the sender of a probe as a member. */
async function isNodeAt(
  endpoint: Address,
  advertised: string,
  options: PollOptions,
): Promise<boolean> {
  return "response" in (await queryNode(STATUS_QUERY, endpoint, { ...options, advertised }));
}

/** Sends one query to one endpoint. An aborted query returns a problem. */
export async function queryNode<Response>(
  query: NodeQuery<Response>,
  endpoint: Address,
  options: PollOptions,
): Promise<QueryResult<Response>> {
  const request = new OneShotRequest(query, endpoint, options);
  await untilAborted(request.result, options.signal);
  if (options.signal.aborted) request.cancel("the request was canceled");
  return request.result;
}

function untilAborted(work: Promise<unknown>, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const finish = (): void => {
      signal.removeEventListener("abort", finish);
      resolve();
    };
    signal.addEventListener("abort", finish);
    if (signal.aborted) finish();
    void work.then(finish, finish);
  });
}
