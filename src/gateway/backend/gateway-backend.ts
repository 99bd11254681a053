/**
 * What stands behind a door for other protocols: a member of a cluster or a node of an overlay,
 * once it runs, and the way to what is stored there.
 *
 * The door is open before the node runs, so that a probe can tell a node that waits from one that
 * is dead. Until then whatever needs the node is UNAVAILABLE, and why.
 */
import type { ScopeGuard } from "../auth/authenticator.ts";
import { Bucket, type StoreScope } from "../../client/api/bucket.ts";
import { bytes, type Codec } from "../../client/request/codec.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { KeyQueue } from "../../client/api/key-queue.ts";
import { MemberRows, type LocalNodeRows } from "../../client/remote/member-rows.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import type { BucketMode } from "../../core/protocol/requests.ts";
import type { Host } from "../../server/runtime/host.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import type { TrafficStats } from "../../server/runtime/traffic-stats.ts";
import type { OverlayHost } from "../../overlay/overlay-host.ts";
import { KeyPages } from "../../client/scan/key-pages.ts";
import { Readiness } from "./readiness.ts";
import { ChangeFeedClient } from "../../client/api/change-feed.ts";

/** A running node, as `startNode` answers it, or one that is alone. */
export interface ServedNode extends LocalNodeRows {
  readonly host: Host;
  status(): NodeStatus;
  readonly traffic?: TrafficStats;
}

/** A resolver is a function, and none can come over the wire. */
export type WireMode = Exclude<BucketMode, "merge">;

/** On their way into a socket: small ones are cut from the pool of Node.js. */
const POOLED_BYTES_CODEC: Codec<Uint8Array> = { ...bytes, decode: (stored) => Buffer.from(stored) };

/** What is asked for is part of another kind of node. */
export class WrongNodeKindError extends Error {
  override readonly name = "WrongNodeKindError";
}

export class GatewayBackend {
  readonly readiness: Readiness = new Readiness();
  #node: ServedNode | undefined = undefined;
  #overlay: OverlayHost | undefined = undefined;
  #rows: MemberRows | undefined = undefined;
  #scope: StoreScope | undefined = undefined;

  serve(node: ServedNode): void {
    const { host } = node;
    this.#node = node;
    this.#rows = new MemberRows(node);
    const ownersOf: StoreScope["ownersOf"] = (key) => host.layout().ownersOf(key);
    const changeFeed = new ChangeFeedClient(this.#rows);
    this.readiness.leaving.addEventListener("abort", () => changeFeed.close());
    this.#scope = createScope({
      backend: host,
      ownersOf,
      pages: new KeyPages(this.#rows),
      changeFeed,
    });
    this.readiness.serve(host);
  }

  serveOverlay(overlay: OverlayHost): void {
    this.#overlay = overlay;
    const ownersOf: StoreScope["ownersOf"] = (key) => overlay.closestTo(key);
    this.#scope = createScope({
      backend: overlay,
      ownersOf,
      pages: undefined,
      changeFeed: undefined,
    });
    this.readiness.serve(undefined);
  }

  get node(): ServedNode {
    return this.#node ?? this.#throwUnavailable("a node of an overlay is no member of a cluster");
  }

  get overlay(): OverlayHost {
    return (
      this.#overlay ??
      this.#throwUnavailable("this node is a member of a cluster, not of an overlay")
    );
  }

  /** Nothing before it runs. */
  get running(): ServedNode | undefined {
    return this.#node;
  }

  /**
   * A view of a bucket for one request. Each says its own rule: unlike two parts of a program, two
   * clients do not know of each other.
   */
  bucket(name: string, mode: WireMode, guard: ScopeGuard): Bucket<Uint8Array> {
    const scope = this.#scope ?? this.#throwUnavailable("nothing is stored here");
    return new Bucket(guard(scope), name, POOLED_BYTES_CODEC, { mode });
  }

  /** The ways to the rows of other nodes. */
  async close(): Promise<void> {
    await this.#rows?.close();
  }

  #throwUnavailable(reason: string): never {
    if (this.#scope !== undefined) throw new WrongNodeKindError(reason);
    const problem = this.readiness.reasons.join("; ");
    throw new GrammeError("UNAVAILABLE", problem, { retryable: true, hint: "Ask again later" });
  }
}

function createScope(
  parts: Pick<StoreScope, "backend" | "ownersOf" | "pages" | "changeFeed">,
): StoreScope {
  return { ...parts, retryBudget: retryBudget(), updates: new KeyQueue(), isClosed: false };
}
