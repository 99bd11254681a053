/**
 * Gives the HTTP and gRPC gateways access to the local node.
 *
 * A gateway listens before the node has started, so that a probe can distinguish a waiting node
 * from a dead one. Until then, calls that need the node fail with UNAVAILABLE and the reason.
 */
import type { ScopeGuard } from "../auth/authenticator.ts";
import { AnyBucket } from "../../client/api/buckets/any-bucket.ts";
import type { StoreScope } from "../../client/api/store-scope.ts";
import { bytes, type Codec } from "../../client/request/codec.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { CatalogueClient } from "../../client/api/catalogue-client.ts";
import { KeyQueue } from "../../client/api/key-queue.ts";
import { MemberRows, type LocalNodeRows } from "../../client/remote/member-rows.ts";
import { UNCOPIED_BYTES_MIN } from "../../core/base/bytes.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import type { BucketRules } from "../../core/model/buckets/catalogue.ts";
import type { Host } from "../../server/runtime/host.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import type { TrafficStats } from "../../server/runtime/traffic-stats.ts";
import { type BucketListing, listBuckets, nearestReplica } from "../../client/api/key-counts.ts";
import { KeyPages } from "../../client/scan/key-pages.ts";
import { ClusterMonitor } from "./cluster-monitor.ts";
import type { RowBackend } from "../../client/scan/row-backend.ts";
import { KEEP_SIBLINGS } from "./listed-siblings.ts";
import { QueueMonitor } from "./queue-monitor.ts";
import { Readiness } from "./readiness.ts";
import { OpenFeeds } from "../../client/api/open-feeds.ts";
import { LOCAL_CLIENT, type RequestClient } from "../../core/protocol/request-client.ts";
import { BufferBudget } from "../../server/runtime/buffer-budget.ts";

/** A running node: the result of `startNode`, or a standalone node. */
export interface ServedNode extends LocalNodeRows {
  readonly host: Host;
  status(): NodeStatus;
  /** Absent for a standalone node, which has no peers to wait for. */
  readonly readiness?: { readonly reasons: readonly string[] };
  readonly traffic?: TrafficStats;
}

/**
 * Decodes values into Buffers for writing to a socket. Small ones come from the Node.js pool, and
 * large ones are not copied, because stored bytes never change.
 */
const POOLED_BYTES_CODEC: Codec<Uint8Array> = {
  ...bytes,
  decode: (stored) =>
    stored.length < UNCOPIED_BYTES_MIN
      ? Buffer.from(stored)
      : Buffer.from(stored.buffer, stored.byteOffset, stored.length),
};

/** The buffer budget of a gateway whose node is starting. */
const OWN_BUFFER_BYTES = 128 * 1024 * 1024;

export class GatewayBackend {
  readonly readiness: Readiness = new Readiness();
  buffers: BufferBudget = new BufferBudget(OWN_BUFFER_BYTES);
  #node: ServedNode | undefined = undefined;
  #rows: MemberRows | undefined = undefined;
  #monitor: ClusterMonitor | undefined = undefined;
  #queues: QueueMonitor | undefined = undefined;
  #buckets: Promise<BucketListing> | undefined = undefined;
  #scope: StoreScope | undefined = undefined;

  serve(node: ServedNode): void {
    const { host } = node;
    this.#node = node;
    this.buffers = host.memory.buffers;
    this.#rows = new MemberRows(node);
    const ownersOf: StoreScope["ownersOf"] = (key) => host.layout().ownersOf(key);
    const feeds = new OpenFeeds();
    this.readiness.leaving.addEventListener("abort", () => void feeds.close());
    this.#scope = createScope({
      backend: host,
      ownersOf,
      pages: new KeyPages(this.#rows),
      catalogue: new CatalogueClient(this.#rows),
      admin: this.#rows,
      journals: { rows: this.#rows, feeds },
    });
    this.readiness.serve(host, node.readiness);
  }

  get node(): ServedNode {
    return this.#node ?? this.#throwUnavailable();
  }

  get monitor(): ClusterMonitor {
    this.#monitor ??= new ClusterMonitor(this.node);
    return this.#monitor;
  }

  /** It bypasses grants, so the caller must check them. */
  get queues(): QueueMonitor {
    return (this.#queues ??= new QueueMonitor(this.#scope ?? this.#throwUnavailable()));
  }

  /** The node, or undefined until it is running. */
  get running(): ServedNode | undefined {
    return this.#node;
  }

  /** Returns a handle for one request. It follows the catalogue's kind, and declares nothing. */
  bucket(name: string, guard: ScopeGuard): AnyBucket {
    this.assertLayoutKnown();
    return new AnyBucket(this.scope(guard), name, POOLED_BYTES_CODEC);
  }

  /** Like `bucket`, for a scan or a range. See `listed-siblings.ts`. */
  listedBucket(name: string, guard: ScopeGuard): AnyBucket {
    this.assertLayoutKnown();
    const merge = this.rules(name).keepsSiblings ? KEEP_SIBLINGS : undefined;
    return new AnyBucket(this.scope(guard), name, POOLED_BYTES_CODEC, merge);
  }

  rules(bucket: string): BucketRules {
    return this.node.host.layout().catalogue.rules(bucket);
  }

  /** Throws while the node's bucket settings may not be those of its cluster. */
  assertLayoutKnown(): void {
    const reason = this.node.host.node.layoutWaitReason;
    if (reason !== undefined) this.#throwUnavailable(reason);
  }

  scope(guard: ScopeGuard): StoreScope {
    return guard(this.#scope ?? this.#throwUnavailable());
  }

  /** Returns the client of a request, with the name of its token. */
  clientOf(guard: ScopeGuard): RequestClient {
    return this.scope(guard).client ?? LOCAL_CLIENT;
  }

  /** Reads the rows of any member. It bypasses grants, so the caller must check them. */
  get rows(): RowBackend {
    return this.#rows ?? this.#throwUnavailable();
  }

  /** Concurrent calls share one listing. It bypasses grants, so the caller must check them. */
  buckets(): Promise<BucketListing> {
    this.assertLayoutKnown();
    const members = this.#rows ?? this.#throwUnavailable();
    this.#buckets ??= listBuckets(members, nearestReplica(this.node.host)).finally(() => {
      this.#buckets = undefined;
    });
    return this.#buckets;
  }

  /** Closes the connections used to read rows from other nodes. */
  async close(): Promise<void> {
    await Promise.all([this.#rows?.close(), this.#monitor?.close()]);
  }

  #throwUnavailable(problem: string = this.readiness.reasons.join("; ")): never {
    throw new GrammeError("UNAVAILABLE", problem, {
      retryable: true,
      remedy: "Retry when the node is ready",
    });
  }
}

function createScope(
  parts: Pick<StoreScope, "backend" | "ownersOf" | "pages" | "journals" | "catalogue" | "admin">,
): StoreScope {
  return { ...parts, retryBudget: retryBudget(), updates: new KeyQueue(), isClosed: false };
}
