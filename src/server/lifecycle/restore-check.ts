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
import type { NodeStorage } from "../disk/node-storage.ts";
import type { SocketEnv } from "../../net/tcp/frame-socket.ts";
import type { ResolvedSettings } from "../config/node-settings.ts";
import { GcEpochPoll, type GcEpochPollResult } from "./gc-epoch-poll.ts";
import type { Host } from "../runtime/host.ts";
import type { NodeListener } from "../transport/listener.ts";
import type { NameResolver } from "../transport/dns-resolver.ts";
import type { PeerStatus } from "../../core/node/status.ts";
import { RestoreCheckListener } from "./restore-check-listener.ts";

export interface RestoreCheckDeps {
  readonly settings: ResolvedSettings;
  /** Of the cluster that it joins; else those that it knows. */
  readonly members: readonly LayoutNode[] | undefined;
  /** Held: see `Host.hold`. */
  readonly host: Host;
  readonly storage: NodeStorage;
  readonly listener: NodeListener;
  readonly socketEnv: SocketEnv;
  readonly resolver: NameResolver;
  /** How others reach this node. */
  readonly address: string;
  /** Ends the waiting. */
  readonly signal: AbortSignal | undefined;
  /** The document for those who ask how the node is, and why it waits. */
  readonly status: (peers: readonly PeerStatus[], reason: string) => string;
}

/** The node was stopped while it waited; nothing was changed. */
export class StartupAbortedError extends Error {
  override readonly name = "StartupAbortedError";
}

const POLL_INTERVAL_MS = 1_000;
/** Of those that were not found the first few say enough. */
const REPORTED_PROBLEMS_MAX = 3;

/** Rejects with StoppedWaiting, or with what ended the host meanwhile. */
export async function runRestoreCheck(deps: RestoreCheckDeps): Promise<"keep" | "give-up"> {
  const { host, settings, storage } = deps;
  const members = deps.members ?? host.layout().nodes;
  const others = members.map(({ id }) => id).filter((id) => id !== settings.id);
  if (others.length === 0 || storage.settings.trustRestoredData) return "keep";
  const ownGcEpoch = storage.identity.hasLaterGcEpoch === true ? 0 : host.gcEpoch;
  const check = new RestoreCheck(ownGcEpoch, others.length);
  const poll = new GcEpochPoll({
    socketEnv: deps.socketEnv,
    clusterId: settings.clusterId,
    timeoutMs: settings.limits.handshakeTimeoutMs,
    others,
    addresses: candidateAddresses(deps, members),
    resolver: deps.resolver,
  });
  let reason = `it asks ${others.join(", ")} whether its rows, which were put back, still count`;
  const restoreListener = new RestoreCheckListener({
    host,
    address: deps.address,
    limits: settings.limits,
    requestTimeoutMs: settings.config.requestTimeoutMs,
    status: () => deps.status(disconnectedPeers(members, settings.id), reason),
    onPeerSeen: (id, address) => poll.addAddress(id, address),
  });
  deps.listener.serve(restoreListener);
  const interrupt = new Interrupt(host, deps.signal);
  try {
    for (;;) {
      const result = await interrupt.race(poll.poll());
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
      await interrupt.sleep(POLL_INTERVAL_MS);
    }
  } finally {
    interrupt.dispose();
    poll.stop();
    restoreListener.close("it has found out what its rows are worth, or was stopped");
  }
}

/** What may come between, whatever is waited for. */
class Interrupt {
  readonly #signal: AbortSignal | undefined;
  readonly #interrupted: Promise<never>;
  readonly #stopListening: () => void;
  #timer: NodeJS.Timeout | undefined = undefined;
  #reject: (error: unknown) => void = () => {};
  readonly #onAbort = (): void => this.#reject(new StartupAbortedError("stopped while it waited"));

  constructor(host: Host, signal: AbortSignal | undefined) {
    this.#signal = signal;
    this.#interrupted = new Promise((_, reject) => {
      this.#reject = reject;
    });
    // Nobody may be waiting when it comes.
    this.#interrupted.catch(() => {});
    this.#stopListening = host.onFatal((error) => this.#reject(error));
    if (signal?.aborted === true) this.#onAbort();
    signal?.addEventListener("abort", this.#onAbort);
  }

  race<Value>(awaited: Promise<Value>): Promise<Value> {
    return Promise.race([awaited, this.#interrupted]);
  }

  sleep(ms: number): Promise<void> {
    return this.race(
      new Promise((resolve) => {
        this.#timer = setTimeout(resolve, ms);
      }),
    );
  }

  dispose(): void {
    clearTimeout(this.#timer);
    this.#stopListening();
    this.#signal?.removeEventListener("abort", this.#onAbort);
  }
}

function candidateAddresses(
  { settings, storage }: RestoreCheckDeps,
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
  { responses: answers, problems }: GcEpochPollResult,
): string {
  const verified = [...answers.values()].filter(({ isVerified }) => isVerified).length;
  if (verdict === "operator") {
    return (
      `its rows were put back and are old: era ${staleFromGcEpoch - 2}, and another member is in era ` +
      `${maxGcEpoch(answers.values())}; ${verified} of ${others.length} others have rows that are ` +
      `known to be good. With its rows what was deleted since may come back; without them what ` +
      `nobody else has is gone. When the others hold all that matters, start it with ` +
      `--discard-restored-data, which moves its rows aside; if not, with --trust-restored-data`
    );
  }
  const unresponsive = others.filter((other) => !answers.has(other));
  const detail = problems.slice(0, REPORTED_PROBLEMS_MAX).join("; ");
  const unverified = answers.size - verified;
  return (
    `its rows were put back, and ${needed} of ${others.length} other members have to say whether ` +
    `they still count, or all of those whose own were put back: ${verified} did so` +
    (unverified === 0 ? "" : `, and ${unverified} of the others`) +
    `; no answer from ${unresponsive.join(", ")}` +
    (detail === "" ? "" : ` (${detail})`) +
    `. Start it with --trust-restored-data if they are to count in any case`
  );
}

function maxGcEpoch(answers: Iterable<GcEpochReport>): number {
  return Math.max(...[...answers].map(({ gcEpoch }) => gcEpoch));
}
