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
 * An ordinary removal needs a majority of the voters, but members that were declared lost are
 * removed without one and can confirm each other. A majority therefore counts only at the end of a
 * poll, when every reachable node has had the chance to report a later layout.
 *
 * With several regions, most nodes of the own region are enough at the end of a poll. The node must
 * be able to restart while the voters in other regions are unreachable, and an ordinary removal
 * needs half of the replicas in its region.
 *
 * Nodes that run this check respond too, which lets a whole cluster restart. They exchange their
 * addresses through the nodes that they can reach, because most of them may have moved.
 */
import * as v from "valibot";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeName } from "../../core/model/ring/node-id.ts";
import type { Address } from "../../net/tcp/address.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import type { Host } from "../runtime/host.ts";
import { buildNodeStatus } from "../runtime/node-status.ts";
import { LAYOUT_QUERY, STATUS_QUERY } from "../transport/one-shot-request.ts";
import { pollMembers, type PollTarget, queryNode } from "../transport/poll-members.ts";
import { HandshakeProbe } from "../transport/seed-discovery.ts";
import { nodeHandshake } from "../transport/tcp-transport.ts";
import { LearnedAddresses } from "./learned-addresses.ts";
import { disconnectedPeers } from "./restore-check.ts";
import { type StartupContext, waitForNextPoll } from "./startup-context.ts";
import { StartupListener } from "./startup-listener.ts";

const POLL_INTERVAL_MS = 250;
const STATUS = v.object({
  id: v.string(),
  layoutEpoch: v.number(),
  peers: v.array(v.object({ id: v.string(), address: v.string() })),
});

/**
 * Suspends the host, and returns the latest layout, which may not include this node. Rejects if
 * startup is aborted or the host fails.
 */
export async function runMembershipCheck(
  context: StartupContext,
  host: Host,
  storage: NodeStorage,
): Promise<Layout> {
  const check = new MembershipCheck(context, host);
  if (check.isDone || context.settings.skipMembershipCheck) return check.layout;
  let reason = "confirming that this node is still a member";
  host.processCondition = () => ({ waitsFor: [reason] });
  host.suspend();
  /** The addresses of members that have dialed this node. */
  const seen = new Map<string, string>();
  const status = (): string => {
    const extras = { restoreCheck: storage.isVerified ? null : reason };
    const { nodes } = check.layout.withAddresses((id) => seen.get(id) ?? "");
    const peers = disconnectedPeers(nodes, host.id);
    return JSON.stringify(buildNodeStatus(host, context.address, peers, storage, extras));
  };
  const listener = new StartupListener(context, {
    host,
    rejectionMessage: `${context.settings.id} is confirming that it is still a member`,
    status,
    onPeerSeen: (id, address) => {
      if (check.isOtherMember(id)) seen.set(id, address);
    },
  });
  context.listener.serve(listener);
  const stopListening = host.onFatal(context.abort);
  try {
    for (;;) {
      const members = check.layout.nodes.map(({ address }) => address);
      const targets = [...seen.values(), ...context.settings.seeds, ...storage.addresses];
      const uninformed = await check.poll([...targets, ...storage.endpoints, ...members]);
      context.signal.throwIfAborted();
      if (check.isDone) return check.layout;
      if (check.waitReason !== reason) {
        reason = check.waitReason;
        host.emit({ kind: "join-waiting", reason });
      }
      await announceAddress(context, host, uninformed);
      await waitForNextPoll(context, POLL_INTERVAL_MS);
    }
  } finally {
    stopListening();
    listener.close("the membership check has ended");
  }
}

/** A client handshake has no address, so the other nodes learn it from a probe. */
async function announceAddress(
  { socketEnv, settings, address, signal }: StartupContext,
  host: Host,
  endpoints: readonly Address[],
): Promise<void> {
  const delegate = {
    socketEnv,
    limits: settings.limits,
    localHandshake: () => nodeHandshake(host, address),
    validatePeer: () => undefined,
  };
  const probes = endpoints.map((endpoint) => new HandshakeProbe(endpoint, delegate));
  const cancel = (): void => {
    for (const probe of probes) probe.cancel("startup was aborted");
  };
  signal.addEventListener("abort", cancel);
  await Promise.all(probes.map(({ result }) => result));
  signal.removeEventListener("abort", cancel);
}

class MembershipCheck {
  layout: Layout;
  readonly #context: StartupContext;
  readonly #host: Host;
  readonly #learned: LearnedAddresses = new LearnedAddresses((id) => this.isOtherMember(id));
  /** The nodes that have reported no later layout than `layout`. */
  readonly #responded: Set<string>;
  /** The highest layout epoch that a node has reported during the last poll. */
  #reportedEpoch = 0;
  #hasPolled = false;
  /** Set if the last poll found a node with which this release cannot work. */
  #versionProblem: string | undefined = undefined;

  constructor(context: StartupContext, host: Host) {
    this.layout = host.layout();
    this.#context = context;
    this.#host = host;
    this.#responded = new Set([host.id]);
  }

  get isDone(): boolean {
    const { voters, change, epoch } = this.layout;
    if (this.#isRemoved) return true;
    if (this.#reportedEpoch > epoch) return false;
    // During a handover every step needs both sets of voters, so a majority of one is enough.
    return [...voters, this.#localNodes].some((set) => {
      const voting = set.filter((id) => change?.lost.includes(id) !== true);
      return 2 * voting.filter((id) => this.#responded.has(id)).length > voting.length;
    });
  }

  get waitReason(): string {
    if (this.#versionProblem !== undefined) return this.#versionProblem;
    if (this.#reportedEpoch > this.layout.epoch) {
      return `cannot fetch layout epoch ${this.#reportedEpoch}, which another node has reported`;
    }
    return (
      "a majority of the layout voters must confirm that this node is still a member; no " +
      `response from ${this.#missingVoters.map(nodeName).join(", ")}. If they are gone for good, ` +
      "restart once with --skip-membership-check"
    );
  }

  isOtherMember(id: string): boolean {
    return id !== this.#host.id && this.layout.nodes.some((node) => node.id === id);
  }

  /**
   * Returns the endpoints of the nodes that have an outdated address for this node. Old addresses
   * may fail only by timeout, so the poll ends early once no further response could matter.
   */
  async poll(targets: readonly PollTarget[]): Promise<readonly Address[]> {
    const context = this.#context;
    const done = new AbortController();
    const abort = (): void => done.abort();
    context.signal.addEventListener("abort", abort);
    const options = { ...context, signal: done.signal };
    const uninformed: Address[] = [];
    this.#reportedEpoch = 0;
    this.#versionProblem = undefined;
    await pollMembers([...this.#learned.all, ...targets], options, async (endpoint) => {
      const status = await queryNode(STATUS_QUERY, endpoint, options);
      if ("problem" in status) {
        if (status.code === "WRONG_VERSION") this.#versionProblem = status.problem;
        return status.problem;
      }
      // `pollMembers` treats an exception as a problem of this endpoint.
      const { id, layoutEpoch, peers } = v.parse(STATUS, JSON.parse(status.response));
      this.#reportedEpoch = Math.max(this.#reportedEpoch, layoutEpoch);
      if (layoutEpoch > this.layout.epoch) {
        const later = await queryNode(LAYOUT_QUERY, endpoint, options);
        if ("problem" in later) return later.problem;
        if (later.response.epoch > this.layout.epoch) this.layout = later.response;
      }
      if (layoutEpoch <= this.layout.epoch) this.#responded.add(id);
      for (const peer of peers) this.#learned.add(peer.id, peer.address);
      const own = peers.find((peer) => peer.id === this.#host.id);
      if (own !== undefined && own.address !== context.address) uninformed.push(endpoint);
      if (this.#isRemoved || (this.isDone && this.#missingVoters.length === 0)) abort();
      return undefined;
    });
    context.signal.removeEventListener("abort", abort);
    this.#hasPolled = true;
    return uninformed;
  }

  get #isRemoved(): boolean {
    return this.layout.node(this.#host.id) === undefined;
  }

  get #localNodes(): readonly NodeId[] {
    const { layout } = this;
    if (!this.#hasPolled || layout.regions.length < 2) return [];
    const region = layout.regionOf(this.#host.id);
    return [...layout.workers.keys()].filter((id) => layout.regionOf(id) === region);
  }

  get #missingVoters(): readonly NodeId[] {
    return [...new Set(this.layout.voters.flat())].filter((id) => !this.#responded.has(id));
  }
}
