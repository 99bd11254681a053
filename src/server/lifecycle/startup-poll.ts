/**
 * Performs the polls of the startup state machine over short-lived client connections, and keeps
 * track of where the other nodes are.
 *
 *     seeds, stored addresses ─▶ endpoints ─▶ status ─▶ layout, if it is a later one
 *                  ▲                            │
 *                  └─── addresses of its peers ─┘
 *
 * Most members may have moved, and a DNS cache can keep an early, empty or partial response. A node
 * therefore also polls the nodes that have called it, and those that other nodes have found.
 */
import { isIP } from "node:net";
import * as v from "valibot";
import type { BootstrapReport, MemberReport, PollResult } from "../../core/cluster/startup/poll.ts";
import type { Startup } from "../../core/cluster/startup/startup.ts";
import { memberName, type NodeId } from "../../core/model/node-id.ts";
import { type Address, formatAddress, parseAddress } from "../../net/tcp/address.ts";
import { PROCESSES } from "../config/member-settings.ts";
import { parseSeed } from "../config/seed.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import type { Host } from "../runtime/host.ts";
import { LAYOUT_QUERY, STATUS_QUERY } from "../transport/one-shot-request.ts";
import {
  pollMembers,
  type PollOptions,
  type PollTarget,
  queryNode,
} from "../transport/poll-members.ts";
import { HandshakeProbe } from "../transport/seed-discovery.ts";
import { nodeHandshake } from "../transport/tcp-transport.ts";
import type { StartupContext } from "./startup-context.ts";

const ID = v.custom<NodeId>((id) => typeof id === "string");
const EPOCH = v.pipe(v.number(), v.safeInteger());
const MEMBER_STATUS = v.object({
  id: ID,
  layoutEpoch: EPOCH,
  restoreCheck: v.nullable(v.string()),
  tombstones: v.object({ gcEpoch: EPOCH }),
  peers: v.array(v.object({ id: ID, address: v.string() })),
});
/** Only types are checked here. The planning of the first layout validates the values. */
const BOOTSTRAP_STATUS = v.object({
  waiting: v.object({
    member: v.object({
      id: ID,
      address: v.string(),
      weight: v.number(),
      zone: v.string(),
      region: v.optional(v.string()),
      processes: v.optional(PROCESSES),
    }),
    shape: v.string(),
    isBeginning: v.boolean(),
  }),
  endpoints: v.array(v.string()),
});
const STATUS = v.pipe(v.string(), v.parseJson(), v.union([MEMBER_STATUS, BOOTSTRAP_STATUS]));

/** Allows for a member having changed its address a few times. */
const ADDRESSES_PER_MEMBER = 4;
const GUESSES_MAX = 256;
/** The time after which the names of the other initial members are likely to exist. */
const MEMBER_NAMES_AFTER_MS = 2_000;

interface Responses {
  readonly members: MemberReport[];
  readonly waiting: BootstrapReport[];
  readonly failures: PollResult["failures"][number][];
}

export class StartupPoll {
  readonly #context: StartupContext;
  readonly #startup: Startup;
  readonly #startedAt: number = performance.now();
  /** The last few addresses of each member, from statuses and handshakes. */
  readonly #learned: Map<string, readonly string[]> = new Map();
  /** The IP endpoints of the nodes that wait for the bootstrap, by id. */
  readonly #waitingAt: Map<string, string> = new Map();
  /** IP endpoints to try once, in the next poll. */
  readonly #guesses: Set<string> = new Set();
  readonly #respondedAt: Map<NodeId, Address> = new Map();
  /** The nodes that had an outdated address for this node in the last poll. */
  #uninformed: Address[] = [];
  #neighbors: readonly string[] = [];

  constructor(context: StartupContext, startup: Startup) {
    this.#context = context;
    this.#startup = startup;
  }

  /** Rejects if startup is aborted. Old addresses may fail only by timeout, so it can end early. */
  async run(storage: NodeStorage | undefined): Promise<PollResult> {
    const context = this.#context;
    const done = new AbortController();
    const abort = (): void => done.abort();
    context.signal.throwIfAborted();
    context.signal.addEventListener("abort", abort);
    const options = { ...context, signal: done.signal };
    const responses: Responses = { members: [], waiting: [], failures: [] };
    this.#uninformed = [];
    this.#respondedAt.clear();
    const visit = async (endpoint: Address): Promise<string | undefined> => {
      const failure = await this.#query(endpoint, options, responses);
      if (failure !== undefined) responses.failures.push(failure);
      else if (this.#startup.isDecidedBy(responses.members)) abort();
      return failure?.problem;
    };
    const problem = await pollMembers(this.#targets(storage), options, visit, this.#takeGuesses());
    context.signal.removeEventListener("abort", abort);
    const hasFoundCluster = this.#startup.layout === undefined && responses.members.length > 0;
    if (hasFoundCluster && context.settings.overlay !== undefined && this.#neighbors.length === 0) {
      this.#neighbors = await (await import("./kademlia.ts")).findNeighbors(context);
    }
    context.signal.throwIfAborted();
    return { ...responses, problem };
  }

  /** The member must have returned its layout in the last poll. */
  endpointOf(member: NodeId): Address {
    return this.#respondedAt.get(member)!;
  }

  /** Returns this node's status while it waits for the bootstrap. */
  bootstrapStatus(waiting: BootstrapReport): string {
    return JSON.stringify({ waiting, endpoints: [...this.#waitingAt.values()] });
  }

  /** Returns false if the node is not another member. The input is untrusted. */
  addAddress(member: string, address: string): boolean {
    const isMember = this.#startup.layout?.node(member as NodeId) !== undefined;
    if (address === "" || !isMember || this.#isSelf(member)) return false;
    const others = this.#learned.get(member)?.filter((each) => each !== address) ?? [];
    this.#learned.set(member, [address, ...others].slice(0, ADDRESSES_PER_MEMBER));
    return true;
  }

  /** Schedules one poll of an IP endpoint at which another node may wait for the bootstrap. */
  addGuess(endpoint: string): void {
    const address = parseAddress(endpoint);
    if ("problem" in address || isIP(address.host) === 0) return;
    if (this.#guesses.size < GUESSES_MAX) this.#guesses.add(endpoint);
  }

  /** A client handshake has no address, so the other nodes learn it from a probe. */
  async announceAddress(host: Host): Promise<void> {
    const { socketEnv, settings, address, signal } = this.#context;
    const delegate = {
      socketEnv,
      limits: settings.limits,
      localHandshake: () => nodeHandshake(host, address),
      validatePeer: () => undefined,
    };
    const probes = this.#uninformed.map((endpoint) => new HandshakeProbe(endpoint, delegate));
    const cancel = (): void => {
      for (const probe of probes) probe.cancel("startup was aborted");
    };
    signal.addEventListener("abort", cancel);
    await Promise.all(probes.map(({ result }) => result));
    signal.removeEventListener("abort", cancel);
  }

  /** Adds the node's response, or returns the reason why it has none or lacks the layout. */
  async #query(
    endpoint: Address,
    options: PollOptions,
    { members, waiting }: Responses,
  ): Promise<PollResult["failures"][number] | undefined> {
    const text = formatAddress(endpoint);
    const result = await queryNode(STATUS_QUERY, endpoint, options);
    if ("problem" in result) {
      for (const [id, known] of this.#waitingAt) if (known === text) this.#waitingAt.delete(id);
      return result;
    }
    const { success, output: status } = v.safeParse(STATUS, result.response);
    if (!success) return { problem: "its status is malformed", code: "MALFORMED" };
    const known = this.#startup.layout;
    if (known === undefined) this.#context.endpoints.add(text);
    if ("waiting" in status) {
      const { id } = status.waiting.member;
      waiting.push(status.waiting);
      if (this.#isSelf(id)) return undefined;
      if (this.#waitingAt.size < GUESSES_MAX) this.#waitingAt.set(id, text);
      for (const other of status.endpoints) this.addGuess(other);
      return undefined;
    }
    const { id, layoutEpoch, tombstones, restoreCheck, peers } = status;
    const report = {
      id,
      layoutEpoch,
      gcEpoch: tombstones.gcEpoch,
      isVerified: restoreCheck === null,
    };
    // The report counts at once, so that the poll cannot end while a later layout is on its way.
    const at = members.push({ ...report, layout: undefined }) - 1;
    for (const peer of peers) this.addAddress(peer.id, peer.address);
    const own = peers.find((peer) => this.#isSelf(peer.id));
    if (own !== undefined && own.address !== this.#context.address) this.#uninformed.push(endpoint);
    if (layoutEpoch <= (known?.epoch ?? 0)) return undefined;
    const later = await queryNode(LAYOUT_QUERY, endpoint, options);
    if ("problem" in later) return later;
    members[at] = { ...report, layout: later.response };
    this.#respondedAt.set(id, endpoint);
    return undefined;
  }

  #targets(storage: NodeStorage | undefined): readonly PollTarget[] {
    const { join, seeds, members } = this.#context.settings;
    const { layout, storedLayout, contacts } = this.#startup;
    if (layout === undefined && join.length > 0) return [...join, ...contacts, ...this.#neighbors];
    const listed = [...((layout ?? storedLayout)?.nodes ?? []), ...members]
      .filter(({ id, address }) => address !== "" && !this.#isSelf(id))
      .map(({ address }) => address);
    if (layout === undefined) return [...seeds, ...listed];
    const stored = [...(storage?.addresses ?? []), ...(storage?.endpoints ?? [])];
    return [...[...this.#learned.values()].flat(), ...seeds, ...stored, ...listed];
  }

  /**
   * After a while, the guesses include `MEMBER.SEED`, which is the name of a pod behind a headless
   * Service. An earlier lookup could cache its absence.
   */
  #takeGuesses(): readonly string[] {
    if (this.#startup.bootstrapReport === undefined) return [];
    const endpoints = [...this.#waitingAt.values(), ...this.#guesses];
    this.#guesses.clear();
    if (performance.now() < this.#startedAt + MEMBER_NAMES_AFTER_MS) return endpoints;
    const { initialMembers, join } = this.#context.settings;
    const missing = initialMembers.filter((id) => !this.#isSelf(id) && !this.#waitingAt.has(id));
    const services = join.filter((text) => {
      const seed = parseSeed(text);
      return "address" in seed && isIP(seed.address.host) === 0;
    });
    return [...endpoints, ...services.flatMap((seed) => missing.map((id) => `${id}.${seed}`))];
  }

  #isSelf(member: string): boolean {
    return memberName(member) === this.#context.settings.id;
  }
}
