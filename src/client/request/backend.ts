/**
 * The interface between the public API and the component that executes requests: an embedded node,
 * a remote client or a Kademlia client.
 *
 * It uses callbacks, so that callers that need no promise do not pay for one. The public API
 * creates one promise per call. A backend reports connection failures as outcomes and never throws
 * for them.
 */
import type { RequestClient } from "../../core/protocol/request-client.ts";
import type { CallOutcome } from "../../core/retry/call-outcome.ts";
import type { Catalogue } from "../../core/model/buckets/catalogue.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { LocalValue } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { CallLimits } from "./call-queue.ts";
import type { ClientClock } from "./clock.ts";

export type OutcomeCallback = (outcome: CallOutcome) => void;

export interface RequestBackend {
  /** Set by a backend whose time a simulation or a test can move. */
  readonly clock?: ClientClock;
  /** Set by a backend whose options limit the calls of its store. */
  readonly callLimits?: CallLimits;
  /** Set by a backend that accepts runs (`core/protocol/run.ts`). */
  readonly takesRuns?: boolean;
  /** Returns the cluster's wall time, as far as it is known. The default is `Date.now`. */
  wallMs?(): number | undefined;
  /** Set if `wallMs` is no estimate, because it reads the clock of the only node. */
  readonly isWallTimeExact?: boolean;
  /** Returns the latest known layout. A Kademlia client has none. */
  layout?(): Layout | undefined;
  /** What a backend without a layout has learned about the buckets that it uses. */
  readonly catalogue?: Catalogue;
  /** The latest layout epoch from which it has learned that. */
  readonly catalogueEpoch?: number;
  /** What it has learned about the groups of all buckets. */
  readonly placements?: Pick<Layout, "epoch" | "partitioner"> | undefined;
  /** Fetches the layout, if the backend only has a copy of it. It resolves even if that fails. */
  refreshLayout?(): Promise<void>;
  /** Asks whether the backend's token may read all keys with a stored prefix, without a refusal. */
  mayRead?(prefix: string): Promise<boolean>;
  /**
   * Starts a request and returns an ID that the backend assigns; `request.id` is ignored. `settle`
   * is called exactly once, and never synchronously, unless the request is canceled. An error
   * thrown by `settle` becomes an uncaught exception. A gateway names its `client`.
   */
  submit(request: ClientRequest, settle: OutcomeCallback, client?: RequestClient): number;
  /**
   * Returns the result of a get without options at once, if a node in this process can. Otherwise
   * the get must be submitted.
   */
  readLocal?(key: Key): LocalValue;
  /**
   * Drops the request's callback. A write in flight may still take effect. Unknown IDs are ignored.
   */
  cancel(id: number): void;
  /** Waits a bounded time for pending requests, and then settles the rest and shuts down. */
  close(): Promise<void>;
}

/** A backend that always has a layout. */
export interface Backend extends RequestBackend {
  layout(): Layout;
}
