/**
 * Runs the Kademlia overlay of a node or a client. It supplies `core/kademlia` with a clock, and
 * sends each request as the admin method `kademlia.rpc` on a connection of its own.
 *
 * The overlay therefore has no port and no handshake of its own, and the TLS, the secret and the
 * tokens of the cluster apply to it. A node sends only a few requests per minute.
 */
import { randomBytes } from "node:crypto";
import type { Instant } from "../../core/base/instant.ts";
import { Random } from "../../core/base/random.ts";
import { compareDistance, sharedBits } from "../../core/kademlia/distance.ts";
import { isStale } from "../../core/kademlia/k-bucket.ts";
import type { OverlayDestination } from "../../core/kademlia/env.ts";
import type { LookupResult } from "../../core/kademlia/lookup.ts";
import type {
  Contact,
  FindRequest,
  KademliaReply,
  KademliaRequest,
  RpcType,
} from "../../core/kademlia/messages.ts";
import type { OverlayConfig } from "../../core/kademlia/overlay-config.ts";
import { type OverlayId, overlayIdOfNode } from "../../core/kademlia/overlay-id.ts";
import { Overlay } from "../../core/kademlia/overlay.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { AdminParams, AdminResult, RoutingTableReport } from "../../net/admin-methods.ts";
import { parseAddress } from "../../net/tcp/address.ts";
import { DeadlineTimer } from "../../net/tcp/deadline-timer.ts";
import type { OverlayService, OverlayStats } from "../runtime/overlay-service.ts";
import {
  adminQuery,
  type OneShotOptions,
  OneShotRequest,
  type QueryResult,
} from "./one-shot-request.ts";

export interface OverlayHostDeps extends Pick<OneShotOptions, "socketEnv" | "clusterId"> {
  /** Undefined for a client, which is in no routing table and stores no records. */
  readonly self: Contact | undefined;
  readonly seeds: () => readonly string[];
  readonly config: OverlayConfig;
}

/** The code of a failure at a node that was started without the setting `kademlia`. */
export const NO_OVERLAY = "NO_OVERLAY";

type RpcResult = AdminResult<"kademlia.rpc">;

export class OverlayHost implements OverlayService {
  /** The number of partitions of the cluster, as its nodes have reported it. */
  partitions = 0;
  /** The latest request that has failed, which explains a lookup without a result. */
  lastFailure:
    | { readonly address: string; readonly reason: string; readonly code: string | undefined }
    | undefined = undefined;
  readonly #deps: OverlayHostDeps;
  #self: Contact | undefined;
  #overlay: Overlay;
  readonly #timer: DeadlineTimer = new DeadlineTimer(() => {
    this.#run((now) => this.#overlay.advance(now));
  });
  readonly #requests: Set<OneShotRequest<RpcResult>> = new Set();
  readonly #rpcs: Record<RpcType, OverlayStats["rpcs"][RpcType]> = {
    ping: noRpcs(),
    "find-node": noRpcs(),
    "find-value": noRpcs(),
    store: noRpcs(),
  };
  #isClosed = false;

  constructor(deps: OverlayHostDeps) {
    this.#deps = deps;
    this.#self = deps.self;
    this.#overlay = this.#createOverlay();
    if (deps.self !== undefined) this.#run((now) => this.#overlay.start(now));
  }

  /** Gives a node another id. It keeps its contacts and its records. */
  moveTo(id: OverlayId): void {
    if (id === this.#self!.id || this.#isClosed) return;
    const previous = this.#overlay;
    this.#self = { ...this.#self!, id };
    this.#overlay = this.#createOverlay();
    this.#run((now) => this.#overlay.start(now, previous));
  }

  /** Resolves to true if a seed responds. */
  pingSeeds(): Promise<boolean> {
    return new Promise((resolve) => {
      this.#run((now) => this.#overlay.pingSeeds(now, () => resolve(!this.#overlay.table.isEmpty)));
    });
  }

  /** Finds the `count` closest nodes. The result has none if no node responds. */
  lookup(request: FindRequest, count: number): Promise<LookupResult> {
    return new Promise((resolve) => {
      this.#run((now) => this.#overlay.lookup(now, request, count, (_, found) => resolve(found)));
    });
  }

  /** Resolves to the number of nodes that have stored the record. */
  store(target: OverlayId, value: string): Promise<number> {
    return new Promise((resolve) => {
      this.#run((now) => this.#overlay.store(now, target, value, resolve));
    });
  }

  respond({ sender, request }: AdminParams<"kademlia.rpc">, partitions: number): RpcResult {
    this.#rpcs[request.kind].received++;
    const reply = this.#run((now) => {
      return this.#overlay.respond(
        now,
        sender && withId(sender, fromHex),
        withTarget(request, fromHex),
      );
    });
    const self = withId(this.#self!, toHex);
    return { kind: "replied", sender: self, partitions, reply: withContacts(reply, toHex) };
  }

  routingTable(): RoutingTableReport {
    const self = this.#self!;
    const contacts = [...this.#overlay.table.entries()]
      .sort((one, other) => compareDistance(self.id, one.contact.id, other.contact.id))
      .map((entry) => ({
        ...withId(entry.contact, toHex),
        bucket: sharedBits(self.id, entry.contact.id),
        lastSeenMs: Math.round(performance.now() - entry.lastSeenAt),
        isStale: isStale(entry),
      }));
    return { kind: "table", self: withId(self, toHex), contacts };
  }

  stats(): OverlayStats {
    const { table, records } = this.#overlay;
    return { contacts: table.size, records: records.entries.size, rpcs: this.#rpcs };
  }

  /** Fails all requests, so that running lookups end. */
  close(): void {
    this.#isClosed = true;
    this.#timer.stop();
    for (const request of this.#requests) request.cancel("the overlay was closed");
  }

  #createOverlay(): Overlay {
    const { seeds, config } = this.#deps;
    const node = randomBytes(20).toString("hex") as NodeId;
    return new Overlay({
      self: this.#self ?? { id: overlayIdOfNode(node), node, address: "" },
      seeds,
      config,
      random: new Random(node),
      send: (to, id, request) => void this.#send(to, id, request),
    });
  }

  #run<Result>(input: (now: Instant) => Result): Result {
    const result = input(performance.now());
    this.#timer.schedule(this.#overlay.nextDeadline);
    return result;
  }

  async #send(to: OverlayDestination, id: number, request: KademliaRequest): Promise<void> {
    const counts = this.#rpcs[request.kind];
    const overlay = this.#overlay;
    const startedAt = performance.now();
    const result = await this.#call(to, request);
    counts.sent++;
    counts.elapsedMs += performance.now() - startedAt;
    if (overlay !== this.#overlay) return;
    if ("problem" in result || result.response.kind !== "replied") {
      this.lastFailure = { address: to.address, ...failureOf(result) };
      return this.#run((now) => this.#overlay.onUnreachable(now, id));
    }
    const { sender, partitions, reply } = result.response;
    const decoded = withContacts(reply, fromHex);
    this.partitions = partitions;
    this.#run((now) => this.#overlay.onReply(now, id, withId(sender, fromHex), decoded));
  }

  async #call(
    { node, address }: OverlayDestination,
    request: KademliaRequest,
  ): Promise<QueryResult<RpcResult>> {
    const { socketEnv, clusterId, config } = this.#deps;
    const endpoint = parseAddress(address);
    if ("problem" in endpoint) return endpoint;
    if (this.#isClosed) return { problem: "the overlay was closed" };
    const query = adminQuery("kademlia.rpc", {
      sender: this.#self && withId(this.#self, toHex),
      request: withTarget(request, toHex),
    });
    const options = { socketEnv, clusterId, timeoutMs: config.rpcTimeoutMs, ...(node && { node }) };
    const call = new OneShotRequest(query, endpoint, options);
    this.#requests.add(call);
    return call.result.finally(() => this.#requests.delete(call));
  }
}

function noRpcs(): OverlayStats["rpcs"][RpcType] {
  return { sent: 0, received: 0, elapsedMs: 0 };
}

/** An overlay id is a binary string in the core, and hex digits on the wire. */
type IdConversion = (id: OverlayId) => OverlayId;

const toHex: IdConversion = (id) => Buffer.from(id, "latin1").toString("hex") as OverlayId;
const fromHex: IdConversion = (id) => Buffer.from(id, "hex").toString("latin1") as OverlayId;

function withId(contact: Contact, convert: IdConversion): Contact {
  return { ...contact, id: convert(contact.id) };
}

function withTarget(request: KademliaRequest, convert: IdConversion): KademliaRequest {
  return request.kind === "ping" ? request : { ...request, target: convert(request.target) };
}

function withContacts(reply: KademliaReply, convert: IdConversion): KademliaReply {
  if (reply.kind !== "nodes") return reply;
  return { ...reply, contacts: reply.contacts.map((contact) => withId(contact, convert)) };
}

function failureOf(result: QueryResult<RpcResult>): { reason: string; code: string | undefined } {
  if ("problem" in result) return { reason: result.problem, code: result.code };
  if (result.response.kind === "rejected") {
    return { reason: result.response.problem, code: undefined };
  }
  return { reason: "the node was started without --kademlia", code: NO_OVERLAY };
}
