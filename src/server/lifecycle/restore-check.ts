/**
 * What a node does whose rows were put back, before it says a word to anybody: it finds out from
 * the other members whether they still count (`core/identity/settling.ts`).
 *
 *     not settled ─▶ listens, and answers how it is ─▶ asks the others ──┬─▶ keep · give up
 *                                       ▲                                │
 *                                       └────────── a second later ──────┘
 *
 * With nobody to ask, or with an operator who says so, they are kept.
 */
import type { GcEpochReport, RestoreVerdict } from "../../core/cluster/identity/restore-check.ts";
import { RestoreCheck } from "../../core/cluster/identity/restore-check.ts";
import type { LayoutNode } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { PeerStatus } from "../../core/node/status.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import type { Host } from "../runtime/host.ts";
import { buildNodeStatus } from "../runtime/node-status.ts";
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
): Promise<"keep" | "give-up"> {
  const { settings, address } = context;
  const others = members.map(({ id }) => id).filter((id) => id !== settings.id);
  if (others.length === 0 || storage.settings.trustRestoredData) return "keep";
  const ownGcEpoch = storage.identity.hasLaterGcEpoch === true ? 0 : host.gcEpoch;
  const check = new RestoreCheck(ownGcEpoch, others.length);
  const poll = new GcEpochPoll(context, others, candidateAddresses(context, storage, members));
  let reason = `it asks ${others.join(", ")} whether its rows, which were put back, still count`;
  const peers = disconnectedPeers(members, settings.id);
  const startupListener = new StartupListener(context, {
    host,
    rejectionMessage: `${host.id} was put back, and asks the other members whether its rows count`,
    status: () =>
      JSON.stringify(buildNodeStatus(host, address, peers, storage, { restoreCheck: reason })),
    onPeerSeen: (id, peerAddress) => poll.addAddress(id, peerAddress),
  });
  context.listener.serve(startupListener);
  const stopListening = host.onFatal(context.abort);
  try {
    for (;;) {
      const result = await poll.poll();
      context.signal.throwIfAborted();
      const found = check.verdict([...result.responses.values()]);
      // That others have them as well, nobody has looked at: an operator has to know.
      const verdict =
        found === "give-up" && !storage.settings.discardRestoredData ? "operator" : found;
      if (verdict === "keep" || verdict === "give-up") return verdict;
      const newReason = formatWaitReason(verdict, check, others, result);
      if (newReason !== reason) {
        host.emit({ kind: "restore-check-waiting", gcEpoch: host.gcEpoch, reason: newReason });
      }
      reason = newReason;
      await waitForNextPoll(context, POLL_INTERVAL_MS);
    }
  } finally {
    stopListening();
    startupListener.close("it has found out what its rows are worth, or was stopped");
  }
}

function candidateAddresses(
  { settings }: StartupContext,
  storage: NodeStorage,
  members: readonly LayoutNode[],
): readonly string[] {
  const { seeds, id } = settings;
  const known = [...members, ...settings.members];
  const addresses = known.filter((member) => member.id !== id).map(({ address }) => address);
  return [...addresses.filter((address) => address !== ""), ...seeds, ...storage.addresses];
}

/** For those who ask this node where the others are. */
function disconnectedPeers(members: readonly LayoutNode[], id: NodeId): readonly PeerStatus[] {
  const counts = { droppedCount: 0, expiredCount: 0, outboundBytes: 0, queuedBytes: {} };
  const problem = "the node does not take part yet";
  return members
    .filter((member) => member.id !== id)
    .map((member) => ({
      id: member.id,
      address: member.address,
      state: "down",
      problem,
      ...counts,
    }));
}

/** For an operator. */
function formatWaitReason(
  verdict: Exclude<RestoreVerdict, "keep" | "give-up">,
  { needed, staleFromGcEpoch }: RestoreCheck,
  others: readonly NodeId[],
  { responses: answers, problem }: GcEpochPollResult,
): string {
  const verified = [...answers.values()].filter(({ isVerified }) => isVerified).length;
  if (verdict === "operator") {
    return (
      `its rows were put back and are old: era ${staleFromGcEpoch - 2}, and another member is ` +
      `in era ${maxGcEpoch(answers.values())}; ` +
      `${verified} of ${others.length} others have rows that are ` +
      `known to be good. With its rows what was deleted since may come back; without them what ` +
      `nobody else has is gone. When the others hold all that matters, start it with ` +
      `--discard-restored-data, which moves its rows aside; if not, with --trust-restored-data`
    );
  }
  const unresponsive = others.filter((other) => !answers.has(other));
  const unverified = answers.size - verified;
  return (
    `its rows were put back, and ${needed} of ${others.length} other members have to say whether ` +
    `they still count, or all of those whose own were put back: ${verified} did so` +
    (unverified === 0 ? "" : `, and ${unverified} of the others`) +
    `; no answer from ${unresponsive.join(", ")}` +
    (problem === "" ? "" : ` (${problem})`) +
    `. Start it with --trust-restored-data if they are to count in any case`
  );
}

function maxGcEpoch(answers: Iterable<GcEpochReport>): number {
  return Math.max(...[...answers].map(({ gcEpoch }) => gcEpoch));
}
