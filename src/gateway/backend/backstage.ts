/**
 * What stands behind a door for other protocols: a member of a cluster or a node of an overlay,
 * once it runs, and the way to what is stored there.
 *
 * The door is open before the node runs, so that a probe can tell a node that waits from one that
 * is dead. Until then whatever needs the node is UNAVAILABLE, and why.
 */
import type { Pass } from "../auth/gate.ts";
import { Bucket, type StoreLine } from "../../client/api/bucket.ts";
import { bytes, type Codec } from "../../client/request/codec.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { KeyQueue } from "../../client/api/key-queue.ts";
import { MemberRows, type OwnRows } from "../../client/api/member-rows.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import type { BucketMode } from "../../core/protocol/requests.ts";
import type { Host } from "../../server/runtime/host.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import type { Traffic } from "../../server/runtime/traffic.ts";
import type { OverlayHost } from "../../overlay/overlay-host.ts";
import { KeyPages } from "../../client/scan/key-pages.ts";
import { Readiness } from "./readiness.ts";
import { News } from "../../client/api/news.ts";

/** A running node, as `startNode` answers it, or one that is alone. */
export interface ServedNode extends OwnRows {
  readonly host: Host;
  status(): NodeStatus;
  readonly traffic?: Traffic;
}

/** A resolver is a function, and none can come over the wire. */
export type WireMode = Exclude<BucketMode, "merge">;

/** On their way into a socket: small ones are cut from the pool of Node.js. */
const PASSING_BYTES: Codec<Uint8Array> = { ...bytes, decode: (stored) => Buffer.from(stored) };

/** What is asked for is part of another kind of node. */
export class OtherKindError extends Error {
  override readonly name = "OtherKindError";
}

export class Backstage {
  readonly readiness: Readiness = new Readiness();
  #node: ServedNode | undefined = undefined;
  #overlay: OverlayHost | undefined = undefined;
  #rows: MemberRows | undefined = undefined;
  #line: StoreLine | undefined = undefined;

  serve(node: ServedNode): void {
    const { host } = node;
    this.#node = node;
    this.#rows = new MemberRows(node);
    const ownersOf: StoreLine["ownersOf"] = (key) => host.layout().ownersOf(key);
    const news = new News(this.#rows);
    this.readiness.leaving.addEventListener("abort", () => news.close());
    this.#line = lineTo({ door: host, ownersOf, pages: new KeyPages(this.#rows), news });
    this.readiness.serve(host);
  }

  serveOverlay(overlay: OverlayHost): void {
    this.#overlay = overlay;
    const ownersOf: StoreLine["ownersOf"] = (key) => overlay.closestTo(key);
    this.#line = lineTo({ door: overlay, ownersOf, pages: undefined, news: undefined });
    this.readiness.serve(undefined);
  }

  get node(): ServedNode {
    return this.#node ?? this.#lacking("a node of an overlay is no member of a cluster");
  }

  get overlay(): OverlayHost {
    return this.#overlay ?? this.#lacking("this node is a member of a cluster, not of an overlay");
  }

  /** Nothing before it runs. */
  get running(): ServedNode | undefined {
    return this.#node;
  }

  /**
   * A view of a bucket for one request. Each says its own rule: unlike two parts of a program, two
   * clients do not know of each other.
   */
  bucket(name: string, mode: WireMode, pass: Pass): Bucket<Uint8Array> {
    const line = this.#line ?? this.#lacking("nothing is stored here");
    return new Bucket(pass(line), name, PASSING_BYTES, { mode });
  }

  /** The ways to the rows of other nodes. */
  async close(): Promise<void> {
    await this.#rows?.close();
  }

  #lacking(reason: string): never {
    if (this.#line !== undefined) throw new OtherKindError(reason);
    const problem = this.readiness.reasons.join("; ");
    throw new GrammeError("UNAVAILABLE", problem, { retryable: true, hint: "Ask again later" });
  }
}

function lineTo(way: Pick<StoreLine, "door" | "ownersOf" | "pages" | "news">): StoreLine {
  return { ...way, retryBudget: retryBudget(), updates: new KeyQueue(), isClosed: false };
}
