/**
 * Confirms that a restarting node is still a member before it serves anything. Under an
 * orchestrator, nodes that were removed while they were down return routinely. Their stored layout
 * still lists them, so they would serve old rows and accept writes that no member ever reads.
 *
 *     serve only the status and the layout ─▶ poll the other nodes ─┬─▶ a later layout lacks it
 *                                                    ▲              ├─▶ most voters have responded
 *                                                    └──────────────┘
 *
 * Each later layout that the poll finds replaces the known one, and its voters count from then on.
 * A removal takes several layouts, so it cannot have completed if a majority of the voters has no
 * later one. Nodes that run this check respond too, which lets a whole cluster restart.
 */
import * as v from "valibot";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeName } from "../../core/model/ring/node-id.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import type { Host } from "../runtime/host.ts";
import { buildNodeStatus } from "../runtime/node-status.ts";
import { LAYOUT_QUERY, STATUS_QUERY } from "../transport/one-shot-request.ts";
import { pollMembers, type PollTarget, queryNode } from "../transport/poll-members.ts";
import { disconnectedPeers } from "./restore-check.ts";
import { type StartupContext, waitForNextPoll } from "./startup-context.ts";
import { StartupListener } from "./startup-listener.ts";

const POLL_INTERVAL_MS = 250;
const STATUS = v.object({ id: v.string(), layoutEpoch: v.number() });

/**
 * Suspends the host, and returns the latest layout, which may not include this node. Rejects if
 * startup is aborted or the host fails.
 */
export async function runMembershipCheck(
  context: StartupContext,
  host: Host,
  storage: NodeStorage,
): Promise<Layout> {
  const check = new MembershipCheck(host);
  if (check.isDone || storage.settings.trustRestoredData) return check.layout;
  host.suspend();
  let reason = "confirming that this node is still a member";
  const status = (): string => {
    const extras = { notReady: [reason], restoreCheck: storage.isVerified ? null : reason };
    const peers = disconnectedPeers(host.layout().nodes, host.id);
    const document = buildNodeStatus(host, context.address, peers, storage, extras);
    return JSON.stringify({ ...document, state: "waiting" });
  };
  /** The addresses of members that have dialed this node. */
  const seen = new Map<string, string>();
  const listener = new StartupListener(context, {
    host,
    rejectionMessage: `${context.settings.id} is confirming that it is still a member`,
    status,
    onPeerSeen: (id, address) => {
      if (check.layout.nodes.some((node) => node.id === id)) seen.set(id, address);
    },
  });
  context.listener.serve(listener);
  const stopListening = host.onFatal(context.abort);
  try {
    for (;;) {
      const members = check.layout.nodes.map(({ address }) => address);
      const targets = [...seen.values(), ...context.settings.seeds, ...storage.addresses];
      await check.poll(context, [...targets, ...storage.endpoints, ...members]);
      context.signal.throwIfAborted();
      if (check.isDone) return check.layout;
      if (check.waitReason !== reason) {
        reason = check.waitReason;
        host.emit({ kind: "join-waiting", reason });
      }
      await waitForNextPoll(context, POLL_INTERVAL_MS);
    }
  } finally {
    stopListening();
    listener.close("the membership check has ended");
  }
}

class MembershipCheck {
  layout: Layout;
  readonly #host: Host;
  /** The nodes that have reported no later layout than `layout`. */
  readonly #responded: Set<string>;

  constructor(host: Host) {
    this.layout = host.layout();
    this.#host = host;
    this.#responded = new Set([host.id]);
  }

  get isDone(): boolean {
    const { voters, change } = this.layout;
    if (this.layout.node(this.#host.id) === undefined) return true;
    // During a handover every step needs both sets of voters, so a majority of one is enough.
    return voters.some((set) => {
      const voting = set.filter((id) => change?.lost.includes(id) !== true);
      return 2 * voting.filter((id) => this.#responded.has(id)).length > voting.length;
    });
  }

  get waitReason(): string {
    const missing = [...new Set(this.layout.voters.flat())].filter((id) => {
      return !this.#responded.has(id);
    });
    return (
      "a majority of the layout voters must confirm that this node is still a member; no " +
      `response from ${missing.map(nodeName).join(", ")}. If they are gone for good, restart ` +
      "with --trust-restored-data"
    );
  }

  /** Ends as soon as the check is done, because old addresses may fail only by timeout. */
  async poll(context: StartupContext, targets: readonly PollTarget[]): Promise<void> {
    const done = new AbortController();
    const abort = (): void => done.abort();
    context.signal.addEventListener("abort", abort);
    const options = { ...context, signal: done.signal };
    await pollMembers(targets, options, async (endpoint) => {
      const status = await queryNode(STATUS_QUERY, endpoint, options);
      if ("problem" in status) return status.problem;
      // `pollMembers` treats an exception as a problem of this endpoint.
      const { id, layoutEpoch } = v.parse(STATUS, JSON.parse(status.response));
      if (layoutEpoch > this.layout.epoch) {
        const later = await queryNode(LAYOUT_QUERY, endpoint, options);
        if ("problem" in later) return later.problem;
        if (later.response.epoch > this.layout.epoch) this.layout = later.response;
      }
      if (layoutEpoch <= this.layout.epoch) this.#responded.add(id);
      if (this.isDone) abort();
      return undefined;
    });
    context.signal.removeEventListener("abort", abort);
  }
}
