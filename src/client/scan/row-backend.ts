/** Sends bulk requests for the raw rows of individual nodes, from a client or an embedded node. */
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { BulkResponse, BulkRequestBody } from "../../core/wire/bulk-codec.ts";
import type { ClientClock } from "../request/clock.ts";

export interface RowBackend {
  /** Set by a backend that runs in virtual time. */
  readonly clock?: ClientClock;
  /** The region to which the local levels refer. */
  readonly region?: string;
  layout(): Layout;
  /**
   * Fails as soon as the node is silent. A caller that cannot do without the node passes the time
   * that it waits instead. Rejects with FORBIDDEN if the token does not allow the request.
   */
  copy(
    node: NodeId,
    request: BulkRequestBody,
    timeoutMs?: number,
  ): Promise<BulkResponse | CallFailure>;
}
