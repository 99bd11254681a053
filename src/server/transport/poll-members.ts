/**
 * Queries other nodes over short-lived client connections. A node uses this when it has no peer
 * connections: to join or bootstrap a cluster, to check restored data, and to fetch the layout
 * after its peers have rejected it as a non-member.
 */
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import { parseSeed } from "../config/seed.ts";
import { type NameResolver, resolveSeed } from "./dns-resolver.ts";
import {
  type NodeQuery,
  type OneShotOptions,
  OneShotRequest,
  type QueryResult,
} from "./one-shot-request.ts";

export interface PollOptions extends OneShotOptions {
  readonly resolver: NameResolver;
  /** Cancels the requests in flight and ends the poll. */
  readonly signal: AbortSignal;
}

const CONCURRENCY = 8;
const REPORTED_PROBLEMS_MAX = 3;

/**
 * Resolves the targets (addresses or seeds) and calls `visit` once for each distinct endpoint.
 * `visit` returns a problem if the endpoint gave no usable response. `guesses` are further targets,
 * whose problems are not reported.
 *
 * Returns a summary of the problems, which is empty if there were none. Never rejects. Returns as
 * soon as the signal is aborted, even during a DNS lookup.
 */
export async function pollMembers(
  targets: Iterable<string>,
  { resolver, signal }: PollOptions,
  visit: (endpoint: Address) => Promise<string | undefined>,
  guesses: readonly string[] = [],
): Promise<string> {
  const reported = new Set(targets);
  const queue = new Set([...reported, ...guesses]).values();
  const visited = new Set<string>();
  const problems: string[] = [];
  const pollTarget = async (target: string): Promise<void> => {
    const seed = parseSeed(target);
    if ("problem" in seed) throw new Error(seed.problem);
    for (const endpoint of await resolveSeed(seed, resolver, Math.random)) {
      const address = formatAddress(endpoint);
      if (signal.aborted || visited.has(address)) continue;
      visited.add(address);
      const problem = await visit(endpoint);
      if (problem !== undefined && reported.has(target)) problems.push(`${address}: ${problem}`);
    }
  };
  const worker = async (): Promise<void> => {
    for (const target of queue) {
      if (signal.aborted) return;
      await pollTarget(target).catch((error: unknown) => {
        if (!reported.has(target)) return;
        problems.push(error instanceof Error ? error.message : String(error));
      });
    }
  };
  await untilAborted(Promise.all(Array.from({ length: CONCURRENCY }, worker)), signal);
  return problems.toSorted().slice(0, REPORTED_PROBLEMS_MAX).join("; ");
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
