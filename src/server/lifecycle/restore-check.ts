/**
 * Runs the restore check. Before a node with restored data connects to its peers, it polls their GC
 * epochs to find out whether the data could resurrect deleted keys. The rules are in
 * `core/cluster/identity/restore-check.ts`.
 *
 *     unverified ─▶ serve status only ─▶ poll the members ──┬─▶ keep or discard the data
 *                                               ▲           │
 *                                               └─ 1 s later ┘
 *
 * The data is kept without a check if there are no other nodes or `trustRestoredData` is set.
 */
import type { GcEpochReport, RestoreVerdict } from "../../core/cluster/identity/restore-check.ts";
import {
  otherNodes,
  reportsByNode,
  RestoreCheck,
} from "../../core/cluster/identity/restore-check.ts";
import type { LayoutNode } from "../../core/model/ring/layout.ts";
import { memberName, type NodeId } from "../../core/model/ring/node-id.ts";
import type { PeerStatus } from "../../core/node/status.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import type { Host } from "../runtime/host.ts";
import { buildNodeStatus } from "../runtime/node-status.ts";
import type { PollTarget } from "../transport/poll-members.ts";
import { GcEpochPoll, type GcEpochPollResult } from "./gc-epoch-poll.ts";
import { type StartupContext, waitForNextPoll } from "./startup-context.ts";
import { StartupListener } from "./startup-listener.ts";

const POLL_INTERVAL_MS = 1_000;

/** The host must be suspended. Rejects if startup is aborted or the host fails. */
export async function runRestoreCheck(
  context: StartupContext,
  host: Host,
  storage: NodeStorage,
  members: readonly LayoutNode[],
): Promise<"keep" | "discard"> {
  const { address } = context;
  const others = members.map(({ id }) => id).filter((id) => id !== host.id);
  const nodes = otherNodes(host.id, others);
  if (nodes.length === 0 || storage.settings.trustRestoredData) return "keep";
  const ownGcEpoch = storage.identity.hasLaterGcEpoch ? 0 : host.node.gcEpoch;
  const known = { self: host.id, others, layoutEpoch: host.layout().epoch };
  const poll = new GcEpochPoll(context, known, candidateAddresses(context, storage, members));
  let reason = `checking the restored data with ${nodes.join(", ")}`;
  host.processCondition = () => ({ waitsFor: [reason] });
  const peers = disconnectedPeers(members, host.id);
  const startupListener = new StartupListener(context, {
    host,
    rejectionMessage: `${host.id} is checking its restored data with the other members`,
    status: () =>
      JSON.stringify(buildNodeStatus(host, address, peers, storage, { restoreCheck: reason })),
    onPeerSeen: (id, peerAddress) => poll.learned.add(id, peerAddress),
  });
  context.listener.serve(startupListener);
  const stopListening = host.onFatal(context.abort);
  try {
    for (;;) {
      const polled = await poll.poll();
      const result = { ...reportsByNode(host.id, polled), problem: polled.problem };
      context.signal.throwIfAborted();
      const check = new RestoreCheck(ownGcEpoch, result.others.length);
      const found = check.verdict([...result.responses.values()]);
      // The data may be the only copy of some keys, so only an operator may decide to discard it.
      const verdict =
        found === "discard" && !storage.settings.discardRestoredData ? "operator" : found;
      if (verdict === "keep" || verdict === "discard") return verdict;
      const newReason = formatWaitReason(verdict, check, result);
      if (newReason !== reason) {
        host.emit({ kind: "restore-check-waiting", gcEpoch: host.node.gcEpoch, reason: newReason });
      }
      reason = newReason;
      await waitForNextPoll(context, POLL_INTERVAL_MS);
    }
  } finally {
    stopListening();
    startupListener.close("the restore check has ended");
  }
}

function candidateAddresses(
  { settings }: StartupContext,
  storage: NodeStorage,
  members: readonly LayoutNode[],
): readonly PollTarget[] {
  const { seeds, id } = settings;
  const known = [...members, ...settings.members];
  const addresses = known
    .filter((member) => memberName(member.id) !== id)
    .map(({ address }) => address);
  return [
    ...addresses.filter((address) => address !== ""),
    ...seeds,
    ...storage.addresses,
    ...storage.endpoints,
  ];
}

/** Lists the members as down, so that other polling nodes can still learn their addresses. */
export function disconnectedPeers(
  members: readonly LayoutNode[],
  id: NodeId,
): readonly PeerStatus[] {
  const counts = { droppedCount: 0, expiredCount: 0, outboundBytes: 0, queuedBytes: {} };
  const problem = "this node has not started yet";
  return members
    .filter((member) => member.id !== id)
    .map((member) => ({
      id: member.id,
      address: member.address,
      state: "down",
      problem,
      protocol: null,
      lastSeenMs: null,
      ...counts,
    }));
}

/** Explains to the operator why the node is waiting and how to proceed. */
function formatWaitReason(
  verdict: Exclude<RestoreVerdict, "keep" | "discard">,
  { needed, staleFromGcEpoch }: RestoreCheck,
  { others, responses: answers, problem }: GcEpochPollResult,
): string {
  const verified = [...answers.values()].filter(({ isVerified }) => isVerified).length;
  if (verdict === "operator") {
    return (
      `the restored data is too old: it is from GC epoch ${staleFromGcEpoch - 2}, and ` +
      `another member is in GC epoch ${maxGcEpoch(answers.values())}; ${verified} of ` +
      `${others.length} other members have verified data. Keeping the data may ` +
      "resurrect deleted keys; discarding it loses keys that no other node has. If the " +
      "other nodes have all the data you need, restart with --discard-restored-data, " +
      "which moves the data aside. Otherwise restart with --trust-restored-data"
    );
  }
  const unresponsive = others.filter((other) => answers.get(other)?.isPartial ?? true);
  const unverified = others.length - unresponsive.length - verified;
  return (
    `the restored data must be checked with ${needed} of ${others.length} other ` +
    `members that have verified data, or else with all members: ${verified} verified ` +
    "responded" +
    (unverified === 0 ? "" : `, and ${unverified} unverified`) +
    `; no response from ${unresponsive.join(", ")}` +
    (problem === "" ? "" : ` (${problem})`) +
    ". To skip the check, restart with --trust-restored-data"
  );
}

function maxGcEpoch(answers: Iterable<GcEpochReport>): number {
  return Math.max(...[...answers].map(({ gcEpoch }) => gcEpoch));
}
