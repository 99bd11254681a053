/** Fetches the status of the other members, for safe-to-stop. */
import * as v from "valibot";
import type { MemberHealth } from "../../core/node/safe-to-stop.ts";
import type { PeerStatus } from "../../core/node/status.ts";
import { STATUS_QUERY } from "../transport/one-shot-request.ts";
import { pollMembers, type PollOptions, queryNode } from "../transport/poll-members.ts";

export type MemberStatus = MemberHealth & { readonly isWaitingToStop?: boolean | undefined };

/** A member may run an older release, so any field that is added here must be optional. */
const HEALTH = v.object({
  id: v.string(),
  state: v.picklist(["waiting", "running", "stopping", "stopped"]),
  notReady: v.array(v.string()),
  isWaitingToStop: v.optional(v.boolean()),
  hasVote: v.boolean(),
  isRecoveringLogs: v.boolean(),
  hints: v.number(),
  quorum: v.number(),
  refill: v.object({ remaining: v.number() }),
  storage: v.nullable(v.object({})),
});

/** Throws if the text is not a valid status. */
export function parseMemberHealth(json: string): MemberStatus {
  return v.parse(HEALTH, JSON.parse(json));
}

/** Omits the peers that are not connected or send no valid status. */
export async function fetchMemberHealth(
  peers: readonly PeerStatus[],
  options: PollOptions,
): Promise<readonly MemberStatus[]> {
  // Several IP addresses can lead to the same member.
  const members = new Map<string, MemberStatus>();
  const addresses = peers
    .filter(({ state }) => state === "connected")
    .map(({ address }) => address);
  await pollMembers(addresses, options, async (endpoint) => {
    const result = await queryNode(STATUS_QUERY, endpoint, options);
    if ("problem" in result) return result.problem;
    // `pollMembers` treats an exception as a problem of this endpoint.
    const health = parseMemberHealth(result.response);
    if (peers.some(({ id }) => id === health.id)) members.set(health.id, health);
    return undefined;
  });
  return [...members.values()];
}
